//! What a component needs from outside the nest: time, randomness, links, and the driver.
//!
//! - `timers.rs`: the list of timers.
//! - `peers.rs`, `hosts.rs`: what this nest knows about the nests of its flock.
//! - `proofs.rs`: which of them may have another store.
//! - `frames.rs`: sending, receiving and relaying frames.
//! - `transfers.rs`: sending large states in parts.
//! - `links.rs`, `dials.rs`: the open links, and the addresses that are being dialled.
//! - `dial_backs.rs`: which peers this nest can dial for its calls.
//! - `clocks.rs`, `flock_time.rs`: the time for timestamps and fencing tokens.
//! - `counters.rs`: what the nest counts.

mod clocks;
pub(super) mod counters;
pub(super) mod dial_backs;
pub(super) mod dials;
mod flock_time;
mod frames;
mod hosts;
pub(super) mod links;
pub(super) mod peers;
mod proofs;
#[cfg(test)]
pub(super) mod testing;
pub(super) mod timers;
mod transfers;

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::membership::Swim;
use crate::nest::io::clocks::Clocks;
use crate::nest::io::counters::Counters;
use crate::nest::io::peers::{Peers, own_profile};
use crate::nest::io::timers::{Timer, Timers};
use crate::nest::io::transfers::Transfers;
use crate::wire::{Frame, SystemClock};
use crate::{Answer, Config, Effect, Event, Hlc, Me, NestId, NestState, ReqId, Rng, Time, View};

/// The time, timers, peers and effects that all components share. It holds no state of any
/// component, and calls none.
#[derive(Debug)]
pub(crate) struct Io {
    pub(crate) me: Me,
    pub(crate) config: Config,
    pub(crate) rng: Rng,
    pub(crate) timers: Timers,
    pub(crate) counters: Counters,
    /// How many more names the passes over whole tables may visit in this step. A step is one call
    /// of `Nest::handle`, and begins with [`Config::names_per_step`].
    pub(crate) budget: usize,
    /// A further part of this step's budget, which only a seal can claim.
    pub(crate) seal_reserve: usize,
    /// The peers that have got a large delta in this step.
    pub(crate) served: Vec<NestId>,
    /// When this nest was asked to leave.
    pub(crate) leave_began: Option<Time>,
    /// The arguments of `Nest::set_test_calendar`.
    #[cfg(feature = "testing")]
    pub(super) test_calendar: (i64, Option<Time>),
    now: Time,
    clocks: Clocks,
    peers: Peers,
    transfers: Transfers,
    effects: Vec<Effect>,
}

impl Io {
    /// Draws the nest's ID.
    pub(super) fn new(me: Me, config: Config, seed: u64, now: Time) -> Self {
        let mut rng = Rng::new(seed);
        let id = NestId::draw(&mut rng, now);
        let swim = Swim::new(id, me.name.clone(), config.swim, rng.next_u64());
        Self {
            peers: Peers::new(id, swim, own_profile(&me).into(), config.has_store),
            clocks: Clocks::new(config.max_clock_skew),
            timers: Timers::new(now, &config),
            counters: Counters::default(),
            budget: config.names_per_step,
            seal_reserve: 0,
            served: Vec::new(),
            leave_began: None,
            #[cfg(feature = "testing")]
            test_calendar: (0, None),
            transfers: Transfers::default(),
            effects: Vec::new(),
            me,
            config,
            rng,
            now,
        }
    }

    /// The time of the input that is being handled. It never goes back.
    pub(super) const fn now(&self) -> Time {
        self.now
    }

    pub(super) fn advance_to(&mut self, now: Time) {
        self.now = self.now.max(now);
    }

    pub(super) fn begin_step(&mut self) {
        self.budget = self.config.names_per_step.max(1);
        self.seal_reserve = self.budget.div_ceil(4);
        self.served.clear();
    }

    pub(super) const fn id(&self) -> NestId {
        self.peers.id
    }

    pub(super) const fn state(&self) -> NestState {
        self.peers.state
    }

    pub(super) const fn view(&self) -> &Arc<View> {
        &self.peers.view
    }

    pub(super) const fn peers(&self) -> &Peers {
        &self.peers
    }

    /// Only for `connections`, `membership` and the procedures of `Nest`. The layout test checks
    /// that.
    pub(super) const fn peers_mut(&mut self) -> &mut Peers {
        &mut self.peers
    }

    /// Tells the driver to do something.
    pub(super) fn emit(&mut self, effect: Effect) {
        self.effects.push(effect);
    }

    /// Answers a request of a local user.
    pub(super) fn answer(&mut self, req: ReqId, answer: Answer) {
        self.emit(Effect::Answer { req, answer });
    }

    pub(super) fn report(&mut self, event: Event) {
        self.counters.conflicts += u64::from(matches!(event, Event::Conflict { .. }));
        self.counters.merges += u64::from(matches!(event, Event::Merged(_)));
        self.emit(Effect::Tell(event));
    }

    /// The effects that the driver hasn't taken yet.
    pub(super) const fn effects(&mut self) -> &mut Vec<Effect> {
        &mut self.effects
    }

    /// Wall-clock time, for timestamps.
    pub(super) const fn wall_time(&self) -> Time {
        self.clocks.wall_time(self.now)
    }

    /// The time by which reminders are due.
    pub(super) fn calendar_time(&self) -> Time {
        let time = self.clocks.calendar_time(self.now);
        #[cfg(feature = "testing")]
        let time = self.test_calendar.1.unwrap_or(time.shifted(self.test_calendar.0));
        time
    }

    /// Issues a timestamp that is greater than all that this nest has issued or received.
    pub(super) fn stamp(&mut self) -> Hlc {
        self.clocks.stamp(self.now)
    }

    /// A timestamp for a fencing token.
    pub(super) fn fence_stamp(&mut self) -> Hlc {
        self.clocks.fence_stamp(self.now, &self.peers.view)
    }

    pub(super) const fn last_stamp(&self) -> Hlc {
        self.clocks.last()
    }

    /// Makes later timestamps greater than this one, unless it is too far in the future.
    pub(super) fn observe(&mut self, stamp: Hlc) {
        self.clocks.observe(self.now, stamp);
    }

    pub(super) fn on_system_clock(&mut self, ahead: i64) {
        self.clocks.on_system_clock(self.now, &self.peers, ahead, &mut self.effects);
    }

    pub(super) fn on_peers_system_clock(&mut self, from: NestId, clock: SystemClock) {
        self.clocks.on_peers_system_clock(self.now, from, clock);
    }

    pub(super) fn forget_clock_of(&mut self, nest: NestId) {
        self.clocks.forget(nest);
    }

    /// Runs once a second, and acts only after a large jump of the system clock.
    pub(super) fn compare_clocks(&mut self) {
        if let Some(clock) = self.clocks.hidden_system_clock(self.now) {
            // Members without a direct link get this nest's timestamps through a relay.
            let peers: BTreeSet<NestId> = self.peers.linked().chain(self.view().others()).collect();
            self.send_to_all(peers, &Frame::SystemClock(clock));
        }
        self.clocks.evaluate_jump(self.now, &self.me.name, &mut self.effects);
    }

    /// Chooses up to `count` of these nests at random.
    pub(super) fn some_of(&mut self, mut nests: Vec<NestId>, count: usize) -> Vec<NestId> {
        while nests.len() > count {
            nests.swap_remove(self.rng.below(nests.len() as u64) as usize);
        }
        nests
    }

    /// Whether nests may be about to enter the hash ring: they are up but haven't been added yet,
    /// or they have just been linked and aren't in the view.
    pub(super) fn joins_wait(&self) -> bool {
        self.timers.get(Timer::RingChange).min(self.timers.get(Timer::Introduction)) != Time::NEVER
    }

    /// Begins to wait for the newly linked nest `id`, unless it is a member. It may belong to
    /// another flock, and its records can arrive before the gossip that makes it a member.
    pub(super) fn await_introduction(&mut self, id: NestId) {
        if self.view().member(id).is_none() {
            self.timers.advance(Timer::Introduction, self.now() + self.config.redial_every);
        }
    }

    /// Ends the wait for newly linked nests if all of them are members, or the time is up.
    #[inline]
    pub(super) fn check_introductions(&mut self) {
        let until = self.timers.get(Timer::Introduction);
        let all_known = || self.peers().linked().all(|id| self.view().member(id).is_some());
        if until != Time::NEVER && (until <= self.now() || all_known()) {
            self.timers.stop(Timer::Introduction);
        }
    }
}
