//! Prunes dead nests from the version vector, after moving their records to live nests.
//! `replication/retirement.rs` has the rules.

use crate::nest::birds::Birds;
use crate::nest::birds::passes::Table;
use crate::nest::io::Io;
use crate::registry::Vector;
use crate::{BirdName, Dot, NestId, NestState};

/// How far the peers are in pruning dead nests.
#[derive(Clone, Copy, Debug)]
pub(crate) enum WatermarkCheck {
    /// No peer has pruned more than this nest.
    Reached,
    /// A peer has pruned nests that this nest still lists.
    Ahead,
    /// A peer has pruned this nest, which needs an ID greater than the given one.
    BeyondThisNest(NestId),
}

impl Birds {
    /// Prunes dead nests when they are due, and returns whether it has pruned any. Rewrites their
    /// remaining records first, which may take several calls.
    pub(crate) fn retire_dead(&mut self, io: &mut Io) -> bool {
        // Never prune without a quorum. The majority is computed without pruned nests, so a
        // minority could turn itself into a majority.
        if io.state() != NestState::Up || self.quorum.lacks_quorum() {
            return false;
        }
        let due = self.replication.due_to_retire(io, &self.registry);
        if due.is_empty() {
            return false;
        }
        if due.iter().any(|&id| self.registry.live_of(id) > 0) {
            self.rewrite_records_of(io, &due);
        }
        let retired = self.replication.ready_to_retire(io.peers(), &self.registry, due);
        // Postpone pruning until all members have confirmed the view. A confirmation counts only if
        // the member has pruned the same dead nests, so each pruning would prolong that wait.
        if !self.agreement.is_complete() {
            return false;
        }
        let last_ops = self.replication.last_ops_of(io.peers(), &self.registry, &retired);
        let watermark = retired.iter().max().copied();
        watermark.is_some_and(|watermark| self.retire(io, watermark, &retired, &last_ops))
    }

    #[inline]
    pub(crate) fn check_watermark(&mut self, io: &Io) -> WatermarkCheck {
        let Some(theirs) = self.replication.vector_ahead(io.peers()) else {
            return WatermarkCheck::Reached;
        };
        let mine = self.registry.vector();
        if theirs.is_retired(io.id()) {
            WatermarkCheck::BeyondThisNest(theirs.watermark().max(mine.watermark()))
        } else if theirs.watermark() > mine.watermark() || theirs.retires_of(mine) {
            WatermarkCheck::Ahead
        } else {
            self.replication.note_caught_up();
            WatermarkCheck::Reached
        }
    }

    /// Prunes the nests that a peer has pruned. Returns `false` if that isn't possible yet, for
    /// example because operations are missing here.
    pub(crate) fn try_follow(&mut self, io: &mut Io) -> bool {
        let Some(theirs) = self.replication.vector_ahead(io.peers()) else { return true };
        let mine = self.registry.vector();
        if !mine.covers_all(theirs) {
            return false;
        }
        let retired = mine.iter().map(|dot| dot.origin).filter(|&id| theirs.is_retired(id));
        let retired: Vec<NestId> = retired.collect();
        // Don't prune a nest that is still a member. It will notice that peers have pruned its ID,
        // and rewrite its records under a new ID.
        if retired.iter().any(|&id| io.view().member(id).is_some()) {
            return false;
        }
        let theirs = theirs.clone();
        self.adopt_records(io, &theirs);
        self.retire(io, theirs.watermark(), &retired, theirs.last_ops());
        self.replication.note_caught_up();
        true
    }

    fn retire(
        &mut self,
        io: &mut Io,
        watermark: NestId,
        gone: &[NestId],
        last_ops: &[Dot],
    ) -> bool {
        self.registry.reissue_removals(gone);
        if !self.registry.retire(watermark, gone) {
            return false;
        }
        self.registry.note_last_ops(last_ops);
        io.counters.retired += gone.len() as u64;
        self.replication.note_retired(gone);
        self.retry_hand_overs(io);
        true
    }

    /// Rewrites a batch of the records that the `dead` nests wrote, with this nest as the author.
    /// Covers only names that this nest owns. The batch is limited because this is background work.
    fn rewrite_records_of(&mut self, io: &mut Io, dead: &[NestId]) {
        for (name, dot) in self.replication.next_records_of(&io.config, &self.registry, dead) {
            let hash = name.hash64();
            if self.owns(io, &name, hash)
                && self.is_settled(&name, hash)
                && !self.may_outlive_end(&name)
            {
                let change = self.registry.rewrite(&name, dot);
                self.on_own_change(io, change);
            }
        }
    }

    /// Whether copying this name's record could undo a concurrent end of its bird. That can happen
    /// only if the bird still runs on another nest, and was once revived or restored.
    fn may_outlive_end(&self, name: &BirdName) -> bool {
        self.runs_on(name).is_some()
            && self.registry.winner(name).is_some_and(|record| !record.is_original_or_copy())
    }

    /// Rewrites or drops all records of the nests that a peer has pruned. `theirs` is its version
    /// vector.
    fn adopt_records(&mut self, io: &mut Io, theirs: &Vector) {
        // Include nests that the local version vector doesn't list yet. During a comparison of
        // registries, records arrive before the vector is updated.
        let (orphans, _) = self.registry.written_by(|id| theirs.is_retired(id), 0, usize::MAX);
        // If this nest has pruned a nest that was only unreachable, it ignores that nest's later
        // operations. One of them may have replaced a record, so the bird may not be stopped.
        let mine = self.registry.vector();
        let ignores_some =
            theirs.iter().any(|dot| mine.is_retired(dot.origin) && !mine.has_seen(dot));
        for (name, dot) in orphans {
            // If the peer has seen this record, it has removed or replaced it, and a copy could
            // revive a stopped bird.
            //
            // A nest that joins for the first time also drops a bird's original record, because the
            // member that sent the record takes care of it. It must keep a record that has replaced
            // the original, because it passes that replacement on to other nests.
            let is_left = io.peers().is_first_join() && self.registry.is_alive(&name, dot);
            if (theirs.has_seen(dot) && !ignores_some) || is_left {
                let change = self.registry.drop_removed(&name, dot);
                self.on_changes(io, change);
            } else {
                let change = self.registry.rewrite(&name, dot);
                self.on_own_change(io, change);
            }
        }
    }

    /// Call this after pruning. A hand-over stalls while the receiver has pruned more dead nests
    /// than the sender, and this nest may now have caught up.
    fn retry_hand_overs(&mut self, io: &mut Io) {
        self.passes.begin(Table::Instances);
        self.passes.begin(Table::Suspended);
        for to in self.instances.offered_to() {
            self.send_seal(io, to);
            self.resend_departs(io, to);
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::nest::birds::pruning::*;
    use crate::nest::io::testing::bird;
    use crate::nest::requests::Requests;
    use crate::registry::Registry;
    use crate::{Config, Hlc, SpeciesId};

    #[test]
    fn a_member_copies_the_original_of_a_nest_that_a_peer_has_pruned_but_a_new_nest_drops_it() {
        for (state, records) in [(NestState::Up, 1), (NestState::Joining, 0)] {
            let mut io = Io::with_peers(0, Config::default());
            io.peers_mut().state = state;
            let mut birds = Birds::new(io.registry(), Requests::new(1));
            let mut dead = Registry::new(NestId(1), io.config.registry);
            dead.start(&bird("a"), SpeciesId(1), b"", 1, Hlc(1));
            assert!(birds.join(&mut io, NestId(1), &dead.take_delta().expect("an operation")));
            let mut peer = Registry::new(NestId(9), io.config.registry);
            assert!(peer.retire(NestId(1), &[]));
            birds.adopt_records(&mut io, peer.vector());
            assert_eq!((birds.registry.len(), birds.registry.live_of(NestId(1))), (records, 0));
        }
    }
}
