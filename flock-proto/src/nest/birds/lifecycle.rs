//! Decides the next step for one name, and starts and ends instances of birds.
//!
//! [`Nest::consider`] examines everything that is known about a name: its record, its owner, the
//! instance here, and instances that other nests have reported. If a step is due, it takes that
//! step. Otherwise it changes nothing, so it may be called at any time.

use bytes::Bytes;

use crate::bugs::{Bug, planted};
use crate::collections::nest_map::NestMap;
use crate::nest::birds::Birds;
use crate::nest::demand::first_call::origin;
use crate::nest::instances::in_transit::Snap;
use crate::nest::instances::instance::{Bird, Phase, Suspension};
use crate::nest::io::Io;
use crate::placement::profile::without_labels;
use crate::registry::{Grounding, Record};
use crate::wire::{Carried, Life, Snapshot};
use crate::{BirdName, Cause, Dot, Effect, EndWhy, Event, Fence, SpeciesId, Why};

/// The prefix of the `grounded` reason that version 0.1.0 writes when it can't decode a bird's
/// arguments and gives up on the bird. Later versions clear `grounded` and try to hatch the bird
/// again.
const UNDECODABLE: &str = "its arguments are not decodable";

impl Birds {
    pub(super) fn consider(&mut self, io: &mut Io, name: &BirdName, hash: u64) {
        if !io.view().is_uniform() {
            self.follow_owner(io, name, hash);
        }
        let bird = self.instances.birds.get(name);
        match bird.map(|bird| (bird.phase, bird.birth)) {
            None => self.consider_absent(io, name, hash),
            Some((Phase::Ending, _)) => {}
            Some((phase, birth)) => {
                if phase == Phase::Departing(Suspension::Move) {
                    self.review_move(io, name);
                }
                // The common case needs no conflict check: the name's only registry record belongs
                // to this instance, and doesn't have `grounded` set.
                let sound = self.registry.is_sound(hash, name, birth);
                if !sound && self.registry.winner_birth(name) == Some((birth, true)) {
                    if self.registry.is_stopping(hash, name) {
                        return self.end_stopped(io, name);
                    }
                    // The record says that the bird was stopped after too many crashes
                    // (`grounded`). But an instance is running here, so the crashes happened on the
                    // other side of a partition. Clear `grounded`, so that this instance keeps
                    // running.
                    self.rewrite(io, name, None);
                }
                if !matches!(phase, Phase::Departing(_)) {
                    self.consider_living(io, name, hash, birth, sound);
                }
            }
        }
    }

    fn consider_absent(&mut self, io: &mut Io, name: &BirdName, hash: u64) {
        if !self.owns(io, name, hash) {
            self.unplaced.remove(name);
            return self.move_on(io, name, hash);
        }
        if self.quorum.is_stopped() {
            if self.instances.snaps.contains_key(name) {
                // The bird is suspended, and its inbox may still hold calls. Add the name to
                // `callers`, so that these calls get an answer.
                self.callers.insert(name.clone(), None);
            }
            return;
        }
        if !self.is_settled(name, hash) {
            self.on_hold.insert(name.clone());
            return;
        }
        if !self.offers_complete(name) {
            return;
        }
        let winner = self.registry.winner_at(hash, name);
        if winner.as_ref().is_some_and(|winner| self.may_run_elsewhere(io, winner)) {
            self.on_hold.insert(name.clone());
            return;
        }
        if winner.as_ref().is_some_and(|winner| self.awaits_durable_record(io, winner)) {
            return;
        }
        let grounding = winner.as_ref().and_then(|winner| winner.grounded.as_ref());
        if grounding.is_some_and(|grounding| grounding.reason.starts_with(UNDECODABLE)) {
            // A nest running version 0.1.0 couldn't decode the arguments, but this nest may be able
            // to. Clear `grounded`, so that the bird hatches at the next check of its name.
            self.rewrite(io, name, None);
            self.dirty.insert(name.clone());
            return;
        }
        if let Some(snap) = self.instances.snaps.get(name) {
            let mut offers = self.instances.offers.get(name).into_iter().flatten();
            if snap.sent_to.is_some() && !offers.any(|(_, offer)| offer.fence >= snap.fence) {
                // This nest has offered the bird to another nest, which may already run it. Wait
                // for the answer.
                return;
            }
        }
        if let Some(snap) = self.instances.snaps.remove(name) {
            self.moves.release_window(name);
            // The bird's inbox may still hold calls. Add the name to `callers`, so that these calls
            // get an answer even if the bird doesn't hatch again.
            self.callers.insert(name.clone(), None);
            self.instances.offers.get_or_insert_with(name, NestMap::new).insert(io.id(), snap);
        }
        let (snap, givers) = self.take_offers(io, name, winner.as_ref().map(|winner| winner.birth));
        if let Some(record) = &winner
            && record.grounded.is_none()
            && !Self::can_run(io, record.needs())
        {
            return self.keep_unplaced(io, record, snap);
        }
        self.unplaced.remove(name);
        let winner = match winner {
            Some(winner) if winner.grounded.is_none() => winner,
            Some(winner) if winner.is_stopping() => {
                if snap.is_some_and(|snap| !snap.unhatched) {
                    self.requests.finish_starts(
                        io,
                        &self.registry,
                        &mut self.replication,
                        name,
                        winner.birth,
                    );
                }
                return self.finish_stop(io, &winner);
            }
            _ => return,
        };
        let birth = winner.birth;
        let starts = match &snap {
            // If the first hatch of a bird fails, the start request fails. If a later hatch fails,
            // it is retried.
            Some(snap) => snap.unhatched,
            None => {
                self.requests.is_being_started(io.peers(), name, birth)
                    || self.requests.is_first_hatch(io.view(), name, birth)
                    || self.demand.is_demanded(io, &self.reminders, &winner)
            }
        };
        let why = if starts {
            Why::Start
        } else if snap.is_some() {
            Why::Move
        } else if self.requests.is_being_revived(io.peers(), name) {
            Why::Revive
        } else {
            let Some(why) = self.wake_or_sleep(io, &winner) else { return };
            why
        };
        let snap = snap.unwrap_or_else(|| Snap::new(birth, Fence(0), Carried::default()));
        let snap = self.copies.with_copy(&winner, why, snap);
        let why = if snap.carried.copy { Why::NestLost } else { why };
        self.hatch(io, winner, why, snap);
        self.standby.note_givers(io, &self.instances, name, givers);
    }

    /// Whether hatching must wait because another nest may run the bird without having reported it.
    /// This is possible while this nest lacks a quorum, after a nest has disappeared, and while new
    /// nests are about to enter the ring.
    fn may_run_elsewhere(&self, io: &Io, winner: &Record) -> bool {
        let (name, birth) = (&winner.name, winner.birth);
        let mut offers = self.instances.offers.get(name).into_iter().flatten();
        if offers.any(|(_, offer)| offer.birth == birth) {
            return false;
        }
        if self.quorum.lacks_quorum()
            || self.missing.may_have_greater_fence(&io.me, &self.registry, name, winner.species)
        {
            // Wait even if the bird's state is still here. Another nest may have accepted a
            // hand-over and hatched the bird, and its reply may have been lost.
            return true;
        }
        let kept = || self.instances.snaps.get(name).is_some_and(|snap| snap.birth == birth);
        io.joins_wait()
            && !(kept()
                || self.demand.is_demanded(io, &self.reminders, winner)
                || self.demand.is_asleep(name)
                || self.requests.is_being_started(io.peers(), name, birth)
                || self.requests.is_being_revived(io.peers(), name))
    }

    fn hatch(&mut self, io: &mut Io, record: Record, why: Why, snap: Snap) {
        let name = record.name.clone();
        let fence = if planted(Bug::LowFences) {
            Fence(io.stamp().0)
        } else {
            self.fences.next_fence(io, &name, snap.fence)
        };
        self.callers.remove(&name);
        self.demand.note_awake(&name);
        io.counters.hatches += 1;
        if snap.carried.standby {
            self.standby.begin_keeping(Life { name: name.clone(), birth: record.birth, fence });
        }
        let (lineage, snapshot, merges) =
            self.merges.inherit(io.peers(), &record, fence, snap.carried);
        io.emit(Effect::Hatch {
            name: name.clone(),
            birth: record.birth,
            fence,
            species: record.species,
            args: without_labels(&record.args),
            why,
            crashes: snap.crashes,
            snapshot,
            merges,
            origin: io.me.hosting.rules(record.species).durable.then(|| Box::new(origin(&record))),
        });
        if self.audience {
            io.report(Event::Hatching { bird: name.clone(), why });
        }
        let Record { birth, species, token, args, .. } = record;
        let phase = Phase::Hatching;
        let (born, first, ends_here) = (false, why == Why::Start, false);
        let bird =
            Bird { birth, species, token, args, fence, lineage, phase, born, first, ends_here };
        self.instances.birds.insert(name, Box::new(bird));
    }

    /// Ends the local instance of a bird whose registry record is marked as stopping.
    fn end_stopped(&mut self, io: &mut Io, name: &BirdName) {
        if let Some(bird) = self.instances.bird_mut(name).filter(|bird| bird.is_alive()) {
            bird.ends_here = true;
            self.instances.end(io, name, EndWhy::Stopped);
        }
    }

    /// Removes and returns the local instance of this name. Returns `None` if `fence` is the token
    /// of an earlier instance.
    pub(super) fn take_bird(&mut self, io: &Io, name: &BirdName, fence: Fence) -> Option<Bird> {
        self.instances.bird(name).filter(|bird| fence >= bird.first_fence())?;
        let bird = self.instances.birds.remove(name)?;
        self.fences.note_fence(io, name, bird.fence);
        Some(*bird)
    }

    pub(crate) fn on_hatched(&mut self, io: &mut Io, name: BirdName, fence: Fence) {
        let hash = name.hash64();
        if let Some(bird) = self.instances.birds.get_mut(&name)
            && fence >= bird.first_fence()
        {
            // Set `born` even if the bird has already begun to move. Otherwise the move would carry
            // the snapshot that the instance hatched from, instead of its current state.
            bird.born = true;
            bird.lineage.forget_unborn();
            if bird.phase == Phase::Hatching {
                bird.phase = Phase::Running;
                self.standby.ensure_copy(io, &self.instances, &name);
            }
        }
        self.dirty.insert_at(hash, name);
    }

    pub(crate) fn on_hatch_failed(
        &mut self,
        io: &mut Io,
        name: BirdName,
        fence: Fence,
        reason: String,
    ) {
        let Some(bird) = self.take_bird(io, &name, fence) else { return };
        self.drop_unhatched(io, &name, bird.birth, &reason);
        self.forget_failed(io, bird.life(&name));
    }

    /// Removes the record of a bird whose name belongs to a sleeping bird in the store. To the start
    /// requests, the name was taken all along.
    pub(crate) fn on_displaced(
        &mut self,
        io: &mut Io,
        name: BirdName,
        fence: Fence,
        species: SpeciesId,
    ) {
        let Some(bird) = self.take_bird(io, &name, fence) else { return };
        let change = self.registry.remove_birth(&name, bird.birth, Cause::Idle);
        let op = change.is_some().then(|| self.registry.last_dot());
        self.requests.refuse_starts(
            io,
            &self.registry,
            &mut self.replication,
            (&name, bird.birth),
            op,
            species,
        );
        self.on_own_change(io, change);
        self.forget_failed(io, bird.life(&name));
    }

    /// Cleans up after an ended instance, and reports the end to the owner of the name. If the
    /// instance lost a name conflict, `left` holds its snapshots for the winner to merge.
    pub(super) fn forget_instance(
        &mut self,
        io: &mut Io,
        life: Life,
        left: Vec<Snapshot>,
        has_hatched: bool,
    ) {
        // If the bird was moving, free its slot in the limit on concurrent moves.
        self.moves.release_window(&life.name);
        self.standby.stop_keeping(io, &self.instances, &life.name);
        self.dirty.insert(life.name.clone());
        self.report_ended(io, life, left, has_hatched);
    }

    /// Cleans up after an instance that failed. It may have used its fencing token before that.
    fn forget_failed(&mut self, io: &mut Io, life: Life) {
        if self.fences.may_have_rival(io.peers(), &self.registry, &self.replication, &life.name) {
            self.fences.note_lost_fence(io.now(), &io.config, life.clone());
        }
        self.forget_instance(io, life, Vec::new(), false);
    }

    /// Frees the name of a bird that was started but never hatched, and fails the start requests
    /// that wait for it.
    fn drop_unhatched(&mut self, io: &mut Io, name: &BirdName, birth: Dot, reason: &str) {
        let mut op = None;
        if self.is_winner(name, birth) {
            // Remove only this bird's record. If the name has a conflicting record, that record now
            // wins.
            let change = self.registry.remove_birth(name, birth, Cause::HatchFailed);
            self.on_own_change(io, change);
            op = Some(self.registry.last_dot());
        }
        self.requests.fail_start(
            io,
            &self.registry,
            &mut self.replication,
            (name, birth),
            op,
            reason,
        );
    }

    /// Removes an instance that has ended. If the instance ended without being told to, also
    /// removes the bird's registry record.
    pub(crate) fn on_ended(
        &mut self,
        io: &mut Io,
        name: BirdName,
        fence: Fence,
        state: Option<Bytes>,
    ) {
        let Some(mut bird) = self.take_bird(io, &name, fence) else { return };
        let has_hatched = !bird.is_unhatched();
        if has_hatched {
            // A start request may still wait for this bird to hatch. Answer it: the bird hatched,
            // although it has already ended.
            self.requests.finish_starts(
                io,
                &self.registry,
                &mut self.replication,
                &name,
                bird.birth,
            );
        }
        if bird.phase != Phase::Ending && self.registry.is_alive(&name, bird.birth) {
            if self.is_winner(&name, bird.birth) {
                let change = self.registry.end(&name, bird.fence);
                self.on_own_change(io, change);
            } else {
                // This bird lost a name conflict. To remove its record, rewrite the winner's
                // record: a rewrite replaces all records of the name.
                let grounding = self.registry.winner(&name).and_then(|winner| winner.grounded);
                self.rewrite(io, &name, grounding);
            }
        }
        let left = self.left_by(io, &name, &mut bird, state);
        self.fences.note_lost(
            io,
            &self.registry,
            &self.replication,
            bird.life(&name),
            left.clone(),
        );
        self.forget_instance(io, bird.life(&name), left, has_hatched);
    }

    pub(crate) fn on_grounded(
        &mut self,
        io: &mut Io,
        name: BirdName,
        fence: Fence,
        reason: String,
        crashes: u32,
    ) {
        let Some(bird) = self.take_bird(io, &name, fence) else { return };
        if self.requests.is_start_open(&name, bird.birth) {
            // The bird moved here before its first hatch, and its start request is still pending.
            // Fail the request and free the name, instead of marking the bird as crashed.
            self.drop_unhatched(io, &name, bird.birth, &reason);
        } else if self.is_winner(&name, bird.birth)
            && !self.registry.is_stopping(name.hash64(), &name)
        {
            self.rewrite(io, &name, Some(Grounding { reason, crashes }));
        }
        self.forget_failed(io, bird.life(&name));
    }

    /// If an ended instance lost a name conflict, returns its snapshots for the winner to merge.
    ///
    /// If this nest owns the name, the snapshots also go to the current or next local instance.
    /// That isn't always enough, because the winner may run on a nest that this nest hasn't met
    /// yet. So the caller must still forward the snapshots if the name gets a new owner.
    fn left_by(
        &mut self,
        io: &mut Io,
        name: &BirdName,
        bird: &mut Bird,
        state: Option<Bytes>,
    ) -> Vec<Snapshot> {
        let winner = self.registry.winner_birth(name);
        if bird.ends_here || winner.is_none_or(|(winner, _)| winner == bird.birth) {
            return Vec::new();
        }
        let left: Vec<Snapshot> =
            self.merges.carried_by(io, &self.standby, name, bird, state).into_all().collect();
        if self.owns_name(io, name) {
            left.iter().for_each(|state| {
                self.merges.merge(io, &mut self.instances, &mut self.standby, name, state.clone())
            });
        }
        left
    }
}
