//! Registry operations that arrive after a partition, under a quorum policy.
//!
//! If nests differ, a start or a removal passes a name to another owner. A nest that was cut off
//! may have issued such an operation while the majority runs the bird. So after receiving such
//! operations, a nest hatches nothing until all members have them too, and have listed their birds
//! again.

use crate::{Nest, NestId, NestState, Policy, Vector};

#[derive(Debug, Default)]
pub(crate) struct LateOps {
    /// The number of operations of non-members at the last check. `None` forces new confirmations.
    pub(super) seen: Option<u64>,
    /// The operations that the sender of a `Seal` message must have.
    pub(super) required: Option<Vector>,
}

impl Nest {
    pub(super) fn check_late_ops(&mut self) {
        if self.config.policy == Policy::Available || self.view.is_uniform() {
            self.agreement.late_ops = LateOps::default();
            return;
        }
        let is_outside = |id| self.view.member(id).is_none_or(|it| it.state == NestState::Joining);
        let outside = self.registry.vector().iter().filter(|last| is_outside(last.origin));
        let count = outside.fold(0, |sum: u64, last| sum.wrapping_add(last.seq));
        if self.agreement.late_ops.seen.replace(count) != Some(count) {
            self.agreement.late_ops.required = Some(self.registry.vector().clone());
            self.agreement.gained.add_all();
            self.agreement.seals.iter_mut().for_each(|(_, seal)| seal.is_informed = false);
            // Sent at the end of the round, when the lists of birds reflect these operations.
            self.agreement.outdated.extend(self.agreement.seals.keys());
        }
    }

    /// Whether a member sent its last `Seal` message before it had the required operations.
    pub(super) fn is_uninformed(&self, member: NestId) -> bool {
        self.agreement.late_ops.required.is_some()
            && self.agreement.seals.get(&member).is_none_or(|seal| !seal.is_informed)
    }
}
