//! Stops in two steps: the owner marks the bird's record, and removes it once no instance is left.
//!
//! A removal passes the name back to its ring owner, which may not know where the bird ran. After
//! an immediate removal, the ring owner could start the name again while the old instance still
//! runs. The mark is replicated, so a new owner completes the stop if this nest dies.

use crate::bugs::{Bug, planted};
use crate::nest::requests::owner::{Key, Stage};
use crate::{BirdName, Cause, Dot, Nest, Record};

impl Nest {
    /// Marks a bird as being stopped, if one step isn't enough. Returns whether it did.
    pub(super) fn begin_stop(&mut self, name: &BirdName, key: Key) -> bool {
        let Some(record) = self.registry.winner(name) else { return false };
        let is_simple = self.view.owner(name.hash64()) == Some(self.id)
            && self.agreement.listed(name).next().is_none()
            && self.ownership.snap(name).is_none();
        if is_simple || !self.view.has_profiles() || planted(Bug::OneStepStops) {
            return false;
        }
        let change = self.registry.mark_stopping(name);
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
        let change = self.registry.remove_birth(name, birth, Cause::Stopped);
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
