//! Notices that a partition begins to heal.
//!
//! Nests find each other one by one, and may briefly believe the other side's reports that certain nests are dead.
//! So for a moment, calls can reach an instance whose nest doesn't know yet that the bird has a rival.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use flock_proto::{LostNest, Nest, NestState, Time, View};

/// Nests that return within this time count as the same heal, so a flapping link can't prolong it.
const SAME_WITHIN: Duration = Duration::from_secs(10);

/// When the last heal began, in microseconds.
#[derive(Default)]
pub(crate) struct PartitionHeal(AtomicU64);

impl PartitionHeal {
    /// `lost` are the nests that were lost before this view.
    pub(super) fn on_view(&self, view: &View, lost: &[LostNest], now: Time) {
        let is_back = |lost: &LostNest| {
            !lost.has_ended && view.members().iter().any(|member| member.name == lost.name)
        };
        if self.age(now) >= SAME_WITHIN && lost.iter().any(is_back) {
            self.0.store(now.as_micros(), Ordering::Release);
        }
    }

    pub(crate) fn age(&self, now: Time) -> Duration {
        now.since(Time::from_micros(self.0.load(Ordering::Acquire)))
    }

    /// Whether every nest that may be running is on the hash ring.
    pub(crate) fn is_complete(nest: &Nest) -> bool {
        let view = nest.view();
        nest.lost_nests().iter().all(|lost| lost.has_ended)
            && nest.alive().iter().all(|id| view.member(*id).is_some())
            && view.members().iter().all(|member| member.state != NestState::Joining)
    }
}
