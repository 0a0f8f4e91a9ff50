//! The sessions, which are plain actors, and the hubs: birds that keep the sessions' recipients.

use std::collections::BTreeMap;
use std::time::Duration;

use actix::prelude::*;
use flock_actix::birds::ById;
use flock_actix::groups::BirdGroups;
use flock_actix::in_memory::{Checkpoints, Migrate, SnapshotError, Standby};
use flock_actix::{Bird, Hatching, bird};
use serde::{Deserialize, Serialize};

use crate::recipients::history::{ActorId, ProcessId, SenderId, history};

pub(super) const GROUP: &str = "everyone";

#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Contacts(
    #[serde(with = "flock_actix::recipient")] pub(super) BTreeMap<ActorId, Recipient<Line>>,
);

impl Contacts {
    /// Gives these to the user of a process.
    pub(super) fn give_to(self, process: ProcessId) {
        history(|history| {
            history.on_contacts(process, &self);
            history.processes[process].contacts.0.extend(self.0);
        });
    }

    pub(super) fn send_lines(&self, from: ProcessId, sender: SenderId) {
        for (&session, recipient) in &self.0 {
            recipient.do_send(history(|history| history.new_line(from, sender, session)));
        }
    }
}

/// A message to a session. The answer has the session and the number.
#[derive(Default, Message, Serialize, Deserialize)]
#[rtype(result = "(ActorId, u64)")]
pub(super) struct Line {
    pub(super) sender: SenderId,
    pub(super) to: ActorId,
    pub(super) number: u64,
    pub(super) answer_after_millis: u64,
    pub(super) passed_on: Contacts,
    pub(super) padding: String,
}

/// A message to the group. The answer is the member.
#[derive(Clone, Copy, Message, Serialize, Deserialize)]
#[rtype(result = "ActorId")]
pub(super) struct Note {
    pub(super) id: u64,
    pub(super) from: ProcessId,
    pub(super) kind: NoteKind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum NoteKind {
    Broadcast,
    CallAll,
    CallOne,
}

#[derive(Message)]
#[rtype(result = "()")]
pub(super) struct Close;

pub(super) struct Session {
    pub(super) id: ActorId,
    pub(super) process: ProcessId,
}

impl Actor for Session {
    type Context = Context<Self>;
}

impl Handler<Line> for Session {
    type Result = ResponseActFuture<Self, (ActorId, u64)>;
    fn handle(&mut self, line: Line, _: &mut Context<Self>) -> Self::Result {
        history(|history| {
            history.on_line(self.id, &line);
            history.did.passed_on += line.passed_on.0.len() as u64;
        });
        line.passed_on.give_to(self.process);
        let pause = tokio::time::sleep(Duration::from_millis(line.answer_after_millis));
        Box::pin(pause.into_actor(self).map(move |(), session, _| (session.id, line.number)))
    }
}

impl Handler<Note> for Session {
    type Result = ActorId;
    fn handle(&mut self, note: Note, _: &mut Context<Self>) -> ActorId {
        history(|history| history.on_note(self.id, &note));
        self.id
    }
}

impl Handler<Close> for Session {
    type Result = ();
    fn handle(&mut self, _: Close, ctx: &mut Context<Self>) {
        ctx.stop();
    }
}

/// Makes a hub keep these recipients, and send a line to all that it has. It answers with those, after a checkpoint.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "Contacts")]
pub(super) struct Exchange(pub(super) Contacts);

pub(super) struct Hub {
    id: ActorId,
    process: ProcessId,
    sender: SenderId,
    contacts: Contacts,
    groups: BirdGroups,
    checkpoints: Checkpoints,
}

bird!(Hub as "hub", migrates { Exchange, Note });

impl Hub {
    fn new(bird: &Hatching) -> anyhow::Result<Self> {
        let process = *bird.data::<ProcessId>()?;
        Ok(Self {
            id: history(|history| history.begin_actor(process, Some(bird.name().to_string()))),
            process,
            sender: history(|history| history.new_id()),
            contacts: Contacts::default(),
            groups: bird.groups(),
            checkpoints: bird.checkpoints(),
        })
    }

    fn keep(&mut self, contacts: Contacts) {
        history(|history| history.on_contacts(self.process, &contacts));
        self.contacts.0.extend(contacts.0);
    }
}

impl Actor for Hub {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Context<Self>) {
        // This fails on a nest that is just being killed, whose members don't count.
        let _ = self.groups.join::<Note>(GROUP, ctx);
        history(|history| history.actors[self.id].is_member = true);
        self.contacts.send_lines(self.process, self.sender);
    }

    fn stopped(&mut self, _: &mut Context<Self>) {
        // The first lines of the next instance must not overtake these.
        self.contacts.send_lines(self.process, self.sender);
    }
}

impl Drop for Hub {
    fn drop(&mut self) {
        history(|history| history.actors[self.id].runs = false);
    }
}

impl ById for Hub {
    const PREFIX: &str = "hub-";
}

impl Bird for Hub {
    type Args = u64;

    async fn hatch(_: u64, bird: &Hatching) -> anyhow::Result<Self> {
        Self::new(bird)
    }
}

impl Migrate for Hub {
    type Snapshot = (SenderId, Contacts);
    const STANDBY: Standby = Standby::WHEN_ASKED;

    fn snapshot(&mut self) -> Self::Snapshot {
        (self.sender, self.contacts.clone())
    }

    fn restore(
        _: u64,
        snapshot: Result<Self::Snapshot, SnapshotError>,
        bird: &Hatching,
    ) -> anyhow::Result<Self> {
        let (sender, contacts) = snapshot?;
        let mut hub = Self::new(bird)?;
        // Under faults, a move waits only a second for its lines.
        if !history(|history| history.has_faults) {
            hub.sender = sender;
        }
        history(|history| history.did.restored += contacts.0.len() as u64);
        hub.keep(contacts);
        Ok(hub)
    }

    fn merge(&mut self, (_, contacts): Self::Snapshot) {
        history(|history| history.did.merged += contacts.0.len() as u64);
        self.keep(contacts);
    }
}

impl Handler<Exchange> for Hub {
    type Result = ResponseFuture<Contacts>;
    fn handle(&mut self, Exchange(contacts): Exchange, _: &mut Context<Self>) -> Self::Result {
        self.contacts.0.retain(|_, recipient| recipient.connected());
        self.keep(contacts);
        self.contacts.send_lines(self.process, self.sender);
        let checkpoint = self.checkpoints.checkpoint();
        let contacts = self.contacts.clone();
        Box::pin(async move {
            let _ = checkpoint.await;
            contacts
        })
    }
}

impl Handler<Note> for Hub {
    type Result = ActorId;
    fn handle(&mut self, note: Note, _: &mut Context<Self>) -> ActorId {
        history(|history| history.on_note(self.id, &note));
        self.id
    }
}
