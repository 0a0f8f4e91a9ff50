//! The readers: birds that may sleep, and are members of the sessions' group for another type of message. Checks the
//! invariants I49 and L33.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use actix::prelude::*;
use anyhow::ensure;
use flock_actix::birds::ById;
use flock_actix::groups::BirdGroups;
use flock_actix::{Bird, Flock, Hatching, bird};
use serde::{Deserialize, Serialize};

use crate::ledger;
use crate::recipients::actors::GROUP;
use crate::recipients::history::{History, ProcessId, history};
use crate::recipients::users::User;

/// The readers below `STEADY` are always members. The others join or leave at each rest.
const STEADY: u64 = 6;
const READERS: u64 = 12;

pub(super) const IDLE_AFTER: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct Readers {
    /// The readers that join when they start.
    members: BTreeSet<u64>,
    /// The processes that broadcast at the moment.
    senders: BTreeSet<ProcessId>,
    pub(super) is_resting: bool,
    sent: BTreeMap<ProcessId, u64>,
    /// The last number that each steady reader has got from each process, before the first fault.
    heard: BTreeMap<(u64, ProcessId), u64>,
}

/// A sender and its number, or nothing to note. The answer is the reader.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "u64")]
pub(super) struct News(Option<(ProcessId, u64)>);

/// Makes a reader join or leave, as [`Readers::members`] says.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "()")]
pub(super) struct Review;

pub(super) struct Reader {
    id: u64,
    groups: BirdGroups,
}

bird!(Reader as "reader" { News, Review });

impl ById for Reader {
    const PREFIX: &str = "reader-";
}

impl Bird for Reader {
    type Args = u64;

    async fn hatch(id: u64, bird: &Hatching) -> anyhow::Result<Self> {
        use flock_actix::birds::HatchWhy::{Move, NestLost, Start, Wake};
        history(|history| match (bird.why(), history.readers.members.contains(&id)) {
            (Move, true) => history.did.moved_members += 1,
            (NestLost, true) => history.did.lost_members += 1,
            (Start | Wake, false) => history.did.woken_readers += 1,
            _ => {}
        });
        tokio::time::sleep(Duration::from_millis(ledger::below(2) * ledger::below(300))).await;
        Ok(Self { id, groups: bird.groups() })
    }
}

impl Actor for Reader {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Context<Self>) {
        self.handle(Review, ctx);
    }
}

impl Handler<Review> for Reader {
    type Result = ();
    fn handle(&mut self, _: Review, ctx: &mut Context<Self>) {
        if history(|history| history.readers.members.contains(&self.id)) {
            // This fails on a nest that is just being killed.
            let _ = self.groups.join::<News>(GROUP, ctx);
        } else {
            self.groups.leave::<News>(GROUP, ctx);
        }
    }
}

impl Handler<News> for Reader {
    type Result = u64;
    fn handle(&mut self, News(news): News, _: &mut Context<Self>) -> u64 {
        history(|history| {
            let Some((from, number)) = news.filter(|_| self.id < STEADY && !history.has_faults)
            else {
                return;
            };
            let last = history.readers.heard.insert((self.id, from), number).unwrap_or(0);
            if number != last + 1 {
                let what = format!("reader {} got news {number} of {from} after {last}", self.id);
                ledger::broken("I49", what);
            }
        });
        self.id
    }
}

impl User {
    /// Broadcasts until the next rest or the end of the process, unless the process does so already.
    pub(super) async fn send_news(&self) {
        let group = self.nest.group::<News>(GROUP).expect("the name is valid");
        if !history(|history| history.readers.senders.insert(self.process)) {
            return;
        }
        while history(|it| it.processes[self.process].lives && !it.readers.is_resting) {
            let (number, has_faults) = history(|history| {
                let sent = history.readers.sent.entry(self.process).or_default();
                *sent += 1;
                (*sent, history.has_faults)
            });
            group.broadcast(News(Some((self.process, number))));
            tokio::time::sleep(Duration::from_millis(if has_faults { 500 } else { 20 })).await;
        }
        history(|history| history.readers.senders.remove(&self.process));
    }

    /// Members get no such call, so that only Flock can bring them back.
    pub(super) async fn wake_some_reader(&self) {
        let id = ledger::below(READERS);
        if !history(|history| history.readers.members.contains(&id)) {
            let _ = self.nest.by_id::<Reader>(id).expect("the id is valid").send(Review).await;
        }
    }
}

/// Chooses the members anew. If `are_any` is false, all readers leave.
pub(super) async fn choose_members(nest: Flock, are_any: bool) -> anyhow::Result<()> {
    let members = (0..READERS).filter(|id| are_any && (*id < STEADY || ledger::below(2) == 0));
    let members = members.collect();
    history(|history| history.readers.members = members);
    for id in 0..READERS {
        nest.by_id::<Reader>(id)?.send(Review).await?;
    }
    Ok(())
}

pub(super) fn all_news_has_arrived(history: &History) -> anyhow::Result<()> {
    for (&from, &sent) in history.readers.sent.iter().filter(|_| !history.has_faults) {
        for reader in 0..STEADY {
            let heard = history.readers.heard.get(&(reader, from)).copied().unwrap_or(0);
            ensure!(heard == sent, "reader {reader} has {heard} of the {sent} news of {from}");
        }
    }
    Ok(())
}

/// Checks that the members answer, and that the other readers have left the registry.
pub(super) async fn only_members_run(nest: Flock) -> anyhow::Result<()> {
    let members = history(|history| history.readers.members.clone());
    let all = nest.group(GROUP)?.call_all(News(None)).await?.members;
    let mut answered = all.into_iter().map(|(_, id)| id).collect::<Result<Vec<_>, _>>()?;
    answered.sort_unstable();
    ensure!(
        answered.iter().eq(&members),
        "readers {answered:?} have answered, and not {members:?}"
    );
    for id in (0..READERS).filter(|id| !members.contains(id)) {
        let record = nest.whereis(&format!("reader-{id}")).await?;
        ensure!(record.is_none(), "reader {id} is registered");
    }
    Ok(())
}
