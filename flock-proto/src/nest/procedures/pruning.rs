//! Prunes dead nests from the version vector, after moving their records to live nests.
//! `replication/retirement.rs` has the rules.

use crate::nest::Nest;
use crate::{Dot, NestId, NestState};

impl Nest {
    /// Prunes dead nests from the version vector when they are due. Rewrites their remaining
    /// records first, which may take several calls.
    pub(crate) fn retire_dead(&mut self) {
        // Never prune without a quorum. The majority is computed without pruned nests, so a
        // minority could turn itself into a majority.
        if self.io.state() != NestState::Up || self.birds.quorum.lacks_quorum() {
            return;
        }
        let due = self.birds.replication.due_to_retire(&self.io, &self.birds.registry);
        if due.is_empty() {
            return;
        }
        if due.iter().any(|&id| self.birds.registry.live_of(id) > 0) {
            self.birds.rewrite_records_of(&mut self.io, &due);
        }
        let retired =
            self.birds.replication.ready_to_retire(self.io.peers(), &self.birds.registry, due);
        if let Some(&last) = retired.iter().max() {
            let all = self.birds.registry.vector().iter();
            let finals: Vec<Dot> = all.filter(|it| retired.contains(&it.origin)).collect();
            self.retire(last, &retired, &finals);
        }
    }

    /// Catches up with a peer that has pruned dead nests from its version vector. This nest prunes
    /// the same IDs once it has all of the peer's operations. If the peer has pruned this nest's
    /// own ID, this nest rejoins under a new ID.
    pub(crate) fn follow_horizon(&mut self) {
        let Some(theirs) = self.birds.replication.vector_ahead(self.io.peers()) else { return };
        let (horizon, mine) = (theirs.horizon(), self.birds.registry.vector());
        if theirs.is_retired(self.io.id()) {
            self.renew(horizon.max(mine.horizon()));
        } else if horizon <= mine.horizon() && !theirs.retires_of(mine) {
            self.birds.replication.note_caught_up();
        } else if self.io.state() != NestState::Joining {
            self.try_follow();
        }
    }

    /// If a peer has pruned dead nests from its version vector, prunes the same IDs here. Returns
    /// `false` if that isn't possible yet, for example because operations are missing here.
    ///
    /// A joining nest postpones this until it becomes `Up`. That is also when it rewrites its
    /// birds' records under its new ID.
    pub(super) fn try_follow(&mut self) -> bool {
        let Some(theirs) = self.birds.replication.vector_ahead(self.io.peers()) else {
            return true;
        };
        let mine = self.birds.registry.vector();
        if !mine.covers_all(theirs) {
            return false;
        }
        let retired = mine.iter().map(|dot| dot.origin).filter(|&id| theirs.is_retired(id));
        let retired: Vec<NestId> = retired.collect();
        // Don't prune a nest that is still a member. It will notice that peers have pruned its ID,
        // and rewrite its records under a new ID.
        if retired.iter().any(|&id| self.io.view().member(id).is_some()) {
            return false;
        }
        let theirs = theirs.clone();
        self.birds.adopt_records(&mut self.io, &retired, &theirs);
        self.retire(theirs.horizon(), &retired, theirs.finals());
        self.birds.replication.note_caught_up();
        true
    }

    fn retire(&mut self, horizon: NestId, gone: &[NestId], finals: &[Dot]) {
        self.birds.registry.remove_anew(gone);
        if !self.birds.registry.retire(horizon, gone) {
            return;
        }
        self.birds.registry.note_finals(finals);
        self.io.counters.retired += gone.len() as u64;
        let kept = self.io.config.lost_nests;
        self.io.peers_mut().forget_lost_cards(self.birds.registry.vector(), kept);
        self.birds.replication.note_retired(gone);
        self.birds.retry_hand_overs(&mut self.io);
    }
}
