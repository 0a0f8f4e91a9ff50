//! Handles registry operations that arrive late because of a partition, and give a name another
//! owner. The new owner must not hatch a bird that still runs on the old one.
//!
//! Two kinds of operations can do that:
//!
//! - A start or a removal, if nests have different species or labels. That matters only under a
//!   quorum policy. Otherwise the two birds are a conflict, which is resolved as usual.
//! - A change of a bird's diversion, while the view tells builds apart. That matters under every
//!   policy, because the bird stays the same.
//!
//! After receiving late operations, a nest therefore stops hatching. It resumes when all members
//! have received these operations and have reported their running birds again.

use crate::nest::agreement::Agreement;
use crate::placement::eligibility::Builds;
use crate::registry::{Registry, Vector};
use crate::{Config, NestId, NestState, Policy, View};

#[derive(Debug, Default)]
pub(crate) struct LateOps {
    /// How many registry operations from non-members this nest had at the last check. If the count
    /// changes, late operations have arrived, and all members must confirm the view again. Setting
    /// this to `None` has the same effect. Used only under a quorum policy.
    pub(super) seen: Option<u64>,
    /// Whether a member may still have a bird's old diversion.
    has_changed_diversions: bool,
    /// The registry operations that every peer must have. A peer's confirmation of the view
    /// (`Seal`) counts only if the peer had caught up with this version vector.
    pub(super) required: Option<Vector>,
}

impl Agreement {
    /// Pauses hatching until each member has received this nest's registry operations, and has
    /// confirmed the view again. Has no effect unless diversions apply (`Builds::Separated`).
    pub(crate) const fn note_changed_diversions(&mut self) {
        self.late_ops.has_changed_diversions = true;
    }

    /// Asks all members to confirm the view again if late operations have arrived. Call this only
    /// after new members have confirmed it, because they may bring late operations, too.
    #[inline]
    pub(super) fn check_late_ops(&mut self, view: &View, config: &Config, registry: &Registry) {
        let counts_ops = config.policy != Policy::Available && !view.is_uniform();
        let has_diversions = view.builds() == Builds::Separated;
        if !counts_ops && !has_diversions {
            self.late_ops = LateOps::default();
            return;
        }
        let mut is_due =
            std::mem::take(&mut self.late_ops.has_changed_diversions) && has_diversions;
        if counts_ops {
            let count = Some(count_outside_ops(view, registry));
            is_due |= std::mem::replace(&mut self.late_ops.seen, count) != count;
        }
        if is_due {
            self.late_ops.required = Some(registry.vector().clone());
            self.gained.add_all();
            self.seals.iter_mut().for_each(|(_, seal)| seal.is_informed = false);
            // Queue the `Seal` messages instead of sending them now. They list the birds to hand
            // over, and these lists may still change while the current input is processed.
            self.seals.keys().for_each(|to| self.outgoing.outdate(*to));
        }
    }

    /// Whether `member` must confirm the view again. That is the case until the member sends a
    /// `Seal` message after catching up with `late_ops.required`.
    pub(super) fn is_uninformed(&self, member: NestId) -> bool {
        self.late_ops.required.is_some()
            && self.seals.get(&member).is_none_or(|seal| !seal.is_informed)
    }
}

/// How many operations the registry has from nests that are joining, or aren't members.
fn count_outside_ops(view: &View, registry: &Registry) -> u64 {
    let is_outside = |id| view.member(id).is_none_or(|member| member.state == NestState::Joining);
    let outside = registry.vector().iter().filter(|last| is_outside(last.origin));
    outside.fold(0, |sum: u64, last| sum.wrapping_add(last.seq))
}
