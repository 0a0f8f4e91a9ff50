//! The settings for birds that crash, and for network partitions.

use std::time::Duration;

use flock_proto::Policy;

use crate::api::builder::Builder;

/// # Restarts after crashes
impl Builder {
    /// Sets how many times a bird may be restarted `within` a time span. After one more crash, the bird counts as
    /// crash-looping (*grounded*): it restarts only after a [pause](Self::revive_after), or on
    /// [`Flock::revive`](crate::Flock::revive). Default: 5 restarts within 30 s.
    pub const fn restarts(mut self, restarts: u32, within: Duration) -> Self {
        self.chosen.restarts = Some(restarts);
        self.chosen.restart_window = Some(within);
        self
    }

    /// Sets a fixed pause after which a crash-looping (*grounded*) bird restarts. With zero, it waits for
    /// [`Flock::revive`](crate::Flock::revive). Meanwhile, calls to the bird fail, and casts wait for up to an hour.
    ///
    /// By default, the pause is 5 s, and doubles each time, up to 5 minutes. It begins at 5 s again once the bird has
    /// run for 5 minutes, and on a nest that has just joined.
    ///
    /// Set this on all nests, because the nest that owns the bird after the pause restarts it, within about a second. A
    /// nest that has joined meanwhile counts the pause from its join. Each nest revives up to 1,024 birds a second.
    pub const fn revive_after(mut self, pause: Duration) -> Self {
        self.chosen.revive_after = Some(pause);
        self
    }
}

/// # Network partitions
impl Builder {
    /// Sets which sides of a network partition may run birds. Give all nests the same policy.
    /// Default: [`Policy::Available`], which lets each side run them.
    ///
    /// On a side that isn't allowed to run birds, requests to start or stop a bird fail with
    /// [`RequestError::NoQuorum`](crate::requests::RequestError::NoQuorum). Once
    /// [`stable_after`](Self::stable_after) has elapsed, the birds on that side stop, and calls
    /// fail with [`CallError::NoQuorum`](crate::calls::CallError::NoQuorum). The other side waits for
    /// `stable_after` plus eight seconds, and then hatches these birds.
    ///
    /// The policy counts unreachable nests as members, too. A nest stops counting once it has
    /// [left](crate::Flock::leave), has been [forgotten](crate::Flock::forget), or has been gone
    /// for an hour.
    pub const fn policy(mut self, policy: Policy) -> Self {
        self.chosen.policy = Some(policy);
        self
    }

    /// Sets the expected number of nests for [`Policy::Majority`]. To run birds, a side of a
    /// partition needs more than half of this number, even if it has only ever seen fewer nests.
    ///
    /// Nests that start during a partition have never seen the other side, so each side would consider itself the
    /// majority. Therefore [`join`](Self::join) needs this setting with that policy, unless the nest is
    /// [`join_only`](Self::join_only) or belongs to a test flock.
    ///
    /// Neither [`Flock::forget`](crate::Flock::forget) nor a leave lowers this number, so lower it if the flock
    /// shrinks for good.
    pub const fn expect(mut self, nests: u32) -> Self {
        self.chosen.expect = Some(nests);
        self
    }

    /// Sets how long this nest keeps running its birds after it loses the quorum required by the
    /// [policy](Self::policy). Default: 2 s.
    pub const fn stable_after(mut self, wait: Duration) -> Self {
        self.chosen.stable_after = Some(wait);
        self
    }

    /// Sets the maximum expected clock skew between nests. Default: 500 ms.
    ///
    /// This matters for [fenced](crate::bird!) species. When a nest dies, its fenced birds wait
    /// this long before they hatch elsewhere. The wait ensures that their new
    /// [fencing tokens](crate::Hatching::fence) are greater than the old ones.
    pub const fn clock_skew(mut self, most: Duration) -> Self {
        self.chosen.clock_skew = Some(most);
        self
    }
}
