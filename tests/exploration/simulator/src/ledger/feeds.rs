//! Logs what followers get. Checks that events continue their snapshot without a gap or a duplicate
//! (I21). At rest, checks that followers are up to date (L8), and that presence is right (L9).

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;

use flock_actix::calls::CallError;
use flock_actix::feeds::{Follow, FollowError, PresenceChange};
use tokio::sync::oneshot;

use super::{Ledger, with};
use crate::birds::{Handled, Position};

type Names = BTreeSet<String>;

#[derive(Default)]
pub(super) struct Feeds {
    followers: BTreeMap<u64, Follower>,
    last_follower: u64,
    /// For each instance of a bird, how many events it has published.
    published: BTreeMap<u64, u64>,
    /// For each instance of a bird, the names that it last found in its feed's list.
    present: BTreeMap<u64, Names>,
    /// For each instance of a bird, the names that it was told have joined, and not that they have
    /// left. It isn't told of those that it inherits from its previous instance.
    told: BTreeMap<u64, Names>,
    /// The instances whose followers were told of an end in a phase with only mild faults.
    ended: BTreeSet<u64>,
}

struct Follower {
    host: String,
    bird: String,
    name: Option<&'static str>,
    /// `None` before the first snapshot.
    position: Option<Position>,
    present: Names,
    /// Dropping this ends the follower's task.
    _keep: oneshot::Sender<()>,
}

/// Records a new follower. Returns its number, and a future that ends when it must be dropped.
pub(crate) fn follower_begins(
    host: &str,
    bird: &str,
    name: Option<&'static str>,
) -> (u64, oneshot::Receiver<()>) {
    with(|ledger| {
        ledger.feeds.last_follower += 1;
        let (number, (_keep, dropped)) = (ledger.feeds.last_follower, oneshot::channel());
        ledger.note(host, format_args!("follower {number} follows {bird} as {name:?}"));
        let (host, bird) = (host.into(), bird.into());
        let follower = Follower { host, bird, name, position: None, present: Names::new(), _keep };
        ledger.feeds.followers.insert(number, follower);
        (number, dropped)
    })
}

pub(crate) fn follower_ends(number: u64, why: impl Display) {
    with(|ledger| {
        if let Some(follower) = ledger.feeds.followers.remove(&number) {
            ledger.note(&follower.host, format_args!("follower {number} {why}"));
        }
    });
}

pub(crate) fn followers_gone(host: &str) {
    with(|ledger| ledger.feeds.followers.retain(|_, follower| follower.host != host));
    with(|ledger| ledger.readers.drop_those_on(host));
}

pub(crate) fn followers() -> Vec<u64> {
    with(|ledger| ledger.feeds.followers.keys().copied().collect())
}

pub(crate) fn published(Position { life, count }: Position) {
    with(|ledger| ledger.feeds.published.insert(life, count));
}

pub(crate) fn bird_sees(life: u64, names: Names) {
    with(|ledger| ledger.feeds.present.insert(life, names));
}

pub(crate) fn bird_is_told(life: u64, change: &PresenceChange<()>) {
    with(|ledger| apply(change, ledger.feeds.told.entry(life).or_default()));
}

fn apply(change: &PresenceChange<()>, names: &mut Names) {
    names.retain(|name| !change.left.contains(name));
    names.extend(change.joined.keys().cloned());
}

pub(crate) fn feed_item(number: u64, item: &Follow<Position, Handled>) {
    with(|ledger| {
        let Some(mut follower) = ledger.feeds.followers.remove(&number) else { return };
        if let Err(what) = ledger.take_item(number, &mut follower, item) {
            let at = follower.position;
            ledger.fail("I21", format!("follower {number} of {} at {at:?} {what}", follower.bird));
        }
        if !matches!(item, Follow::End(_)) {
            ledger.feeds.followers.insert(number, follower);
        }
    });
}

impl Ledger {
    fn take_item(
        &mut self,
        number: u64,
        follower: &mut Follower,
        item: &Follow<Position, Handled>,
    ) -> Result<(), String> {
        let who = format_args!("follower {number}");
        match (item, follower.position) {
            (Follow::Start { snapshot, present }, last) => {
                self.note(
                    &follower.host,
                    format_args!("{who} starts at {snapshot:?}, {present:?}"),
                );
                if last.is_some_and(|previous| {
                    previous.life == snapshot.life && previous.count > snapshot.count
                }) {
                    return Err(format!("got the older snapshot {snapshot:?}"));
                }
                *if last.is_some() { &mut self.did.snapshots } else { &mut self.did.follows } += 1;
                follower.position = Some(*snapshot);
                follower.present = present.keys().cloned().collect();
            }
            (_, None) => return Err("got something before its snapshot".into()),
            (Follow::Event(event), Some(last)) => {
                if event.position != (Position { count: last.count + 1, ..last }) {
                    return Err(format!("got the event {:?}", event.position));
                }
                self.did.events += 1;
                follower.position = Some(event.position);
            }
            (Follow::Presence(change), _) => {
                apply(change, &mut follower.present);
                self.note(&follower.host, format_args!("{who} sees {:?}", follower.present));
            }
            (Follow::End(why), Some(last)) => {
                self.note(&follower.host, format_args!("{who} is told: {why}"));
                self.did.feeds_ended += 1;
                if self.strict && !matches!(why, FollowError::Call(CallError::Leaving)) {
                    self.feeds.ended.insert(last.life);
                }
            }
        }
        Ok(())
    }

    /// The names of the followers of this bird.
    fn must_be_present(&self, bird: &str) -> Names {
        let followers = self.feeds.followers.values().filter(|follower| follower.bird == bird);
        followers.filter_map(|follower| follower.name).map(str::to_owned).collect()
    }
}

/// Returns what isn't as it must be at rest. Each bird must run at most once by now. The followers
/// of a grounded bird may wait for its revival.
pub(crate) fn feed_violation(is_grounded: impl Fn(&str) -> bool) -> Option<(&'static str, String)> {
    with(|ledger| {
        let feeds = &ledger.feeds;
        for (number, follower) in feeds.followers.iter().filter(|entry| !is_grounded(&entry.1.bird))
        {
            let Follower { bird, position, present, .. } = follower;
            let who = format!("follower {number} of {bird}");
            let Some((&life, _)) = ledger.lives.iter().find(|(_, life)| life.bird == *bird) else {
                return Some(("L8", format!("{who} wasn't told that the bird is gone")));
            };
            let now = Position { life, count: feeds.published.get(&life).copied().unwrap_or(0) };
            if *position != Some(now) {
                return Some(("L8", format!("{who} is at {position:?} instead of {now:?}")));
            }
            let must = ledger.must_be_present(bird);
            if *present != must {
                return Some(("L9", format!("{who} sees {present:?} instead of {must:?}")));
            }
        }
        ledger.lives.iter().find_map(|(number, life)| {
            let bird = &life.bird;
            if feeds.ended.contains(number) {
                return Some(("L8", format!("a feed of {bird} has ended, but the bird runs on")));
            }
            let seen = feeds.present.get(number).cloned().unwrap_or_default();
            let must = ledger.must_be_present(bird);
            if let Some(name) =
                feeds.told.get(number).and_then(|names| names.difference(&must).next())
            {
                return Some(("L9", format!("{bird} wasn't told that {name} has left")));
            }
            (seen != must).then(|| ("L9", format!("{bird} sees {seen:?} instead of {must:?}")))
        })
    })
}

/// Counts the names that [`feed_violation`] has found present.
pub(crate) fn count_present() {
    with(|ledger| {
        let names = ledger.lives.values().map(|life| ledger.must_be_present(&life.bird).len());
        ledger.did.present += names.sum::<usize>() as u64;
    });
}
