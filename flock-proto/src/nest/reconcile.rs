//! Reconciliation: the steps that run after every input. `birds/reconcile.rs` has those that
//! concern birds.
//!
//! Usually, most steps have nothing to do. They are `#[inline]`, because calling them would cost
//! more than their checks.

use crate::nest::Nest;
use crate::nest::membership::card_gossip::Gossip;

impl Nest {
    /// Runs after every input. Each step checks the current state, not what the input changed. Of
    /// the birds, it checks only those whose names an input or step has marked as dirty.
    pub(super) fn reconcile(&mut self) {
        // Report displaced instances first, because the next steps may change the view.
        self.birds.forget_displaced(&mut self.io);
        // This nest's ID and state come next, because the view shows both.
        self.follow_watermark();
        self.try_up();
        self.review_reachability();
        self.refresh_view();
        // A new view may end this nest's wait for its share, which changes the view again.
        self.rebalance_if_due();
        self.views.report_gone(&mut self.io);
        // Birds are hatched and moved only by the final view.
        self.birds.reconcile(&mut self.io);
        // A bird may have asked for another build just now, which changes the view once more.
        if self.review_builds() {
            self.birds.reconcile(&mut self.io);
        }
        // The last seal may have made this nest a voter, which can give it a quorum.
        if self.try_promote() {
            self.birds.reconcile(&mut self.io);
        }
        // This nest may have handed over its last bird just now.
        self.try_leave();
        // The steps above may have changed this nest's card several times. Only the last version is
        // sent.
        if self.io.peers().roster.has_news() {
            Gossip::send_news(&mut self.io);
        }
    }
}
