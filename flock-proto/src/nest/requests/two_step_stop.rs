//! Stops in two steps: the owner marks the bird's record, and removes it once no instance is left.
//!
//! A removal passes the name back to its ring owner, which may not know where the bird ran. After
//! an immediate removal, the ring owner could start the name again while the old instance still
//! runs. The mark is replicated, so a new owner completes the stop if this nest dies.
//!
//! The stop of a bird on demand also separates the calls that must fail from those that start a new
//! bird. Each call carries the timestamp of its nest's hybrid logical clock. All members acknowledge
//! the mark, so the removal's timestamp is greater than that of every earlier call. They also
//! acknowledge the removal, so every call after the answer has a greater timestamp. The stop waits
//! only for a second each time, so that a frozen member can't block it.

use crate::bugs::{Bug, planted};
use crate::nest::requests::owner::{Key, Stage};
use crate::{BirdName, Dot, Hlc, Nest, Record, Time};

/// How long a stop waits for the acknowledgement of a member that doesn't answer.
const BARRIER_FOR: std::time::Duration = std::time::Duration::from_secs(1);

/// An operation of this nest that all members must acknowledge.
#[derive(Debug)]
pub(super) struct Barrier {
    seq: u64,
    pub(super) until: Time,
    name: BirdName,
}

impl Nest {
    /// Makes the stop of a bird on demand wait until all members have this nest's last operation.
    fn add_barrier(&mut self, record: &Record) {
        if self.is_on_demand(record)
            && self.view.others().next().is_some()
            && !planted(Bug::NoStopBarriers)
        {
            let (seq, until) = (self.registry.last_dot().seq, self.now + BARRIER_FOR);
            self.requests.barriers.push_back(Barrier { seq, until, name: record.name.clone() });
        }
    }

    pub(super) fn awaits_members(&self, op: Dot) -> bool {
        op.origin == self.id
            && self.requests.barriers.binary_search_by_key(&op.seq, |it| it.seq).is_ok()
    }

    pub(crate) fn check_stop_barriers(&mut self) {
        if self.requests.barriers.is_empty() {
            return;
        }
        let acked = self.view.others().map(|id| self.sync.acked_by(id)).min().unwrap_or(u64::MAX);
        let is_passed = |it: &mut Barrier| it.seq <= acked || it.until <= self.now;
        while let Some(barrier) = self.requests.barriers.pop_front_if(is_passed) {
            self.dirty.insert(barrier.name);
        }
    }

    /// Whether this nest has removed the name's record for a stop, and hasn't answered yet.
    pub(crate) fn is_stop_unanswered(&self, name: &BirdName) -> bool {
        self.stages(name).any(|(_, stage)| matches!(stage, Stage::Stopped(_)))
    }

    /// Marks a bird as being stopped, if one step isn't enough. Returns whether it did.
    pub(super) fn begin_stop(&mut self, name: &BirdName, key: Key) -> bool {
        let Some(record) = self.registry.winner(name) else { return false };
        let is_simple = self.view.owner(name.hash64()) == Some(self.id)
            && self.agreement.listed(name).next().is_none()
            && self.ownership.snap(name).is_none()
            && !self.is_on_demand(&record);
        if is_simple || !self.view.has_profiles() || planted(Bug::OneStepStops) {
            return false;
        }
        let change = self.registry.mark_stopping(name);
        self.add_barrier(&record);
        self.on_own_change(change);
        self.wait(name, key, Stage::Stopping(record.birth));
        true
    }

    /// Checks a stop whose mark a concurrent operation may have replaced.
    pub(super) fn check_stop(&mut self, name: &BirdName, hash: u64, key: Key, birth: Dot) {
        if self.may_decide(name, hash) {
            self.decide_stop(name, key, self.is_winner(name, birth), true);
        }
    }

    /// Removes the marked record of a bird that has no instance any more.
    pub(crate) fn finish_stop(&mut self, record: &Record) {
        let (name, birth) = (&record.name, record.birth);
        if self.awaits_members(record.dot) {
            return;
        }
        let at = if self.is_on_demand(record) { self.stamp() } else { Hlc(0) };
        let change = self.registry.stop_at(name, birth, at);
        // Later calls of this nest need a greater timestamp, even if it sends no frame.
        self.stamp();
        self.add_barrier(record);
        let op = self.registry.last_dot();
        self.on_own_change(change);
        self.fail_start(name, birth, None, "it was stopped before it hatched");
        for (key, stage) in self.stages(name).collect::<Vec<_>>() {
            if matches!(stage, Stage::Stopping(stopped) if stopped == birth) {
                self.wait(name, key, Stage::Stopped(op));
            }
        }
    }
}
