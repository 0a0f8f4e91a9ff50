//! Prunes dead nests: from the version vector (`birds/pruning.rs`), and then from the roster.

use crate::NestState;
use crate::nest::Nest;
use crate::nest::birds::WatermarkCheck;
use crate::nest::membership::card_gossip::Gossip;

impl Nest {
    /// Prunes the dead nests that are due.
    pub(crate) fn retire_dead(&mut self) {
        if self.birds.retire_dead(&mut self.io) {
            self.on_pruned();
        }
    }

    /// Catches up with a peer that has pruned dead nests from its version vector. If the peer has
    /// pruned this nest's own ID, this nest rejoins under a new ID.
    pub(crate) fn follow_watermark(&mut self) {
        match self.birds.check_watermark(&self.io) {
            WatermarkCheck::Reached => {}
            WatermarkCheck::BeyondThisNest(watermark) => self.renew(watermark),
            // A joining nest postpones this until it becomes `Up`. That is also when it rewrites
            // its birds' records under its new ID.
            WatermarkCheck::Ahead if self.io.state() == NestState::Joining => {}
            WatermarkCheck::Ahead => _ = self.try_follow(),
        }
    }

    /// Prunes the nests that a peer has pruned. Returns `false` if that isn't possible yet.
    pub(super) fn try_follow(&mut self) -> bool {
        let has_followed = self.birds.try_follow(&mut self.io);
        if has_followed {
            self.on_pruned();
        }
        has_followed
    }

    fn on_pruned(&mut self) {
        // Peers without a link to a nest learn only from this gossip that it has left.
        let vector = self.birds.registry().vector();
        if self.io.peers().roster.news().any(|card| card.left && vector.is_retired(card.id)) {
            Gossip::pass_news_on(&mut self.io);
        }
        self.forget_lost_cards();
    }

    pub(super) fn forget_lost_cards(&mut self) {
        // Without its card, a nest that has left would be reported as down.
        self.views.report_gone(&mut self.io);
        let kept = self.io.config.lost_nests;
        self.io.peers_mut().forget_lost_cards(self.birds.registry().vector(), kept);
    }
}
