//! Birds of one species, of which some have trouble. They share nests, commits and the slots of a job type.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use flock_actix::jobs::{Attempt, AttemptError, Done, Job, JobPolicy};
use flock_actix::reminders::Due;
use flock_actix::{Flock, Hatch, Hatching, MethodError, Stored, species};
use serde::{Deserialize, Serialize};

use crate::ledger;
use crate::panics::WANTED;

/// The trouble of the bird whose id is the variant's number. Birds with higher ids are healthy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Trouble {
    /// Another transaction has locked its row, and it has more errands than there are slots.
    Locked,
    /// It can't hatch, and all other birds have messages for it.
    Unhatchable,
    /// It panics until it is grounded.
    Panics,
    /// Its jobs hang.
    Hangs,
    /// Its jobs, its reminders and the messages to it fail.
    Fails,
}

impl Trouble {
    pub(super) const ALL: [Self; 5] =
        [Self::Locked, Self::Unhatchable, Self::Panics, Self::Hangs, Self::Fails];
}

/// What a visit causes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Step {
    Answer,
    Reminder,
    JobResult,
    ErrandResult,
    /// The next bird has got its message.
    Message,
}

impl Step {
    pub(super) const ALL: [Self; 5] =
        [Self::Answer, Self::Reminder, Self::JobResult, Self::ErrandResult, Self::Message];
}

/// What the scenario and the birds share.
#[derive(Clone, Default)]
pub(super) struct SharedBoard(Arc<Mutex<Board>>);

#[derive(Default)]
pub(super) struct Board {
    pub(super) has_trouble: bool,
    /// When each step of each visit was first taken.
    pub(super) steps: BTreeMap<(u64, Step), u64>,
}

impl SharedBoard {
    pub(super) fn board(&self) -> MutexGuard<'_, Board> {
        self.0.lock().expect("no panic happens under this lock")
    }

    pub(super) fn note(&self, visit: u64, step: Step) {
        self.board().steps.entry((visit, step)).or_insert_with(ledger::now);
    }

    fn has(&self, bird: u64, trouble: Trouble) -> bool {
        bird == trouble as u64 && self.board().has_trouble
    }
}

#[derive(Serialize, Deserialize)]
struct Chore {
    bird: u64,
    visit: u64,
}

impl Job for Chore {
    type Output = ();

    async fn run(self, attempt: Attempt) -> Result<(), AttemptError> {
        let shared = attempt.data::<SharedBoard>()?;
        while shared.has(self.bird, Trouble::Hangs) {
            tokio::time::sleep(Duration::from_millis(500)).await;
        }
        if shared.has(self.bird, Trouble::Fails) {
            Err(AttemptError::passing("it has trouble"))
        } else {
            Ok(())
        }
    }
}

/// A job with few slots.
#[derive(Serialize, Deserialize)]
struct Errand {
    visit: u64,
}

impl Job for Errand {
    type Output = ();

    const POLICY: JobPolicy = JobPolicy::new().at_once(2);

    async fn run(self, _: Attempt) -> Result<(), AttemptError> {
        Ok(())
    }
}

#[derive(Hatch)]
pub(super) struct Neighbour {
    turns: Stored<u64>,
    #[hatch(id)]
    id: u64,
    #[hatch(data)]
    shared: SharedBoard,
    flock: Flock,
}

#[species("neighbour", id = u64)]
impl Neighbour {
    async fn hatch(id: u64, bird: &Hatching) -> anyhow::Result<Self> {
        anyhow::ensure!(
            !bird.data::<SharedBoard>()?.has(id, Trouble::Unhatchable),
            "it has trouble"
        );
        Self::fill(id, bird)
    }

    /// The bird `next` gets a message after those to the birds that can't take theirs.
    pub(super) fn visit(&mut self, visit: u64, next: u64) -> Result<(), MethodError> {
        if self.shared.has(self.id, Trouble::Panics) {
            std::panic::panic_any(WANTED);
        }
        *self.turns.write() += 1;
        self.turns.remind_with(&visit.to_string(), Duration::from_millis(50), &visit)?;
        self.turns.run("chore", Chore { bird: self.id, visit })?;
        for _ in 0..if self.shared.has(self.id, Trouble::Locked) { 3 } else { 1 } {
            self.turns.run("errand", Errand { visit })?;
        }
        for to in [Trouble::Locked, Trouble::Unhatchable, Trouble::Fails] {
            self.turns.deliver(&self.flock.by_id::<Self>(to as u64)?, Greet { visit: None })?;
        }
        Ok(self.turns.deliver(&self.flock.by_id::<Self>(next)?, Greet { visit: Some(visit) })?)
    }

    fn remember(&mut self, due: Due<u64>) -> Result<(), MethodError> {
        self.take(Some(due.value), Step::Reminder)
    }

    fn finish(&mut self, done: Done<Chore>) -> Result<(), MethodError> {
        self.take(Some(done.job.visit), Step::JobResult)
    }

    fn return_from(&mut self, done: Done<Errand>) -> Result<(), MethodError> {
        self.take(Some(done.job.visit), Step::ErrandResult)
    }

    #[message(type = Greet)]
    fn greet(&mut self, visit: Option<u64>) -> Result<(), MethodError> {
        self.take(visit, Step::Message)
    }
}

impl Neighbour {
    fn take(&mut self, visit: Option<u64>, step: Step) -> Result<(), MethodError> {
        *self.turns.write() += 1;
        if self.shared.has(self.id, Trouble::Fails) {
            return Err("it has trouble".into());
        }
        visit.into_iter().for_each(|visit| self.shared.note(visit, step));
        Ok(())
    }
}
