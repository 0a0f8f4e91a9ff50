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
//! The vector's *horizon* is the greatest retired incarnation. A smaller incarnation without an
//! entry in the vector counts as retired too. A nest adopts a peer's horizon once it has all
//! operations that the peer has.

use crate::collections::nest_map::{NestMap, without};
use crate::membership::Swim;
use crate::nest::Nest;
use crate::registry::Vector;
use crate::{BirdName, Dot, Effect, Event, NestId, NestName, NestState, Time, View};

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
}

impl Nest {
    /// Records a peer's version vector, and whether the peer is ahead in pruning dead nests.
    /// `vector` is `None` if it equals the local vector.
    pub(crate) fn note_known(&mut self, nest: NestId, vector: Option<&Vector>) {
        let mine = self.registry.vector();
        let theirs = vector.unwrap_or(mine).clone();
        if theirs.horizon() > mine.horizon() || theirs.retires_of(mine) {
            self.sync.retirement.ahead = Some(nest);
        }
        self.sync.note_acked(nest, theirs.seq(self.io.id()));
        self.sync.known.insert(nest, theirs);
    }

    /// Whether `member` lags behind this nest in pruning dead nests from its version vector. If so,
    /// `member` has yet to rewrite those dead nests' records.
    pub(crate) fn is_behind(&self, member: NestId) -> bool {
        let theirs = self.sync.known.get(&member);
        theirs.is_some_and(|theirs| self.registry.vector().retires_of(theirs))
    }

    /// Whether `member` has pruned dead nests that are still in the local version vector. If a
    /// pruned nest started a bird, the bird's record must be rewritten before the bird can move to
    /// `member`.
    pub(crate) fn is_ahead(&self, member: NestId) -> bool {
        let theirs = self.sync.known.get(&member);
        theirs.is_some_and(|theirs| theirs.retires_of(self.registry.vector()))
    }

    /// Catches up with a peer that has pruned dead nests from its version vector. This nest prunes
    /// the same IDs once it has all of the peer's operations. If the peer has pruned this nest's
    /// own ID, this nest rejoins under a new ID.
    pub(crate) fn follow_horizon(&mut self) {
        let Some(theirs) = self.vector_ahead() else { return };
        let (horizon, mine) = (theirs.horizon(), self.registry.vector());
        if theirs.is_retired(self.io.id()) {
            self.renew(horizon.max(mine.horizon()));
        } else if horizon <= mine.horizon() && !theirs.retires_of(mine) {
            self.sync.retirement.ahead = None;
        } else if self.io.state() != NestState::Joining {
            self.try_follow();
        }
    }

    /// If a peer has pruned dead nests from its version vector, prunes the same IDs here. Returns
    /// `false` if that isn't possible yet, for example because operations are missing here.
    ///
    /// A joining nest postpones this until it becomes `Up`. That is also when it rewrites its
    /// birds' records under its new ID.
    pub(crate) fn try_follow(&mut self) -> bool {
        let Some(theirs) = self.vector_ahead() else { return true };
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
        self.sync.retirement.ahead = None;
        true
    }

    /// The version vector of a peer that is ahead of this nest in pruning dead nests.
    ///
    /// Returns `None` if that peer is gone, because this nest could wait forever for the peer's
    /// operations. Nothing is lost: if another nest has those operations, it will report the same
    /// pruned IDs.
    fn vector_ahead(&self) -> Option<&Vector> {
        let id = self.sync.retirement.ahead?;
        let is_here = self.io.peers().is_present(id);
        self.sync.known.get(&id).filter(|_| is_here)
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
        let retirement = &mut self.sync.retirement;
        retirement.gone.retain(|id, _| !gone.contains(id));
        // Retry pending hand-overs. A hand-over stalls while the receiver has pruned more dead
        // nests than the sender, and this nest may now have caught up.
        self.dirty.extend(self.ownership.names().cloned());
        for to in self.offered_to() {
            self.send_seal(to);
            self.resend_departs(to);
        }
    }

    /// Whether this nest can tell if a bird reported by nest `from` is alive or stopped. `birth` is
    /// the registry operation that started the bird.
    ///
    /// Normally, if this nest has received `birth` but holds no record, the bird was stopped.
    /// Pruning breaks this rule: all operations of a pruned nest count as received, even those that
    /// never arrived. If `birth` comes from a pruned nest, the rule applies only once `from` has
    /// pruned that nest too.
    pub(crate) fn is_known(&self, name: &BirdName, birth: Dot, from: NestId) -> bool {
        self.registry.remembers(birth)
            || self.registry.is_alive(name, birth)
            || (self.registry.covers(birth) && !self.is_behind(from))
    }

    /// Prunes dead nests from the version vector when they are due. Rewrites their remaining
    /// records first, which may take several calls.
    pub(super) fn retire_dead(&mut self) {
        // Never prune without a quorum. The majority is computed without pruned nests, so a
        // minority could turn itself into a majority.
        if self.io.state() != NestState::Up || self.lacks_quorum() {
            return;
        }
        self.find_gone();
        let due = self.due();
        if due.is_empty() {
            return;
        }
        if due.iter().any(|&id| self.registry.live_of(id) > 0) {
            self.rewrite_records_of(&due);
        }
        let vector = self.registry.vector();
        let members = || self.io.view().ids().chain(self.io.peers().alive().iter().copied());
        // Pruning an ID implicitly prunes every smaller ID that has no entry in the version vector.
        // A live member has no entry until its first operation, so it could be pruned by accident.
        // To prevent that, prune only IDs below `unheard`, the smallest member ID without an entry.
        let unheard = members().filter(|&id| vector.seq(id) == 0).min();
        let agree = |id: NestId| {
            let knows = |theirs: &Vector| theirs.seq(id) == vector.seq(id) || theirs.is_retired(id);
            members().all(|it| it == self.io.id() || self.sync.known.get(&it).is_some_and(knows))
        };
        let ready = |&id: &NestId| {
            unheard.is_none_or(|unheard| id < unheard)
                && self.registry.live_of(id) == 0
                && agree(id)
        };
        let retired: Vec<NestId> = due.into_iter().filter(ready).collect();
        if let Some(&last) = retired.iter().max() {
            // A nest that is merely unreachable may still run birds that have ended here, and must
            // keep their records when it returns.
            let is_whole = !self.may_any_come_back();
            let is_final = |dot: &Dot| is_whole && retired.contains(&dot.origin);
            let finals: Vec<Dot> = vector.iter().filter(is_final).collect();
            self.retire(last, &retired, &finals);
        }
    }

    /// Records when a member disappeared from the view, so that its ID can be pruned later.
    pub(crate) fn note_gone(&mut self, id: NestId, name: &NestName) {
        self.sync.known.remove(&id);
        let gone = Gone { since: self.io.now(), name: Some(name.clone()) };
        self.sync.retirement.gone.entry(id).or_insert(gone);
    }

    fn find_gone(&mut self) {
        let alive = self.io.peers().alive();
        let is_here = |id: NestId| id == self.io.id() || self.io.view().member(id).is_some();
        let vector = self.registry.vector();
        self.sync.known.retain(|&id, _| alive.contains(&id) || is_here(id));
        let retirement = &mut self.sync.retirement;
        retirement.gone.retain(|&id, _| vector.seq(id) > 0 && !alive.contains(&id) && !is_here(id));
        let origins = vector.iter().map(|dot| dot.origin);
        for id in without(origins, alive.iter().copied()).filter(|&id| !is_here(id)) {
            let name = || self.io.peers().roster.card(id).map(|card| card.name.clone());
            let gone = || Gone { since: self.io.now(), name: name() };
            retirement.gone.entry(id).or_insert_with(gone);
        }
    }

    /// True if this incarnation can't come back, because the nest has left or was restarted.
    fn is_gone_for_good(&self, id: NestId, gone: &Gone) -> bool {
        let card = gone.name.as_ref().and_then(|name| self.io.peers().roster.named(name));
        card.is_some_and(|card| card.id > id || (card.id == id && card.left))
    }

    /// Whether any missing nest may come back under the same incarnation, with the birds that it
    /// ran.
    pub(crate) fn may_any_come_back(&self) -> bool {
        let mut gone = self.sync.retirement.gone.iter();
        gone.any(|(id, gone)| !self.is_gone_for_good(*id, gone))
    }

    /// The dead nests that are due to be pruned from the version vector.
    pub(crate) fn due(&self) -> Vec<NestId> {
        let is_old = |gone: &Gone| self.io.now() >= gone.since + self.io.config.retire_after;
        let for_good = |id: NestId, gone: &Gone| self.is_gone_for_good(id, gone);
        let gone = &self.sync.retirement.gone;
        // Prune before `retire_after` only if no missing nest can return. A returning nest may
        // bring stale records, which were removed while it was away. Peers can recognize a stale
        // record only while its author is still in their version vectors.
        let waits = gone.iter().any(|(&id, gone)| !is_old(gone) && !for_good(id, gone));
        let due = gone.iter().filter(|(id, gone)| is_old(gone) || (!waits && for_good(**id, gone)));
        due.map(|(id, _)| *id).collect()
    }

    /// Rewrites a batch of the records that the `dead` nests wrote, with this nest as the author.
    /// Covers only names that this nest owns. The batch is limited because this is background work.
    fn rewrite_records_of(&mut self, dead: &[NestId]) {
        let from = self.sync.retirement.next;
        // Keep the batch smaller than the log, so that no rewrite is evicted before it is pushed. A
        // nest that missed a rewrite would keep the old record, even after the bird was stopped.
        let looks = self.io.config.retire_looks.min(self.io.config.registry.log_len / 2).max(1);
        let (found, next) = self.registry.written_by(|id| dead.contains(&id), from, looks);
        self.sync.retirement.next = next.unwrap_or(0);
        for (name, dot) in found {
            let hash = name.hash64();
            if self.owns(&name, hash) && self.is_settled(&name, hash) {
                let change = self.registry.rewrite(&name, dot);
                self.on_own_change(change);
            }
        }
    }

    /// Rejoins the flock under a new ID, after peers took this nest for dead and pruned it from
    /// their version vectors. The birds keep running. Their records are rewritten under the new ID
    /// when this nest becomes `Up`.
    pub(crate) fn renew(&mut self, above: NestId) {
        if self.io.state() == NestState::Joining && self.registry.last_dot().seq == 0 {
            return self.on_outdated(above);
        }
        let id = self.draw_above(above);
        if !self.registry.renew(id) {
            return;
        }
        self.refuse_offers_of(|_, _| true);
        let gone = Gone { since: self.io.now(), name: Some(self.io.me.name.clone()) };
        self.sync.retirement.gone.insert(self.io.id(), gone);
        self.sync.known.clear();
        self.io.report(Event::Renewed);
        self.forget_view();
        self.forget_requests();
        self.io.peers_mut().state = NestState::Joining;
        self.io.peers_mut().is_renewed = true;
        self.joining.begin_again(self.io.now());
        self.adopt_incarnation(id);
        let others = self.io.peers().roster.cards().filter(|card| card.id != id && !card.left);
        for address in others.map(|card| card.address.clone()).collect::<Vec<_>>() {
            self.io.dial(&address);
        }
    }

    /// Switches to a new nest ID: resets the view, the failure detector and the links, and dials
    /// the seeds.
    pub(crate) fn adopt_incarnation(&mut self, id: NestId) {
        self.io.peers_mut().id = id;
        let name = self.io.me.name.clone();
        self.io.peers_mut().roster.forget(&name);
        self.io.peers_mut().view = std::sync::Arc::new(View::new(id, Vec::new()));
        self.forget_ring();
        let seed = self.io.rng.next_u64();
        self.io.peers_mut().swim = Swim::new(id, name, self.io.config.swim, seed);
        // The links must be opened again under the new ID.
        self.io.peers_mut().links.clear();
        self.io.peers_mut().dialing.clear();
        self.connections.forget_found();
        // Peers have confirmed that this nest is in their views, but only under its old ID. Drop
        // those confirmations.
        self.joining.forget_held();
        self.io.emit(Effect::Renamed { id });
        self.write_card();
        self.dial_seeds();
    }
}
