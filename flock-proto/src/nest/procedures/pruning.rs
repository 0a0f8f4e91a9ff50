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
        if self.io.state() != NestState::Up || self.quorum.lacks_quorum() {
            return;
        }
        let due = self.replication.due_to_retire(&self.io, &self.registry);
        if due.is_empty() {
            return;
        }
        if due.iter().any(|&id| self.registry.live_of(id) > 0) {
            self.rewrite_records_of(&due);
        }
        let retired = self.replication.ready_to_retire(self.io.peers(), &self.registry, due);
        if let Some(&last) = retired.iter().max() {
            let finals = self.replication.finals_of(self.io.peers(), &self.registry, &retired);
            self.retire(last, &retired, &finals);
        }
    }

    /// Rewrites a batch of the records that the `dead` nests wrote, with this nest as the author.
    /// Covers only names that this nest owns. The batch is limited because this is background work.
    fn rewrite_records_of(&mut self, dead: &[NestId]) {
        for (name, dot) in self.replication.next_records_of(&self.io.config, &self.registry, dead) {
            let hash = name.hash64();
            if self.owns(&name, hash) && self.is_settled(&name, hash) {
                let change = self.registry.rewrite(&name, dot);
                self.on_own_change(change);
            }
        }
    }

    /// Catches up with a peer that has pruned dead nests from its version vector. This nest prunes
    /// the same IDs once it has all of the peer's operations. If the peer has pruned this nest's
    /// own ID, this nest rejoins under a new ID.
    pub(crate) fn follow_horizon(&mut self) {
        let Some(theirs) = self.replication.vector_ahead(self.io.peers()) else { return };
        let (horizon, mine) = (theirs.horizon(), self.registry.vector());
        if theirs.is_retired(self.io.id()) {
            self.renew(horizon.max(mine.horizon()));
        } else if horizon <= mine.horizon() && !theirs.retires_of(mine) {
            self.replication.note_caught_up();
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
        let Some(theirs) = self.replication.vector_ahead(self.io.peers()) else { return true };
        let mine = self.registry.vector();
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
        let (orphans, _) = self.registry.written_by(|id| retired.contains(&id), 0, usize::MAX);
        for (name, dot) in orphans {
            if theirs.has_seen(dot) {
                // The peer has no record of a pruned nest, so a copy would revive the bird.
                let change = self.registry.drop_removed(&name, dot);
                self.on_changes(change);
            } else {
                let change = self.registry.rewrite(&name, dot);
                self.on_own_change(change);
            }
        }
        self.retire(theirs.horizon(), &retired, theirs.finals());
        self.replication.note_caught_up();
        true
    }

    fn retire(&mut self, horizon: NestId, gone: &[NestId], finals: &[Dot]) {
        self.registry.remove_anew(gone);
        if !self.registry.retire(horizon, gone) {
            return;
        }
        self.registry.note_finals(finals);
        self.io.counters.retired += gone.len() as u64;
        let kept = self.io.config.lost_nests;
        self.io.peers_mut().forget_lost_cards(self.registry.vector(), kept);
        self.replication.note_retired(gone);
        // Retry pending hand-overs. A hand-over stalls while the receiver has pruned more dead
        // nests than the sender, and this nest may now have caught up.
        self.dirty.extend(self.instances.names().cloned());
        for to in self.instances.offered_to() {
            self.send_seal(to);
            self.resend_departs(to);
        }
    }
}
