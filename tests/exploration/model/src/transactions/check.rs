//! The properties, and the serial history with which a run is compared.

use super::Step;
use super::scenes::Freshness;
use super::world::{Attempt, BIRDS, CALLED, Changes, Group, Phase, Seat, Stage};
use crate::step::Violation;

/// What must hold in every run.
#[derive(Clone, Copy, Debug)]
pub enum Property {
    /// The rows have all changes of the committed transactions and calls, and no others.
    Atomicity,
    /// At most one attempt commits for each key, and one has when a caller gets its answer.
    OncePerKey,
    /// A transaction has read the state just before its commit. One without a commit saw one moment.
    Serializability,
    /// An instance that answers without reading its row lacks no change.
    NoStaleAnswer,
    /// A version's jobs, messages and events leave only if its own attempt has committed.
    CommittedEffects,
    /// Without further faults, all transactions end and all birds become free.
    NoDeadlock,
}

impl Property {
    /// Its name in a [`Violation`].
    pub const fn name(self) -> &'static str {
        match self {
            Self::Atomicity => "atomicity",
            Self::OncePerKey => "once per key",
            Self::Serializability => "serializability",
            Self::NoStaleAnswer => "no stale answer",
            Self::CommittedEffects => "effects only of committed versions",
            Self::NoDeadlock => "no deadlock",
        }
    }
}

/// The states of all birds.
type Moment = [Changes; BIRDS];

/// The result of running the transactions and calls one by one, in the order of their commits. No
/// party can see it.
#[derive(Clone, Hash)]
pub(super) struct History {
    /// The newest first. A run has at most two transactions and one call.
    moments: [Moment; 4],
    /// The attempt that has committed, for each key.
    committed: [Option<Attempt>; 2],
    /// The changes whose callers have their answers.
    answered: Changes,
}

impl History {
    pub(super) const fn new(first: Moment) -> Self {
        Self { moments: [first; 4], committed: [None; 2], answered: CALLED }
    }

    const fn now(&self) -> Moment {
        self.moments[0]
    }

    fn push(&mut self, moment: Moment) {
        self.moments.rotate_right(1);
        self.moments[0] = moment;
    }
}

impl Step<'_> {
    fn require(&mut self, holds: bool, property: Property, what: &str) {
        if !holds && self.violation.is_none() {
            self.violation = Some(Violation { invariant: property.name(), what: what.into() });
        }
    }

    pub(super) fn note_group(&mut self, group: Group) {
        let Some(key) = self.scene.plan(group.attempt.who).key else { return };
        if let Some(earlier) = self.world.history.committed[key].replace(group.attempt) {
            return self.require(
                earlier == group.attempt,
                Property::OncePerKey,
                "a second attempt has committed",
            );
        }
        let is_current = group.writes.map(|write| write.seen.changes) == self.world.history.now();
        self.require(is_current, Property::Serializability, "a commit builds on an outdated read");
        self.world.history.push(group.writes.map(|write| write.row.changes));
    }

    pub(super) fn note_call(&mut self, bird: usize) {
        let mut moment = self.world.history.now();
        moment[bird] |= CALLED;
        self.world.history.push(moment);
    }

    pub(super) fn note_read(&mut self, group: Group) {
        let has_existed =
            self.world.history.moments.contains(&group.writes.map(|write| write.seen.changes));
        self.require(has_existed, Property::Serializability, "a read has mixed two moments");
    }

    pub(super) fn note_effects(&mut self, attempt: Attempt) {
        let is_committed = self.world.history.committed.contains(&Some(attempt));
        self.require(is_committed, Property::CommittedEffects, "the store lacks this attempt");
    }

    pub(super) fn note_answer(&mut self, who: u8) {
        let committed = self.scene.plan(who).key.and_then(|key| self.world.history.committed[key]);
        self.require(committed.is_some(), Property::OncePerKey, "an answer has no commit");
        self.world.history.answered |= committed.map_or(0, |attempt| 1 << attempt.who);
    }

    pub(super) fn check(&mut self) {
        let now = self.world.history.now();
        let is_whole = self.world.birds.map(|bird| bird.row.changes) == now;
        self.require(is_whole, Property::Atomicity, "the rows have a part of a transaction");
        let promised = match self.scene.freshness {
            Freshness::FromCommit => Changes::MAX,
            Freshness::FromAnswer => self.world.history.answered,
        };
        for seat in Seat::all() {
            let instance = self.world[seat];
            if instance.phase == Phase::Free && self.world.is_trusted(seat) {
                let is_fresh =
                    (instance.base.changes ^ now[usize::from(seat.bird)]) & promised == 0;
                self.require(
                    is_fresh,
                    Property::NoStaleAnswer,
                    "a trusted instance lacks a change",
                );
            }
        }
    }

    /// A bird that isn't free has a due step, unless it waits for a coordinator that isn't done.
    pub(super) fn check_rest(&mut self) {
        let are_done =
            self.world.coordinators.iter().all(|coordinator| coordinator.stage == Stage::Done);
        self.require(are_done, Property::NoDeadlock, "a coordinator waits for ever");
    }
}
