//! Decides the next step for one name, and hatches birds.
//!
//! [`Birds::consider`] examines everything that is known about a name: its record, its owner, the
//! instance here, and instances that other nests have reported. If a step is due, it takes that
//! step. Otherwise it changes nothing, so it may be called at any time.

use crate::bugs::{Bug, planted};
use crate::collections::nest_map::NestMap;
use crate::nest::birds::Birds;
use crate::nest::fencing::report_rival;
use crate::nest::instances::in_transit::Handover;
use crate::nest::instances::instance::{Instance, InstancePhase, Suspension};
use crate::nest::io::Io;
use crate::registry::{Record, Registration};
use crate::wire::{CarriedSnapshots, InstanceKey};
use crate::{BirdName, Effect, EndWhy, Event, Fence, Why};

impl Birds {
    pub(super) fn consider(&mut self, io: &mut Io, name: &BirdName, hash: u64) {
        if !io.view().is_uniform() {
            self.follow_owner(io, name, hash);
        }
        if let Some((from, after)) = self.lacking_seal(name, hash)
            && self.owns(io, name, hash)
        {
            self.agreement.await_seal(from, after);
            self.on_hold.insert(name.clone());
        }
        let bird = self.instances.birds.get(name);
        match bird.map(|bird| (bird.phase, bird.birth)) {
            None => self.consider_absent(io, name, hash),
            Some((InstancePhase::Ending, _)) => {}
            Some((phase, birth)) => {
                if phase == InstancePhase::Departing(Suspension::Move) {
                    self.review_move(io, name);
                }
                // The common case needs no conflict check: the name's only registry record belongs
                // to this instance, and isn't halted.
                let is_only_record = self.registry.is_only_record(hash, name, birth);
                if !is_only_record
                    && self.registry.registration(name)
                        == Some(Registration { birth, is_halted: true })
                {
                    if self.registry.is_stopping(hash, name) {
                        return self.end_stopped(io, name);
                    }
                    // The record says that the bird was stopped after too many crashes.
                    // But an instance is running here, so the crashes happened on the
                    // other side of a partition. Clear the halt, so that this instance keeps
                    // running.
                    self.rewrite(io, name, None);
                    report_rival(io, &self.instances, name);
                }
                if !matches!(phase, InstancePhase::Departing(_)) {
                    self.consider_living(io, name, hash, birth, is_only_record);
                }
            }
        }
    }

    fn consider_absent(&mut self, io: &mut Io, name: &BirdName, hash: u64) {
        if !self.owns(io, name, hash) {
            self.unplaced.remove(name);
            return self.move_on(io, name, hash);
        }
        if !self.knows_instances(name, hash) {
            return;
        }
        let winner = self.registry.winner_at(hash, name);
        if winner.as_ref().is_some_and(|winner| self.must_wait(io, winner))
            || !self.reclaim(io, name)
        {
            return;
        }
        let (mut handover, backup_holders) =
            self.take_offers(io, name, winner.as_ref().map(|winner| winner.birth));
        if let Some(record) = &winner
            && record.halt.is_none()
            && !Self::can_run(io, record.needs())
        {
            return self.keep_unplaced(io, record, handover);
        }
        self.unplaced.remove(name);
        let winner = match winner {
            Some(winner) if winner.halt.is_none() => winner,
            Some(winner) if winner.is_stopping() => {
                let must_hatch = |handover: &mut Handover| {
                    io.me.hosting.rules(winner.species).hatches_to_stop
                        && handover.carried.snapshot.is_some()
                        && !handover.carried.copy
                };
                if let Some(handover) = handover.take_if(must_hatch) {
                    self.hatch(io, winner, Why::Move, handover);
                    return self.end_stopped(io, name);
                }
                if handover.is_some_and(|handover| !handover.unhatched) {
                    let (requests, cx) = &mut self.requests_with(io);
                    requests.finish_starts(cx, name, winner.birth);
                }
                return self.finish_stop(io, &winner);
            }
            _ => return,
        };
        let Some(why) = self.reason_to_hatch(io, &winner, handover.as_ref()) else { return };
        let handover = handover
            .unwrap_or_else(|| Handover::new(winner.birth, Fence(0), CarriedSnapshots::default()));
        let handover = self.copies.with_copy(&winner, why, handover);
        let why = if handover.carried.copy { Why::NestLost } else { why };
        self.hatch(io, winner, why, handover);
        self.standby.note_backup_holders(io, &self.instances, name, backup_holders);
    }

    /// Whether this nest has a quorum, and knows of every instance of a name that it owns.
    fn knows_instances(&mut self, name: &BirdName, hash: u64) -> bool {
        if self.quorum.is_stopped() {
            if self.instances.suspended.contains_key(name) {
                // The bird is suspended, and its inbox may still hold calls. Add the name to
                // `callers`, so that these calls get an answer.
                self.callers.insert(name.clone(), None);
            }
            return false;
        }
        if !self.is_settled(name, hash) {
            self.on_hold.insert(name.clone());
            return false;
        }
        self.offers_complete(name)
    }

    /// Whether the bird of this record can't hatch yet. If so, its name is checked again later.
    fn must_wait(&mut self, io: &mut Io, winner: &Record) -> bool {
        if self.may_run_elsewhere(io, winner) {
            self.on_hold.insert(winner.name.clone());
            return true;
        }
        self.awaits_durable_record(io, winner)
    }

    /// Turns a bird that is suspended here into an offer to this nest. Returns `false` if that must
    /// wait.
    fn reclaim(&mut self, io: &Io, name: &BirdName) -> bool {
        if let Some(handover) = self.instances.suspended.get(name) {
            let mut offers = self.instances.offers.get(name).into_iter().flatten();
            if handover.sent_to.is_some() && !offers.any(|(_, offer)| offer.fence >= handover.fence)
            {
                // This nest has offered the bird to another nest, which may already run it. Wait
                // for the answer.
                return false;
            }
        }
        if let Some(handover) = self.instances.suspended.remove(name) {
            self.moves.finish(name);
            // The bird's inbox may still hold calls. Add the name to `callers`, so that these calls
            // get an answer even if the bird doesn't hatch again.
            self.callers.insert(name.clone(), None);
            self.instances.offers.get_or_insert_with(name, NestMap::new).insert(io.id(), handover);
        }
        true
    }

    /// Why a bird hatches now. `None` if it may sleep.
    fn reason_to_hatch(
        &mut self,
        io: &mut Io,
        winner: &Record,
        handover: Option<&Handover>,
    ) -> Option<Why> {
        let (name, birth) = (&winner.name, winner.birth);
        let starts = match handover {
            // If the first hatch of a bird fails, the start request fails. If a later hatch fails,
            // it is retried.
            Some(handover) => handover.unhatched,
            None => {
                self.requests.is_being_started(io.peers(), name, birth)
                    || self.requests.is_first_hatch(io.view(), name, birth)
                    || self.demand.is_demanded(io, &self.reminders, winner)
            }
        };
        if starts && !winner.outlives_failed_hatch() {
            Some(Why::Start)
        } else if handover.is_some() {
            Some(Why::Move)
        } else if self.requests.is_being_revived(name) {
            Some(Why::Revive)
        } else {
            self.wake_or_sleep(io, winner)
        }
    }

    /// Whether hatching must wait because another nest may run the bird without having reported it.
    /// This is possible while this nest lacks a quorum, after a nest has disappeared, and while new
    /// nests are about to enter the ring.
    fn may_run_elsewhere(&self, io: &Io, winner: &Record) -> bool {
        let (name, birth) = (&winner.name, winner.birth);
        let mut offers = self.instances.offers.get(name).into_iter().flatten();
        // The bird may run on the side with the quorum if the offer is only a checkpoint, or if it
        // has waited through a pause.
        let has_ended = |offer: &Handover| {
            !(self.quorum.lacks_quorum() && (offer.carried.copy || self.agreement.has_paused()))
        };
        if offers.any(|(_, offer)| offer.birth == birth && has_ended(offer)) {
            return false;
        }
        if self.quorum.lacks_quorum()
            || self.missing.may_have_greater_fence(&io.me, &self.registry, name, winner.species)
        {
            // Wait even if the bird's state is still here. Another nest may have accepted a
            // hand-over and hatched the bird, and its reply may have been lost.
            return true;
        }
        if !io.joins_wait() {
            return false;
        }
        let kept =
            || self.instances.suspended.get(name).is_some_and(|handover| handover.birth == birth);
        !(kept()
            || self.demand.is_demanded(io, &self.reminders, winner)
            || self.demand.is_asleep(name)
            || self.requests.is_being_started(io.peers(), name, birth)
            || self.requests.is_being_revived(name))
    }

    fn hatch(&mut self, io: &mut Io, record: Record, why: Why, handover: Handover) {
        let name = record.name.clone();
        let fence = if planted(Bug::LowFences) {
            Fence(io.stamp().0)
        } else {
            self.fences.issue(io, &name, handover.fence)
        };
        self.callers.remove(&name);
        self.demand.note_awake(&name);
        io.counters.hatches += 1;
        if handover.carried.standby {
            self.standby.begin_keeping(InstanceKey {
                name: name.clone(),
                birth: record.birth,
                fence,
            });
        }
        let (lineage, snapshot, merges) =
            self.merges.inherit(io.peers(), &record, fence, handover.carried);
        let is_durable = io.me.hosting.rules(record.species).durable;
        io.emit(Effect::Hatch {
            name: name.clone(),
            birth: record.birth,
            fence,
            species: record.species,
            args: record.args.payload(),
            why,
            crashes: handover.crashes,
            snapshot,
            merges,
            origin: is_durable.then(|| Box::new(self.demand.origin(&record))),
        });
        if self.has_listeners {
            io.report(Event::Hatching { bird: name.clone(), why });
        }
        let Record { birth, species, started_by, args, .. } = record;
        let phase = InstancePhase::Hatching;
        let (has_hatched, first, has_ended_for_good) = (false, why == Why::Start, false);
        let bird = Instance {
            birth,
            species,
            started_by,
            args,
            fence,
            lineage,
            phase,
            has_hatched,
            first,
            has_ended_for_good,
        };
        self.instances.birds.insert(name, Box::new(bird));
    }

    /// Ends the local instance of a bird whose registry record is marked as stopping.
    fn end_stopped(&mut self, io: &mut Io, name: &BirdName) {
        if let Some(bird) = self.instances.bird_mut(name).filter(|bird| bird.is_alive()) {
            bird.has_ended_for_good = true;
            self.instances.end(io, name, EndWhy::Stopped);
        }
    }

    /// Reports a bird that can't run here, and keeps its state for the next owner.
    fn keep_unplaced(&mut self, io: &mut Io, record: &Record, mut handover: Option<Handover>) {
        let name = &record.name;
        for state in self.merges.take_leftovers(name) {
            let empty = || Handover::new(record.birth, Fence(0), CarriedSnapshots::default());
            handover.get_or_insert_with(empty).carried.others.push(state);
        }
        if let Some(handover) = handover {
            // Include any checkpoint stored here, because it may be newer than the state that
            // another nest has offered.
            let mut handover = self.copies.with_copy(record, Why::Move, handover);
            // The start of such a bird succeeds without a hatch, so a failed hatch must not undo
            // it.
            handover.unhatched = false;
            // Issue a new fencing token. With the old token, the next owner could mistake the
            // hand-over for a duplicate.
            handover.fence = self.fences.issue(io, name, handover.fence);
            handover.carried.drop_included();
            self.instances.suspended.insert(name.clone(), handover);
        }
        if self.unplaced.insert(name.clone()) {
            io.report(Event::NoEligibleNest(name.clone()));
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::nest::birds::lifecycle::*;
    use crate::nest::io::testing::bird;
    use crate::nest::io::timers::Timer;
    use crate::nest::requests::Requests;
    use crate::{Config, Hlc, NestId, Policy, SpeciesId};

    #[test]
    fn without_a_quorum_a_moving_bird_may_hatch_but_not_from_a_checkpoint_or_after_a_pause() {
        for (copy, has_paused) in [(false, false), (true, false), (false, true)] {
            let mut io =
                Io::with_peers(3, Config { policy: Policy::Majority, ..Config::default() });
            let (mut birds, name) = (Birds::new(io.registry(), Requests::new(1)), bird("a"));
            birds.registry.start(&name, SpeciesId(1), b"", 1, Hlc(1));
            let record = birds.registry.winner(&name).expect("a record");
            let offer = Handover::new(
                record.birth,
                Fence(1),
                CarriedSnapshots { copy, ..CarriedSnapshots::default() },
            );
            birds.instances.offers.get_or_insert_with(&name, NestMap::new).insert(NestId(1), offer);
            assert!(!birds.may_run_elsewhere(&io, &record));
            if has_paused {
                io.timers.set(Timer::Redial, io.now());
                io.pass(io.config.take_over_after);
                birds.check_pause(&io);
            }
            io.see(1);
            birds.check_reachable(&mut io);
            assert_eq!(birds.may_run_elsewhere(&io, &record), copy || has_paused);
        }
    }
}
