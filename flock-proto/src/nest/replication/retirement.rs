//! Retirement: pruning the IDs of dead nests from version vectors, so that the vectors don't grow
//! forever. Each run of a nest has its own ID, its *incarnation*. A live nest that was retired by
//! mistake rejoins under a new incarnation.
//!
//! Each nest decides by itself when to retire an incarnation. Normally it waits until the
//! incarnation has been gone for [`retire_after`](crate::Config::retire_after). It skips the wait
//! if every missing nest has left or was restarted, because those incarnations can't come back.
//!
//! An incarnation is removed from the version vector only when two conditions hold. First, all
//! members have all its operations. Second, none of its records remain: the owner of each name has
//! rewritten them under the owner's ID.
//!
//! The vector's *watermark* is the greatest retired incarnation. A smaller incarnation without an
//! entry in the vector counts as retired too. A nest adopts a peer's watermark once it has all
//! operations that the peer has.
//!
//! **Known limit:** After a partition of more than an hour, a bird that was stopped on one side may
//! come back from the other. That needs two conditions. The other side has rewritten the bird's
//! record. And either no log still has the removal, or the name had several concurrent records. No
//! bird is ever lost because of a long partition.

use crate::collections::nest_map::{NestMap, without};
use crate::nest::io::Io;
use crate::nest::io::peers::Peers;
use crate::nest::replication::Replication;
use crate::registry::{Registry, Vector};
use crate::{BirdName, Config, Dot, NestId, NestName, Time};

/// What this nest knows about incarnations that are gone.
#[derive(Debug, Default)]
pub(crate) struct Retirement {
    /// Nests that are gone, but haven't been pruned from the version vector yet.
    gone: NestMap<Gone>,
    /// A peer that is ahead of this nest in pruning dead nests from its version vector.
    ahead: Option<NestId>,
    /// The cursor of the incremental scan for dead nests' records: the next name hash to examine.
    next: u64,
}

#[derive(Debug)]
struct Gone {
    since: Time,
    name: Option<NestName>,
    /// This nest's version vector when the last record of the gone nest had been replaced.
    cleared_at: Option<Vector>,
}

impl Gone {
    const fn new(since: Time, name: Option<NestName>) -> Self {
        Self { since, name, cleared_at: None }
    }

    /// Returns whether the registry has no record of the gone nest `id`, and updates `cleared_at`.
    fn check_cleared(&mut self, id: NestId, registry: &Registry) -> bool {
        if registry.live_of(id) > 0 {
            self.cleared_at = None;
            return false;
        }
        self.cleared_at.get_or_insert_with(|| registry.vector().clone());
        true
    }
}

impl Replication {
    /// Records a peer's version vector, and whether the peer is ahead in pruning dead nests.
    /// `vector` is `None` if it equals the local vector.
    pub(crate) fn note_known(
        &mut self,
        peers: &Peers,
        registry: &Registry,
        nest: NestId,
        vector: Option<&Vector>,
    ) {
        let mine = registry.vector();
        let theirs = vector.unwrap_or(mine).clone();
        if theirs.watermark() > mine.watermark() || theirs.retires_of(mine) {
            self.retirement.ahead = Some(nest);
        }
        self.note_acked(nest, theirs.seq(peers.id));
        self.known.insert(nest, theirs);
    }

    /// Whether `member` lags behind this nest in pruning dead nests from its version vector. If so,
    /// `member` has yet to rewrite those dead nests' records.
    pub(crate) fn is_behind(&self, registry: &Registry, member: NestId) -> bool {
        let theirs = self.known.get(&member);
        theirs.is_some_and(|theirs| registry.vector().retires_of(theirs))
    }

    /// Whether `member` has pruned dead nests that are still in the local version vector. If a
    /// pruned nest started a bird, the bird's record must be rewritten before the bird can move to
    /// `member`.
    pub(crate) fn is_ahead(&self, registry: &Registry, member: NestId) -> bool {
        let theirs = self.known.get(&member);
        theirs.is_some_and(|theirs| theirs.retires_of(registry.vector()))
    }

    /// The version vector of a peer that is ahead of this nest in pruning dead nests.
    ///
    /// Returns `None` if that peer is gone, because this nest could wait forever for the peer's
    /// operations. Nothing is lost: if another nest has those operations, it will report the same
    /// pruned IDs.
    #[inline]
    pub(crate) fn vector_ahead(&self, peers: &Peers) -> Option<&Vector> {
        let id = self.retirement.ahead?;
        let is_here = peers.is_present(id);
        self.known.get(&id).filter(|_| is_here)
    }

    /// Whether this nest can tell if a bird reported by nest `from` is alive or stopped. `birth` is
    /// the registry operation that started the bird.
    ///
    /// Normally, if this nest has received `birth` but holds no record, the bird was stopped.
    /// Pruning breaks this rule: all operations of a pruned nest count as received, even those that
    /// never arrived. If `birth` comes from a pruned nest, the rule applies only once `from` has
    /// pruned that nest too.
    pub(crate) fn is_known(
        &self,
        registry: &Registry,
        name: &BirdName,
        birth: Dot,
        from: NestId,
    ) -> bool {
        registry.remembers(birth)
            || registry.is_alive(name, birth)
            || (registry.covers(birth) && !self.is_behind(registry, from))
    }

    /// Records when a member disappeared from the view, so that its ID can be pruned later.
    pub(crate) fn note_gone(&mut self, now: Time, id: NestId, name: &NestName) {
        self.known.remove(&id);
        let gone = Gone::new(now, Some(name.clone()));
        self.retirement.gone.entry(id).or_insert(gone);
    }

    fn find_gone(&mut self, now: Time, peers: &Peers, registry: &Registry) {
        let alive = peers.alive();
        let is_here = |id: NestId| id == peers.id || peers.view.member(id).is_some();
        let vector = registry.vector();
        self.known.retain(|&id, _| alive.contains(&id) || is_here(id));
        let retirement = &mut self.retirement;
        retirement.gone.retain(|&id, _| vector.seq(id) > 0 && !alive.contains(&id) && !is_here(id));
        let origins = vector.iter().map(|dot| dot.origin);
        for id in without(origins, alive.iter().copied()).filter(|&id| !is_here(id)) {
            let name = || peers.roster.card(id).map(|card| card.name.clone());
            let gone = || Gone::new(now, name());
            retirement.gone.entry(id).or_insert_with(gone);
        }
    }

    /// True if this incarnation can't come back, because the nest has left or was restarted.
    fn is_gone_for_good(peers: &Peers, id: NestId, gone: &Gone) -> bool {
        let card = gone.name.as_ref().and_then(|name| peers.roster.named(name));
        card.is_some_and(|card| card.id > id || (card.id == id && card.left))
    }

    /// Whether any missing nest may come back under the same incarnation, with the birds that it
    /// ran.
    pub(crate) fn may_any_come_back(&self, peers: &Peers) -> bool {
        let mut gone = self.retirement.gone.iter();
        gone.any(|(id, gone)| !Self::is_gone_for_good(peers, *id, gone))
    }

    /// The dead nests that are due to be pruned from the version vector.
    pub(crate) fn due_to_retire(&mut self, io: &Io, registry: &Registry) -> Vec<NestId> {
        self.find_gone(io.now(), io.peers(), registry);
        let is_old = |gone: &Gone| io.now() >= gone.since + io.config.retire_after;
        let for_good = |id: NestId, gone: &Gone| Self::is_gone_for_good(io.peers(), id, gone);
        let gone = &self.retirement.gone;
        // Prune before `retire_after` only if no missing nest can return. A returning nest may
        // bring stale records, which were removed while it was away. Peers can recognize a stale
        // record only while its author is still in their version vectors.
        let waits = gone.iter().any(|(&id, gone)| !is_old(gone) && !for_good(id, gone));
        let due = gone.iter().filter(|(id, gone)| is_old(gone) || (!waits && for_good(**id, gone)));
        due.map(|(id, _)| *id).collect()
    }

    /// Those of the `due` nests whose records are gone, and whose operations all members have.
    ///
    /// If a missing nest may come back, all members must have dropped these records, too. In that
    /// case the version vector doesn't keep the [last operations](Self::last_ops_of) of the retired
    /// nests. A member that still held one of their records would copy it, even if its bird has
    /// been stopped.
    pub(crate) fn ready_to_retire(
        &mut self,
        peers: &Peers,
        registry: &Registry,
        mut due: Vec<NestId>,
    ) -> Vec<NestId> {
        let vector = registry.vector();
        let has_last_ops = !self.may_any_come_back(peers);
        due.retain(|&id| {
            self.retirement.gone.get_mut(&id).is_some_and(|gone| gone.check_cleared(id, registry))
        });
        let members = || peers.view.ids().chain(peers.alive().iter().copied());
        // Pruning an ID implicitly prunes every smaller ID that has no entry in the version vector.
        // A live member has no entry until its first operation, so it could be pruned by accident.
        // To prevent that, prune only IDs below `unheard`, the smallest member ID without an entry.
        let unheard = members().filter(|&id| vector.seq(id) == 0).min();
        let agree = |id: NestId| {
            let cleared_at =
                self.retirement.gone.get(&id).and_then(|gone| gone.cleared_at.as_ref());
            let knows = |theirs: &Vector| {
                let is_clear = has_last_ops
                    || cleared_at.is_some_and(|cleared_at| theirs.covers_all(cleared_at));
                (theirs.seq(id) == vector.seq(id) && is_clear) || theirs.is_retired(id)
            };
            members().all(|member| member == peers.id || self.known.get(&member).is_some_and(knows))
        };
        let ready = |&id: &NestId| unheard.is_none_or(|unheard| id < unheard) && agree(id);
        due.into_iter().filter(ready).collect()
    }

    /// The last operations of the `retired` nests, unless a missing nest may come back.
    pub(crate) fn last_ops_of(
        &self,
        peers: &Peers,
        registry: &Registry,
        retired: &[NestId],
    ) -> Vec<Dot> {
        // A nest that is merely unreachable must keep the records of its birds when it returns.
        // It may have retired this nest meanwhile, and then ignores the records that replace them.
        let is_whole = !self.may_any_come_back(peers);
        let is_final = |dot: &Dot| is_whole && retired.contains(&dot.origin);
        registry.vector().iter().filter(is_final).collect()
    }

    /// Notes that this nest has pruned all IDs that its peers have pruned.
    pub(crate) const fn note_caught_up(&mut self) {
        self.retirement.ahead = None;
    }

    pub(crate) fn note_retired(&mut self, ids: &[NestId]) {
        self.retirement.gone.retain(|id, _| !ids.contains(id));
    }

    /// Counts this nest's own ID as gone, before it takes a new one.
    pub(crate) fn give_up_own_id(&mut self, io: &Io) {
        let gone = Gone::new(io.now(), Some(io.me.name.clone()));
        self.retirement.gone.insert(io.id(), gone);
        self.known.clear();
    }

    /// The next batch of the records that the `dead` nests wrote.
    pub(crate) fn next_records_of(
        &mut self,
        config: &Config,
        registry: &Registry,
        dead: &[NestId],
    ) -> Vec<(BirdName, Dot)> {
        let from = self.retirement.next;
        // Keep the batch smaller than the log, so that no rewrite is evicted before it is pushed. A
        // nest that missed a rewrite would keep the old record, even after the bird was stopped.
        let looks = config.retire_looks.min(config.registry.log_len / 2).max(1);
        let (found, next) = registry.written_by(|id| dead.contains(&id), from, looks);
        self.retirement.next = next.unwrap_or(0);
        found
    }
}
