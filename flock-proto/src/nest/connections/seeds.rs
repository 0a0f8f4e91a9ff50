//! Dials the seeds and missing nests, and decides whether this nest may found a flock because no
//! seed leads to one.
//!
//! A nest that has joined redials its seeds after 2 s, and then at growing intervals of up to a
//! minute. Other nests behind the same DNS name or load balancer may have formed a separate flock.
//! If it finds one, the two flocks merge.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::nest::connections::Seeds;
use crate::nest::io::Io;
use crate::nest::io::dials::{FIRST_PAUSE, Failure};
use crate::nest::io::peers::Peers;
use crate::nest::io::timers::Timer;
use crate::{Config, DialFailure, Effect, Event, Me, NestId, NestName, NestState, Time};

/// Pause before [`Event::Alone`] is repeated. It doubles with each event, up to
/// [`LAST_ALONE_PAUSE`].
const FIRST_ALONE_PAUSE: Duration = Duration::from_secs(5);
const LAST_ALONE_PAUSE: Duration = Duration::from_secs(3600);

/// How long after startup [`Event::Alone`] is suppressed, because nests that boot together need a
/// moment to find each other. Capped by [`Config::form_after`](crate::Config::form_after).
const GRACE: Duration = Duration::from_secs(5);

/// How long a starting nest waits for a peer that can't check its store. Then it counts as refused.
const PROOF_WITHIN: Duration = Duration::from_secs(10);

impl Seeds {
    pub(crate) fn on_shares_store(io: &mut Io, peer: NestId) {
        io.peers_mut().note_proof(peer);
    }

    pub(crate) fn is_proof_overdue(&self, io: &Io) -> bool {
        io.peers().is_first_join() && io.now() >= self.since() + PROOF_WITHIN
    }

    pub(crate) fn on_hints(&mut self, io: &mut Io, addresses: Vec<String>) {
        let others = addresses.into_iter().filter(|address| *address != io.me.address);
        self.hints.renew(io.now(), others);
        self.dial_hints(io);
    }

    /// Dials the hints that may lead to nests which this nest doesn't know.
    fn dial_hints(&self, io: &mut Io) {
        if Self::asks_for_name_later(io) || io.state() == NestState::Leaving {
            return;
        }
        // `dial_missing` takes care of known nests, and leaves out those that have said goodbye.
        let is_known =
            |address: &str| io.peers().roster.cards().any(|card| *card.address == *address);
        let is_wanted = |address: &&String| {
            !Self::is_linked_at(io.peers(), address)
                && (io.state() == NestState::Joining || !is_known(address))
        };
        let hints = self.hints.addresses(io.now());
        for address in hints.filter(is_wanted).cloned().collect::<Vec<_>>() {
            io.dial(&address);
        }
    }

    fn is_seed_linked(&self, io: &Io, seed: &str) -> bool {
        let found = self.found_at.get(seed);
        let mut peers = io.peers().links.values().map(|link| &link.peer);
        peers.any(|peer| peer.address == seed || Some(&peer.name) == found)
    }

    fn is_linked_at(peers: &Peers, address: &str) -> bool {
        peers.links.values().any(|link| link.peer.address == address)
    }

    /// Until when this nest must not form a flock, because a hint may lead to one, or a nest that
    /// is still checking the store.
    pub(crate) fn awaits_hints_until(&self, peers: &Peers, config: &Config) -> Time {
        if !config.has_store {
            return Time::default();
        }
        let is_definite = |failure: &Failure| {
            matches!(failure.how, DialFailure::Closed | DialFailure::Myself | DialFailure::Barred)
        };
        let unproven = peers.failed.values().filter(|failure| failure.how == DialFailure::Unproven);
        let next_dials = unproven
            .filter(|_| peers.is_first_join())
            .map(|failure| failure.retry_at + config.dial_for);
        let hints = self.hints.awaited_until(self.since(), |address| {
            Self::is_linked_at(peers, address) || peers.failed.get(address).is_some_and(is_definite)
        });
        next_dials.fold(hints, Time::max)
    }

    pub(super) fn is_refused_by_seed(peers: &Peers, me: &Me) -> bool {
        Self::failed_seeds(peers, me).any(|(_, failure)| failure.how == DialFailure::Barred)
    }

    /// The seeds, and the hints whose nests are alive. Failures of other hints aren't reported.
    fn reported_seeds<'a>(&'a self, now: Time, me: &'a Me) -> impl Iterator<Item = &'a String> {
        let hints = self.hints.lasting(now);
        me.seeds.iter().chain(hints.filter(|hint| !me.seeds.contains(hint)))
    }

    fn failure_at<'a>(peers: &'a Peers, address: &'a String) -> Option<(&'a String, &'a Failure)> {
        Some((address, peers.failed.get(address)?))
    }

    fn failed_seeds_and_hints<'a>(
        &'a self,
        io: &'a Io,
    ) -> impl Iterator<Item = (&'a String, &'a Failure)> {
        let hints = self.hints.addresses(io.now());
        Self::failed_seeds(io.peers(), &io.me)
            .chain(hints.filter_map(|hint| Self::failure_at(io.peers(), hint)))
    }

    fn failed_seeds<'a>(
        peers: &'a Peers,
        me: &'a Me,
    ) -> impl Iterator<Item = (&'a String, &'a Failure)> {
        me.seeds.iter().filter_map(|seed| Self::failure_at(peers, seed))
    }

    pub(crate) fn other_seeds(&self, io: &Io) -> Vec<(String, String)> {
        let others = self.reported_seeds(io.now(), &io.me).filter(|&seed| *seed != io.me.address);
        let others = others.filter_map(|seed| match io.peers().failed.get(seed) {
            Some(failure) if failure.how == DialFailure::Myself => None,
            Some(failure) => Some((seed.clone(), failure.why.clone())),
            None => Some((seed.clone(), "no answer yet".to_owned())),
        });
        others.collect()
    }

    /// Whether every seed has given a definite result: its nest is linked, the port is closed, or
    /// the address leads back to this nest.
    pub(crate) fn have_seeds_answered(&self, io: &Io) -> bool {
        let refused =
            |failure: &Failure| matches!(failure.how, DialFailure::Closed | DialFailure::Myself);
        io.me.seeds.iter().all(|seed| {
            *seed == io.me.address
                || self.is_seed_linked(io, seed)
                || io.peers().failed.get(seed).is_some_and(refused)
        })
    }

    /// Resets the dial backoff and retries the failed seeds, after the system clock was set. The
    /// seeds may have rejected this nest for clock skew.
    pub(crate) fn dial_refusers(&self, io: &mut Io) {
        io.reset_backoff();
        self.retry_seeds(io);
    }

    /// Redials the failed seeds whose backoff has expired. Does nothing unless this nest is
    /// joining: later, [`dial_missing`](Self::dial_missing) looks for missing nests.
    pub(crate) fn retry_seeds(&self, io: &mut Io) {
        io.timers.stop(Timer::Seeds);
        // If this nest is waiting for its name to become free, `ask_for_name` dials the seeds
        // instead.
        if io.state() != NestState::Joining || Self::asks_for_name_later(io) {
            return;
        }
        let failed =
            self.failed_seeds_and_hints(io).map(|(seed, failure)| (seed.clone(), failure.retry_at));
        for (seed, again) in failed.collect::<Vec<_>>() {
            if again <= io.now() {
                io.dial(&seed);
            } else {
                io.timers.advance(Timer::Seeds, again);
            }
        }
    }

    /// Reports [`Event::Alone`] if this nest has no peer and dialling a seed has failed. In
    /// the first seconds after startup, the event is held back until all seeds have failed.
    pub(crate) fn report_if_alone(&mut self, io: &mut Io) {
        let (at, pause) = self.alone.unwrap_or((io.now(), FIRST_ALONE_PAUSE));
        let early = io.now() < self.since() + io.config.form_after.min(GRACE);
        // After a short pause, a nest has lost its links, but not its members.
        let has_peers = !io.peers().links.is_empty() || io.view().members().len() > 1;
        if has_peers || early || io.now() < at {
            return;
        }
        let mut others = io.me.seeds.iter().filter(|&seed| *seed != io.me.address);
        if io.now() < self.since() + GRACE
            && others.any(|seed| !io.peers().failed.contains_key(seed))
        {
            return;
        }
        let failed = self
            .reported_seeds(io.now(), &io.me)
            .filter_map(|seed| Self::failure_at(io.peers(), seed));
        let failed = failed.filter(|(_, failure)| failure.how != DialFailure::Myself);
        let why: Vec<_> =
            failed.map(|(seed, failure)| format!("{seed}: {}", failure.why)).collect();
        if !why.is_empty() {
            let mut next = io.now() + pause;
            let until = self.awaited_alone_until(io);
            let is_waiting = io.state() == NestState::Joining && io.now() < until;
            let waiting = self.wait(io).filter(|_| is_waiting).map(|wait| wait.describe(io));
            if is_waiting {
                // Report soon what the nest has done at the end of its wait.
                next = next.min(until + FIRST_PAUSE);
            }
            self.alone = Some((next, (pause * 2).min(LAST_ALONE_PAUSE)));
            let state = match io.state() {
                _ if let Some(waiting) = &waiting => waiting,
                NestState::Joining => "it is still joining, and keeps dialling",
                _ if self.first_contact.is_some() => "its peers are gone, and it keeps dialling",
                _ => {
                    "it has founded a flock of its own (check the seeds; `Builder::join_only` \
                     makes this an error), and keeps dialling"
                }
            };
            io.report(Event::Alone { why: format!("{state}: {}", why.join("; ")) });
        }
    }

    /// Whether this nest may form a flock alone. A rejoining nest is always allowed to, because it
    /// still has its birds. Otherwise [`Config::founds`](crate::Config::founds) must be on, and
    /// no seed may have rejected this nest: a rejection shows that a flock already exists.
    /// `patience.rs` has a further condition.
    pub(crate) fn may_found(&mut self, io: &mut Io) -> bool {
        let is_barred =
            Self::is_refused_by_seed(io.peers(), &io.me) || self.is_outside_its_seeds(io);
        if io.peers().is_renewed || (io.config.founds && !is_barred) {
            return true;
        }
        let failed = self.failed_seeds_and_hints(io);
        let mut reasons: BTreeMap<_, _> =
            failed.map(|(seed, failure)| (seed.clone(), failure.why.clone())).collect();
        if let Some(advice) = self.advice(io) {
            for (seed, why) in self.other_seeds(io) {
                reasons.entry(seed).or_insert(why);
            }
            // The error lists the seeds in this order, so the advice ends its text.
            if let Some(last) = reasons.values_mut().next_back() {
                *last = format!("{last}. {advice}");
            }
        }
        self.give_up(io, reasons);
        false
    }

    /// Fails the join. `seeds` has the reason for each address.
    pub(crate) fn give_up(&mut self, io: &mut Io, seeds: BTreeMap<String, String>) {
        if !std::mem::replace(&mut self.gave_up, true) {
            io.emit(Effect::NotJoined { seeds });
        }
    }

    /// Whether the check for a shared store lets this joining nest come up among these members.
    ///
    /// Only a handshake shows that two nests share a store, and a nest without a store would relay
    /// between two that don't. So a nest with a store waits for the result of dialling each member,
    /// and gives up if one refuses it.
    pub(crate) fn may_share_store_with(&mut self, io: &mut Io, members: &[NestId]) -> bool {
        if !io.config.has_store || io.peers().is_renewed {
            return true;
        }
        let unlinked = members.iter().filter(|&&id| !io.peers().is_linked(id));
        let cards = unlinked.filter_map(|&id| io.peers().roster.card(id));
        let addresses: Vec<String> = cards.map(|card| card.address.to_string()).collect();
        let failed = addresses.iter().filter_map(|address| Self::failure_at(io.peers(), address));
        let barred = failed.filter(|(_, failure)| failure.how == DialFailure::Barred);
        let barred: BTreeMap<_, _> =
            barred.map(|(at, failure)| (at.clone(), failure.why.clone())).collect();
        if !barred.is_empty() {
            self.give_up(io, barred);
            return false;
        }
        // `dial_missing` repeats these dials.
        let mut failed = addresses.iter().filter_map(|address| io.peers().failed.get(address));
        let awaits_proof = failed.any(|failure| failure.how == DialFailure::Unproven);
        let is_open = |address: &&String| !io.peers().failed.contains_key(*address);
        let open: Vec<&String> = addresses.iter().filter(is_open).collect();
        for address in &open {
            io.dial(address);
        }
        open.is_empty() && !awaits_proof
    }

    /// Notes that a link has opened.
    pub(crate) fn note_contact(&mut self, io: &mut Io) {
        // Reset the backoff, so that the next `Alone` event is reported without delay.
        self.alone = None;
        self.first_contact.get_or_insert(io.now());
        Self::stop_asking_for_name(io);
    }

    /// Dials the members that have no link to this nest.
    ///
    /// Also dials two further addresses, in case a partition has ended. The seeds and the nests
    /// that disappeared take turns. SWIM itself never contacts a nest again after
    /// declaring it dead.
    pub(crate) fn dial_missing(&mut self, io: &mut Io) {
        let links = &io.peers().links;
        let is_unlinked = |id: NestId| id != io.id() && !links.contains_key(&id);
        let unlinked = io.peers().roster.cards().filter(|card| is_unlinked(card.id) && !card.left);
        let (mut wanted, mut missing): (Vec<Arc<str>>, Vec<Arc<str>>) = (Vec::new(), Vec::new());
        for card in unlinked {
            let is_alive = io.peers().alive().contains(&card.id);
            if is_alive { &mut wanted } else { &mut missing }.push(card.address.clone());
        }
        let seeds = io.me.seeds.iter().filter(|seed| !self.is_seed_linked(io, seed));
        let seeds: Vec<Arc<str>> = seeds.map(|seed| seed.as_str().into()).collect();
        if io.state() == NestState::Joining {
            // A joining nest dials all seeds. If it dialled only a random one, it could miss an
            // existing flock and form a second one.
            wanted.extend(seeds.iter().cloned());
        }
        missing.extend(seeds);
        wanted.extend((0..2).filter_map(|_| self.next_in_turn(io.id(), &missing)));
        for address in wanted {
            io.dial(&address);
        }
        self.dial_hints(io);
    }

    /// Chooses the next address round-robin, in the order of the hashes. Each nest has its own
    /// order, so that a flock tries many addresses at once.
    fn next_in_turn(&mut self, me: NestId, addresses: &[Arc<str>]) -> Option<Arc<str>> {
        let hashed =
            addresses.iter().map(|address| (xxh3_64_with_seed(address.as_bytes(), me.0), address));
        let (hash, address) = hashed.min_by_key(|&(hash, _)| (hash <= self.last_turn, hash))?;
        self.last_turn = hash;
        Some(address.clone())
    }

    pub(crate) fn dial_seeds(&self, io: &mut Io) {
        if !Self::asks_for_name_later(io) {
            for address in io.me.seeds.clone() {
                io.dial(&address);
            }
        }
        self.dial_hints(io);
    }

    pub(crate) fn on_reached(&mut self, io: &mut Io, address: String, nest: NestName) {
        io.peers_mut().dialing.remove(&address);
        io.peers_mut().failed.remove(&address);
        if io.me.seeds.contains(&address) {
            self.found_at.insert(address, nest);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use crate::nest::connections::seeds::*;
    use crate::{Config, Input, Me, Nest, NestName};

    const START: Time = Time::from_micros(1_800_000_000_000_000);

    fn nest(seeds: &[&str], founds: bool) -> Nest {
        let me = Me {
            hosting: Default::default(),
            name: NestName::new("robin").expect("a name"),
            address: "here:1".into(),
            weight: 1,
            species: BTreeSet::new(),
            fenced: BTreeSet::new(),
            seeds: seeds.iter().map(|&seed| seed.into()).collect(),
        };
        Nest::new(me, Config { founds, ..Config::default() }, 1, START)
    }

    /// Runs the nest for `millis` milliseconds, and fails every dial with the error `how`. Returns
    /// the times of the dials in milliseconds, and all other effects.
    fn run(nest: &mut Nest, millis: u64, how: DialFailure) -> (Vec<u128>, Vec<Effect>) {
        let start = nest.io.now();
        let (mut now, mut dials, mut others) = (start, Vec::new(), Vec::new());
        let end = start + Duration::from_millis(millis);
        while now < end {
            for effect in nest.drain().collect::<Vec<_>>() {
                if let Effect::Dial { address } = effect {
                    dials.push(now.since(start).as_millis());
                    let why = "on purpose".into();
                    nest.handle(now, Input::DialFailed { address, how, why });
                } else {
                    others.push(effect);
                }
            }
            now = nest.deadline().max(now);
            nest.handle(now, Input::Tick);
        }
        (dials, others)
    }

    #[test]
    fn a_seed_that_does_not_listen_yet_is_dialled_again_soon_and_then_less_and_less_often() {
        let (dials, _) = run(&mut nest(&["there:1"], true), 1900, DialFailure::Closed);
        assert_eq!(dials.get(..5), Some(&[0, 50, 150, 350, 750][..]), "{dials:?}");
        assert!(dials.len() < 10, "{dials:?}");
    }

    #[test]
    fn missing_nests_and_seeds_are_dialled_in_turn() {
        let mut io = Io::with_peers(7, Config::default());
        io.peers_mut().links.clear();
        io.me.seeds = vec!["host-1:1".into(), "there:1".into()];
        let mut seeds = Seeds::new(io.now());
        for _ in 0..3 {
            io.peers_mut().dialing.clear();
            for round in 1..=4 {
                seeds.dial_missing(&mut io);
                assert_eq!(io.peers().dialing.len(), 2 * round);
            }
        }
    }

    #[test]
    fn a_seed_that_leads_back_to_this_nest_is_dialled_ten_times_a_second_while_it_joins() {
        let (dials, others) = run(&mut nest(&["balancer:1"], true), 1900, DialFailure::Myself);
        assert!((18..25).contains(&dials.len()), "{dials:?}");
        let alone = |effect: &Effect| matches!(effect, Effect::Tell(Event::Alone { .. }));
        assert!(!others.iter().any(alone), "a dial that leads back to this nest is no failure");
    }

    #[test]
    fn a_nest_that_is_up_dials_the_address_of_another_flock_less_and_less_often() {
        let mut nest = nest(&["there:1"], true);
        run(&mut nest, 3000, DialFailure::Closed);
        assert_eq!(nest.state(), NestState::Up);
        let (dials, _) = run(&mut nest, 3_600_000, DialFailure::Barred);
        assert!((50..80).contains(&dials.len()), "{} dials in an hour", dials.len());
    }

    #[test]
    fn a_nest_forms_a_flock_alone_unless_a_seed_refused_it_or_it_may_only_join() {
        for (founds, how, up) in [
            (true, DialFailure::Closed, true),
            (true, DialFailure::Other, true),
            (true, DialFailure::Myself, true),
            (true, DialFailure::Barred, false),
            (false, DialFailure::Closed, false),
        ] {
            let mut nest = nest(&["there:1"], founds);
            let (_, others) = run(&mut nest, 60_000, how);
            assert_eq!(nest.state() == NestState::Up, up, "{founds} {how:?}");
            let gave_up = others.iter().filter(|effect| {
                matches!(effect, Effect::NotJoined { seeds } if seeds.contains_key("there:1"))
            });
            assert_eq!(gave_up.count(), usize::from(!up), "{founds} {how:?}");
        }
    }

    #[test]
    fn a_nest_waits_a_limited_time_for_the_name_of_a_seed_and_reports_both() {
        let mut nest = nest(&["there:1"], true);
        nest.io.config.resolve_for = Duration::from_secs(40);
        let mut says = |millis, text: &str| {
            let (_, others) = run(&mut nest, millis, DialFailure::Unresolved);
            let says = |effect: &Effect| matches!(effect, Effect::Tell(Event::Alone { why }) if why.contains(text));
            (others.iter().any(says), nest.state())
        };
        assert_eq!(says(38_000, "waits up to 40s"), (true, NestState::Joining));
        assert_eq!(says(6_000, "has founded"), (true, NestState::Up));
    }

    #[test]
    fn a_look_up_that_hangs_is_awaited_and_an_address_that_is_silent_is_not() {
        for (seed, state) in [("there:1", NestState::Joining), ("10.0.0.7:1", NestState::Up)] {
            let mut nest = nest(&[seed], true);
            nest.io.config.resolve_for = Duration::from_secs(40);
            while nest.io.now() < START + Duration::from_secs(3) {
                nest.handle(nest.deadline(), Input::Tick);
            }
            assert_eq!(nest.state(), state, "{seed}");
        }
    }

    #[test]
    fn a_nest_that_stays_alone_reports_it_less_and_less_often() {
        let (_, others) = run(&mut nest(&["a:1", "b:1"], true), 3_600_000, DialFailure::Closed);
        let alone = others.iter().filter_map(|effect| match effect {
            Effect::Tell(Event::Alone { why }) => Some(why),
            _ => None,
        });
        let alone: Vec<_> = alone.collect();
        assert!((5..12).contains(&alone.len()), "{alone:?}");
        assert!(
            alone.iter().all(|why| why.contains("a:1: ") && why.contains("b:1: ")),
            "{alone:?}"
        );
        let founded = |why: &&String| why.starts_with("it has founded a flock of its own");
        assert!(alone.iter().skip(1).all(founded), "{alone:?}");
    }
}
