//! Finds out whether the process behind a broken link is dead. That is faster than waiting for the
//! failure detector: the host of a dead process refuses connections.

use std::collections::BTreeSet;

use crate::collections::nest_map::NestMap;
use crate::nest::io::Io;
use crate::nest::io::timers::Timer;
use crate::wire::{Frame, Probe, Probed};
use crate::{Config, NestId, Time};

/// What is known about a nest whose link broke, and whose process may be dead.
#[derive(Debug)]
struct BrokenLink {
    since: Time,
    /// When to dial the nest again.
    next: Time,
    /// How many times a connection to the nest's address was refused.
    refusals: u32,
    /// Members that were asked to dial the suspect too. A member is removed when it reports
    /// "connection refused".
    witnesses: BTreeSet<NestId>,
}

#[derive(Debug, Default)]
pub(crate) struct Probes {
    /// Nests whose links broke and whose processes may be dead, with the results of dialling them.
    broken: NestMap<BrokenLink>,
    /// The nests that this nest is dialling on behalf of peers, to check whether they are dead.
    /// Each maps to the peers that are waiting for the result.
    probing: NestMap<BTreeSet<NestId>>,
}

impl Probes {
    /// Starts to dial a live nest whose link has broken.
    pub(crate) fn begin(&mut self, io: &mut Io, id: NestId, address: &str) {
        let (since, next) = (io.now(), io.now() + io.config.probe_every);
        let broken_link = BrokenLink { since, next, refusals: 0, witnesses: BTreeSet::new() };
        self.broken.insert(id, broken_link);
        io.timers.advance(Timer::Probe, next);
        io.dial(address);
    }

    /// Stops dialling a nest, because it has answered or is dead.
    pub(crate) fn end(&mut self, id: NestId) {
        self.broken.remove(&id);
    }

    /// How many broken links are being probed.
    pub(crate) fn count(&self) -> usize {
        self.broken.len()
    }

    /// Redials the nests whose links broke recently, to find out whether their processes are dead.
    pub(crate) fn redial_dead(&mut self, io: &mut Io) {
        let (now, alive) = (io.now(), io.peers().alive());
        let Config { probe_for, probe_every, .. } = io.config;
        let broken = &mut self.broken;
        broken.retain(|id, broken_link| now < broken_link.since + probe_for && alive.contains(id));
        let mut due = Vec::new();
        for (id, broken_link) in
            broken.iter_mut().filter(|(_, broken_link)| broken_link.next <= now)
        {
            broken_link.next = now + probe_every;
            due.extend(io.peers().roster.card(*id).map(|card| card.address.clone()));
        }
        io.timers.set(
            Timer::Probe,
            broken.values().map(|broken_link| broken_link.next).min().unwrap_or(Time::NEVER),
        );
        for address in due {
            io.dial(&address);
        }
    }

    /// Handles a refused connection to nest `id`. The nest may be unreachable only from here, so a
    /// few other members (witnesses) are asked to dial it too. The nest is declared dead if all
    /// witnesses get "connection refused" too. If no witness is available, several refusals in a
    /// row are enough. Returns whether the nest is dead.
    pub(crate) fn on_refusal(&mut self, io: &mut Io, id: NestId) -> bool {
        let is_witness = |other: &NestId| *other != id && io.peers().alive().contains(other);
        let witnesses: Vec<NestId> = io.peers().linked().filter(is_witness).collect();
        let witnesses = io.some_of(witnesses, io.config.witnesses);
        let Some(broken_link) = self.broken.get_mut(&id) else { return false };
        broken_link.refusals += 1;
        if witnesses.is_empty() {
            return broken_link.refusals >= io.config.lone_refusals;
        }
        broken_link.witnesses = witnesses.iter().copied().collect();
        io.send_to_all(witnesses, &Frame::Probe(Probe { target: id }));
        false
    }

    pub(crate) fn on_probe(&mut self, io: &mut Io, from: NestId, target: NestId) {
        // Without the target's metadata, its address is unknown.
        let Some(card) = io.peers().roster.card(target) else { return };
        let is_linked = io.peers().is_linked(target);
        let broken = self.broken.get(&target);
        let is_dead = !io.peers().alive().contains(&target);
        if is_linked || is_dead || broken.is_some_and(|broken_link| broken_link.refusals > 0) {
            return io.send(from, &Frame::Probed(Probed { target, refused: !is_linked }));
        }
        let address = card.address.clone();
        self.probing.entry(target).or_default().insert(from);
        io.peers_mut().dialing.remove(&*address);
        io.dial(&address);
    }

    /// Counts the report of a witness. Returns whether `target` is dead, which it is once all
    /// witnesses have reported "connection refused".
    pub(crate) fn on_probed(&mut self, from: NestId, target: NestId, refused: bool) -> bool {
        let broken_link = self.broken.get_mut(&target).filter(|_| refused);
        broken_link.is_some_and(|broken_link| {
            broken_link.witnesses.remove(&from) && broken_link.witnesses.is_empty()
        })
    }

    pub(crate) fn answer_probers(&mut self, io: &mut Io, target: NestId, refused: bool) {
        let probers = self.probing.remove(&target).unwrap_or_default();
        io.send_to_all(probers, &Frame::Probed(Probed { target, refused }));
    }
}

#[cfg(test)]
mod tests {
    use crate::nest::connections::probes::*;

    #[test]
    fn without_witnesses_a_nest_is_dead_after_several_refusals_unless_it_answers() {
        let mut io = Io::with_peers(1, Config { lone_refusals: 2, ..Config::default() });
        let (mut probes, id) = (Probes::default(), NestId(1));
        probes.begin(&mut io, id, "host-1:1");
        assert_eq!([(); 2].map(|()| probes.on_refusal(&mut io, id)), [false, true]);
        probes.end(id);
        assert!(!probes.on_refusal(&mut io, id));
    }
}
