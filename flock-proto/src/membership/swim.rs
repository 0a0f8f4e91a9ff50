//! The failure detector: the SWIM protocol. Drives foca, keeps its timers and collects its effects.
//!
//! Source: Das et al., "SWIM: Scalable Weakly-consistent Infection-style Process Group Membership
//! Protocol", 2002; <https://docs.rs/foca>.
//!
//! Each nest pings another every 500 ms. Without an answer in 200 ms, it asks others to ping that
//! nest. One that answers nobody is suspected for 4.7 s, and then declared dead, unless its other
//! frames still arrive.
//!
//! Peers are pinged in random order, so the first ping can be late. The chance that it takes
//! another 500 ms falls by a factor of e each time. In up to 60 nests, about one detection in a
//! million takes more than 15 s.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::num::{NonZeroU8, NonZeroU32, NonZeroUsize};
use std::time::Duration;

use bytes::Bytes;
use foca::{
    AccumulatingRuntime, Identity, Member, Message, NoCustomBroadcast, PeriodicParams, State,
};
use rand::SeedableRng;
use rand::rngs::Xoshiro256PlusPlus;

use crate::bugs::{Bug, planted};
use crate::collections::nest_map::NestMap;
use crate::membership::packet::{Codec, SwimId, read};
use crate::{NestId, NestName, SwimConfig, Time};

/// Maximum bytes of a packet. Large enough to send all members of a large flock to a joining nest.
/// Packets travel over TCP, so they needn't fit into a datagram.
const MAX_PACKET: usize = 60 * 1024;

/// For how long the verdict on a suspect is postponed at most, while its other frames keep arriving.
const LONGEST_REPRIEVE: Duration = Duration::from_secs(60);

type Foca = foca::Foca<SwimId, Codec, Xoshiro256PlusPlus, NoCustomBroadcast>;
type Run = AccumulatingRuntime<SwimId>;

/// What SWIM did since [`Swim::take_out`] was last called.
#[derive(Debug, Default)]
pub(crate) struct SwimOut {
    /// The packets to send, with their receivers.
    pub(crate) packets: Vec<(NestId, Bytes)>,
    /// Whether the set of live nests changed.
    pub(crate) changed: bool,
    /// Whether this nest learnt that other nests declared it dead.
    pub(crate) held_dead: bool,
    /// How many peers this nest began to suspect.
    pub(crate) suspicions: u64,
    /// How many suspected peers turned out to be alive.
    pub(crate) false_suspicions: u64,
}

pub(crate) struct Swim {
    foca: Foca,
    config: SwimConfig,
    /// foca's timers by due time. Timers with equal times run in the order in which foca requested
    /// them.
    timers: BTreeMap<Time, Vec<foca::Timer<SwimId>>>,
    alive: BTreeSet<NestId>,
    /// For each peer, the last time that `introduce` sent it an announcement. Used for rate
    /// limiting.
    introduced: NestMap<Time>,
    /// The peers that this nest suspects because they missed one of its pings. A peer is removed
    /// from the set when its suspicion timer fires.
    suspected: BTreeSet<NestId>,
    /// Since when the verdict on each suspect has been postponed.
    reprieves: NestMap<Time>,
    out: SwimOut,
}

impl Swim {
    pub(crate) fn new(id: NestId, name: NestName, config: SwimConfig, seed: u64) -> Self {
        let rng = Xoshiro256PlusPlus::seed_from_u64(seed);
        Self {
            foca: Foca::new(SwimId { id, name, bump: 0 }, for_foca(&config, 8), rng, Codec),
            config,
            timers: BTreeMap::new(),
            alive: BTreeSet::new(),
            introduced: NestMap::new(),
            suspected: BTreeSet::new(),
            reprieves: NestMap::new(),
            out: SwimOut::default(),
        }
    }

    /// The nests that are alive or only suspected to be dead, excluding this nest.
    pub(crate) const fn alive(&self) -> &BTreeSet<NestId> {
        &self.alive
    }

    /// Returns the packets to send and the changes to react to. Call this after each call to a
    /// method that changes SWIM's state.
    pub(crate) fn take_out(&mut self) -> SwimOut {
        std::mem::take(&mut self.out)
    }

    pub(crate) fn deadline(&self) -> Time {
        self.timers.keys().next().copied().unwrap_or(Time::NEVER)
    }

    /// Lets no timer fire before `until`. The timers keep their order.
    pub(crate) fn postpone(&mut self, until: Time) {
        let later = self.timers.split_off(&until);
        let earlier = std::mem::replace(&mut self.timers, later);
        if !earlier.is_empty() {
            self.timers.entry(until).or_default().splice(0..0, earlier.into_values().flatten());
        }
    }

    /// Runs foca's timers that are due. `heard` are the peers whose frames have just arrived.
    pub(crate) fn on_time(&mut self, now: Time, heard: &[NestId]) {
        while let Some(due) = self.timers.first_entry().filter(|due| *due.key() <= now) {
            for timer in due.remove() {
                if self.grants_reprieve(now, &timer, heard) {
                    self.timers.entry(now + self.config.ping_every).or_default().push(timer);
                    continue;
                }
                let suspect = suspect_of(&timer).filter(|id| self.suspected.remove(id));
                // Errors can be ignored. They only mean that the timer fired late or that the
                // member is gone, and foca handles both cases itself.
                self.with(now, |foca, run| drop(foca.handle_timer(timer, run)));
                self.out.false_suspicions +=
                    u64::from(suspect.is_some_and(|id| self.alive.contains(&id)));
            }
        }
    }

    /// Whether this timer would declare a peer dead that still sends frames. Such a peer is only overloaded, and its
    /// refutation may wait behind megabytes of other frames.
    fn grants_reprieve(
        &mut self,
        now: Time,
        timer: &foca::Timer<SwimId>,
        heard: &[NestId],
    ) -> bool {
        let foca::Timer::ChangeSuspectToDown { member_id, incarnation, .. } = timer else {
            return false;
        };
        let id = member_id.id;
        let since = self.reprieves.remove(&id).unwrap_or(now);
        let is_granted = now < since + LONGEST_REPRIEVE
            && heard.contains(&id)
            && self.suspects().contains(&(id, *incarnation));
        if is_granted {
            self.reprieves.insert(id, since);
        }
        is_granted
    }

    /// Passes a received packet to foca. Returns `false` if foca rejects it.
    pub(crate) fn on_packet(&mut self, now: Time, packet: &[u8]) -> bool {
        if planted(Bug::UnansweredSuspicion) && self.is_suspected_by(packet) {
            return true;
        }
        self.introduce(now, packet);
        let mut accepted = false;
        self.with(now, |foca, run| accepted = foca.handle_data(packet, run).is_ok());
        accepted
    }

    /// Whether a packet lists this nest as suspected to be dead.
    fn is_suspected_by(&self, packet: &[u8]) -> bool {
        let suspects = |member: Member<_>| {
            member.id() == self.foca.identity() && member.state() == State::Suspect
        };
        read(packet).is_some_and(|(_, mut members)| members.any(suspects))
    }

    /// Announces this nest's current SWIM identity to the sender of `packet`, if the sender still
    /// uses an old identity for this nest.
    ///
    /// foca drops packets that are addressed to an old identity. If two nests both renewed their
    /// identities, they would drop each other's packets until one declared the other dead. An
    /// announcement breaks this deadlock, because foca accepts announcements addressed to any
    /// identity.
    fn introduce(&mut self, now: Time, packet: &[u8]) {
        let (me, Some((header, _))) = (self.foca.identity(), read(packet)) else { return };
        let (from, to) = (header.src, header.dst);
        if to.id != me.id || to.bump == me.bump || from.addr() == me.addr() {
            return;
        }
        let last = self.introduced.get(&from.id);
        if last.is_none_or(|last| now >= *last + self.config.introduce_every) {
            self.introduced.insert(from.id, now);
            self.with(now, |foca, run| drop(foca.announce(from, run)));
        }
    }

    pub(crate) fn announce(&mut self, now: Time, id: NestId, name: NestName) {
        self.with(now, |foca, run| drop(foca.announce(SwimId { id, name, bump: 0 }, run)));
    }

    /// Declares a nest dead and informs the other nests.
    pub(crate) fn declare_down(&mut self, now: Time, id: NestId) {
        let known = self.foca.iter_members().find(|m| m.id().id == id);
        let Some(down) = known.map(|m| Member::new(m.id().clone(), m.incarnation(), State::Down))
        else {
            return;
        };
        self.with(now, |foca, run| {
            drop(foca.apply_many([down].into_iter(), true, &mut *run));
            // Gossip the death at once instead of with the next probe, so that calls to the dead
            // nest fail sooner everywhere.
            drop(foca.gossip(run));
        });
    }

    /// The suspected members, with their SWIM incarnations. A member refutes the suspicion by
    /// announcing a greater SWIM incarnation.
    pub(crate) fn suspects(&self) -> Vec<(NestId, u16)> {
        let suspects = self.foca.iter_members().filter(|m| m.state() == State::Suspect);
        suspects.map(|m| (m.id().id, m.incarnation())).collect()
    }

    /// Refutes the suspicion that this nest is dead.
    pub(crate) fn refute(&mut self, now: Time, incarnation: u16) {
        let suspicion = Member::new(self.foca.identity().clone(), incarnation, State::Suspect);
        self.with(now, |foca, run| drop(foca.apply_many([suspicion].into_iter(), true, run)));
    }

    /// Announces to a few members that this nest is leaving. foca can't be used afterwards.
    pub(crate) fn leave(&mut self, now: Time) {
        self.with(now, |foca, run| drop(foca.leave_cluster(run)));
        self.timers.clear();
    }

    /// Calls foca, and carries out or collects the effects.
    fn with(&mut self, now: Time, act: impl FnOnce(&mut Foca, &mut Run)) {
        let (mut run, bump) = (Run::new(), self.foca.identity().bump);
        act(&mut self.foca, &mut run);
        if self.foca.identity().bump > bump {
            self.out.held_dead = true;
            // Under a new identity, foca pings nobody until the next update arrives. If none does,
            // this nest would never notice a partition. An empty update restarts the pings.
            drop(self.foca.apply_many(std::iter::empty(), false, &mut run));
        }
        while let Some((after, timer)) = run.to_schedule() {
            self.out.suspicions +=
                u64::from(suspect_of(&timer).is_some_and(|id| self.suspected.insert(id)));
            self.timers.entry(now + after).or_default().push(timer);
        }
        while let Some((to, packet)) = run.to_send() {
            // foca 2.0 sends `TurnUndead` ("you are dead") to a suspect when the suspicion times
            // out, even if the suspect has refuted it. Drop this message if the suspect is still a
            // member. Otherwise the suspect would needlessly renew its identity, and other nests
            // would ignore it until they learned the new one.
            let is_verdict =
                || read(&packet).is_some_and(|parsed| parsed.0.message == Message::TurnUndead);
            if !self.foca.iter_members().any(|m| *m.id() == to) || !is_verdict() {
                self.out.packets.push((to.id, packet));
            }
        }
        // Any notification means that the members may have changed, so read all of them again.
        if run.to_notify().is_some() {
            let alive: BTreeSet<NestId> = self.foca.iter_members().map(|m| m.id().id).collect();
            if alive != self.alive {
                let size = u32::try_from(alive.len() + 1).unwrap_or(u32::MAX);
                drop(self.foca.set_config(for_foca(&self.config, size)));
                self.introduced.retain(|id, _| alive.contains(id));
                self.alive = alive;
                self.out.changed = true;
            }
        }
    }
}

impl fmt::Debug for Swim {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let members: Vec<_> = self.foca.iter_membership_state().collect();
        f.debug_struct("Swim").field("members", &members).finish_non_exhaustive()
    }
}

const fn suspect_of(timer: &foca::Timer<SwimId>) -> Option<NestId> {
    match timer {
        foca::Timer::ChangeSuspectToDown { member_id, .. } => Some(member_id.id),
        _ => None,
    }
}

fn for_foca(ours: &SwimConfig, size: u32) -> foca::Config {
    let size = NonZeroU32::new(size.max(8)).unwrap_or(NonZeroU32::MIN);
    let mut config = foca::Config::new_lan(size);
    config.probe_period = ours.ping_every;
    config.probe_rtt = ours.ping_for;
    // In a larger flock, a suspicion lasts longer, because updates take more rounds to reach all
    // nests.
    let tenfolds = f64::from(size.get()).log10();
    config.suspect_to_down_after = ours.suspect_for.max(ours.suspect_for_tenfold.mul_f64(tenfolds));
    config.max_transmissions = NonZeroU8::new(ours.transmissions).unwrap_or(NonZeroU8::MIN);
    config.max_packet_size = NonZeroUsize::new(MAX_PACKET).unwrap_or(NonZeroUsize::MIN);
    config.notify_down_members = true;
    let frequency: Duration = ours.announce_every.max(ours.announce_for_each * size.get());
    config.periodic_announce = Some(PeriodicParams { frequency, num_members: NonZeroUsize::MIN });
    // foca needn't announce this nest to dead members: nests dial dead nests themselves, and
    // announce themselves when a link opens.
    config.periodic_announce_to_down_members = None;
    config
}
