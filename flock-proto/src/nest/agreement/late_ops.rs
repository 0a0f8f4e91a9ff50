//! Handles registry operations that arrive late because of a partition. Applies only under a quorum
//! policy.
//!
//! If nests have different species or labels, starting or removing a bird can change the owner of
//! its name. So a late operation from the minority side can reassign a bird that runs on the
//! majority side. The new owner must not hatch a second instance.
//!
//! After receiving late operations, a nest therefore stops hatching. It resumes when all members
//! have received these operations and have reported their running birds again.

use crate::nest::agreement::Agreement;
use crate::registry::{Registry, Vector};
use crate::{Config, NestId, NestState, Policy, View};

#[derive(Debug, Default)]
pub(crate) struct LateOps {
    /// How many registry operations from non-members this nest had at the last check. If the count
    /// changes, late operations have arrived, and all members must confirm the view again. Setting
    /// this to `None` has the same effect.
    pub(super) seen: Option<u64>,
    /// The registry operations that every peer must have. A peer's confirmation of the view
    /// (`Seal`) counts only if the peer had caught up with this version vector.
    pub(super) required: Option<Vector>,
}

impl Agreement {
    #[inline]
    pub(super) fn check_late_ops(&mut self, view: &View, config: &Config, registry: &Registry) {
        if config.policy == Policy::Available || view.is_uniform() {
            self.late_ops = LateOps::default();
            return;
        }
        let is_outside =
            |id| view.member(id).is_none_or(|member| member.state == NestState::Joining);
        let outside = registry.vector().iter().filter(|last| is_outside(last.origin));
        let count = outside.fold(0, |sum: u64, last| sum.wrapping_add(last.seq));
        if self.late_ops.seen.replace(count) != Some(count) {
            self.late_ops.required = Some(registry.vector().clone());
            self.gained.add_all();
            self.seals.iter_mut().for_each(|(_, seal)| seal.is_informed = false);
            // Queue the `Seal` messages instead of sending them now. They list the birds to hand
            // over, and these lists may still change while the current input is processed.
            self.outdated.extend(self.seals.keys());
        }
    }

    /// Whether `member` must confirm the view again. That is the case until the member sends a
    /// `Seal` message after catching up with `late_ops.required`.
    pub(super) fn is_uninformed(&self, member: NestId) -> bool {
        self.late_ops.required.is_some()
            && self.seals.get(&member).is_none_or(|seal| !seal.is_informed)
    }
}
