//! Backoff for redialling an address after a failure, and handling of the case that no seed accepts
//! this nest.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use crate::nest::Nest;
use crate::nest::io::dials::{FIRST_PAUSE, Failure};
use crate::nest::io::timers::Timer;
use crate::{DialFailure, Effect, Event, NestId, NestState, Time};

/// Pause before [`Event::Alone`] is repeated. It doubles with each event, up to [`LAST_REMINDER`].
const FIRST_REMINDER: Duration = Duration::from_secs(5);
const LAST_REMINDER: Duration = Duration::from_secs(3600);

/// How long after startup [`Event::Alone`] is suppressed, because nests that boot together need a
/// moment to find each other. Capped by [`Config::form_after`](crate::Config::form_after).
const GRACE: Duration = Duration::from_secs(5);

impl Nest {
    pub(crate) fn on_hints(&mut self, addresses: Vec<String>) {
        let others = addresses.into_iter().filter(|address| *address != self.io.me.address);
        self.connections.hints.renew(self.io.now(), others);
        self.dial_hints();
    }

    /// Dials the hints that may lead to nests which this nest doesn't know.
    pub(super) fn dial_hints(&mut self) {
        if self.asks_for_name_later() || self.io.state() == NestState::Leaving {
            return;
        }
        // `redial` takes care of known nests, and leaves out those that have said goodbye.
        let is_known =
            |address: &str| self.io.peers().roster.cards().any(|card| *card.address == *address);
        let is_wanted = |address: &&String| {
            !self.is_linked_at(address)
                && (self.io.state() == NestState::Joining || !is_known(address))
        };
        let hints = self.connections.hints.addresses(self.io.now());
        for address in hints.filter(is_wanted).cloned().collect::<Vec<_>>() {
            self.io.dial(&address);
        }
    }

    /// Whether this nest has a link to the nest that the seed leads to.
    pub(super) fn is_seed_linked(&self, seed: &str) -> bool {
        let found = self.connections.found_at.get(seed);
        let mut peers = self.io.peers().links.values().map(|link| &link.peer);
        peers.any(|peer| peer.address == seed || Some(&peer.name) == found)
    }

    fn is_linked_at(&self, address: &str) -> bool {
        self.io.peers().links.values().any(|link| link.peer.address == address)
    }

    /// Until when this nest must not form a flock, because a hint may lead to one.
    pub(crate) fn awaits_hints_until(&self) -> Time {
        if !self.io.config.has_store {
            return Time::default();
        }
        let is_definite = |failure: &Failure| {
            matches!(failure.how, DialFailure::Closed | DialFailure::Myself | DialFailure::Barred)
        };
        self.connections.hints.awaited_until(self.joining.since(), |address| {
            self.is_linked_at(address)
                || self.io.peers().failed.get(address).is_some_and(is_definite)
        })
    }

    /// Until when this nest must not form a flock, because the host name of a seed may yet resolve
    /// and lead to one.
    pub(crate) fn awaits_names_until(&self) -> Time {
        let is_unresolved = |seed: &String| match self.io.peers().failed.get(seed) {
            Some(failure) => failure.how == DialFailure::Unresolved,
            // The first look-up may hang for longer than `form_after`.
            None => seed.parse::<SocketAddr>().is_err(),
        };
        let is_open = |seed: &&String| {
            **seed != self.io.me.address && !self.connections.found_at.contains_key(*seed)
        };
        let waits = self.io.me.seeds.iter().filter(is_open).any(is_unresolved)
            && !self.io.peers().is_renewed
            && !self.is_refused_by_seed();
        if waits { self.joining.since() + self.io.config.resolve_for } else { Time::default() }
    }

    fn is_refused_by_seed(&self) -> bool {
        self.failed_seeds().any(|(_, failure)| failure.how == DialFailure::Barred)
    }

    /// The seeds, and the hints whose nests are alive. Failures of other hints aren't reported.
    fn reported_seeds(&self) -> impl Iterator<Item = &String> {
        let hints = self.connections.hints.lasting(self.io.now());
        self.io.me.seeds.iter().chain(hints.filter(|hint| !self.io.me.seeds.contains(hint)))
    }

    fn failure_at<'a>(&'a self, address: &'a String) -> Option<(&'a String, &'a Failure)> {
        Some((address, self.io.peers().failed.get(address)?))
    }

    /// The seeds and hints whose last dial failed.
    fn failed_seeds_and_hints(&self) -> impl Iterator<Item = (&String, &Failure)> {
        let hints = self.connections.hints.addresses(self.io.now());
        self.failed_seeds().chain(hints.filter_map(|hint| self.failure_at(hint)))
    }

    /// The seeds whose last dial failed.
    fn failed_seeds(&self) -> impl Iterator<Item = (&String, &Failure)> {
        self.io.me.seeds.iter().filter_map(|seed| self.failure_at(seed))
    }

    /// Lists the seeds that lead to other nests, each with the result of its last dial.
    pub fn other_seeds(&self) -> Vec<(String, String)> {
        let others = self.reported_seeds().filter(|&seed| *seed != self.io.me.address);
        let others = others.filter_map(|seed| match self.io.peers().failed.get(seed) {
            Some(failure) if failure.how == DialFailure::Myself => None,
            Some(failure) => Some((seed.clone(), failure.why.clone())),
            None => Some((seed.clone(), "no answer yet".to_owned())),
        });
        others.collect()
    }

    /// Whether every seed has given a definite result: its nest is linked, the port is closed, or
    /// the address leads back to this nest.
    pub(crate) fn have_seeds_answered(&self) -> bool {
        let refused =
            |failure: &Failure| matches!(failure.how, DialFailure::Closed | DialFailure::Myself);
        self.io.me.seeds.iter().all(|seed| {
            *seed == self.io.me.address
                || self.is_seed_linked(seed)
                || self.io.peers().failed.get(seed).is_some_and(refused)
        })
    }

    /// Resets the dial backoff and retries the failed seeds, after the system clock was set. The
    /// seeds may have rejected this nest for clock skew.
    pub(crate) fn dial_refusers(&mut self) {
        self.io.reset_backoff();
        self.retry_seeds();
    }

    /// Redials the failed seeds whose backoff has expired. Does nothing unless this nest is
    /// joining: later, [`redial`](Nest::redial) looks for missing nests.
    pub(crate) fn retry_seeds(&mut self) {
        self.io.timers.stop(Timer::Seeds);
        // If this nest is waiting for its name to become free, `ask_for_name` dials the seeds
        // instead.
        if self.io.state() != NestState::Joining || self.asks_for_name_later() {
            return;
        }
        let failed = self.failed_seeds_and_hints().map(|(seed, it)| (seed.clone(), it.retry_at));
        for (seed, again) in failed.collect::<Vec<_>>() {
            if again <= self.io.now() {
                self.io.dial(&seed);
            } else {
                self.io.timers.advance(Timer::Seeds, again);
            }
        }
    }

    /// Reports [`Event::Alone`] if this nest has no open link and dialling a seed has failed. In
    /// the first seconds after startup, the event is held back until all seeds have failed.
    pub(super) fn remind_of_seeds(&mut self) {
        let (at, pause) = self.connections.reminder.unwrap_or((self.io.now(), FIRST_REMINDER));
        let early = self.io.now() < self.joining.since() + self.io.config.form_after.min(GRACE);
        if !self.io.peers().links.is_empty() || early || self.io.now() < at {
            return;
        }
        let mut others = self.io.me.seeds.iter().filter(|&seed| *seed != self.io.me.address);
        if self.io.now() < self.joining.since() + GRACE
            && others.any(|seed| !self.io.peers().failed.contains_key(seed))
        {
            return;
        }
        let failed = self.reported_seeds().filter_map(|seed| self.failure_at(seed));
        let failed = failed.filter(|(_, it)| it.how != DialFailure::Myself);
        let why: Vec<_> = failed.map(|(seed, it)| format!("{seed}: {}", it.why)).collect();
        if !why.is_empty() {
            let (mut next, names_until) = (self.io.now() + pause, self.awaits_names_until());
            let awaits_names = self.io.state() == NestState::Joining && self.io.now() < names_until;
            if awaits_names {
                // Report soon what the nest has done at the end of its wait.
                next = next.min(names_until + FIRST_PAUSE);
            }
            self.connections.reminder = Some((next, (pause * 2).min(LAST_REMINDER)));
            let waiting = format!(
                "it waits up to {:?} for the names of its seeds to resolve, because they may lead \
                 to a running flock (`Builder::form_after` sets another time)",
                self.io.config.resolve_for
            );
            let state = match self.io.state() {
                _ if awaits_names => &waiting,
                NestState::Joining => "it is still joining, and keeps dialling",
                _ if self.joining.had_contact() => "its peers are gone, and it keeps dialling",
                _ => {
                    "it has founded a flock of its own (check the seeds; `Builder::join_only` \
                     makes this an error), and keeps dialling"
                }
            };
            self.io.report(Event::Alone { why: format!("{state}: {}", why.join("; ")) });
        }
    }

    /// Whether this nest may form a flock alone. A rejoining nest is always allowed to, because its
    /// birds must keep running. Otherwise [`Config::founds`](crate::Config::founds) must be on, and
    /// no seed may have rejected this nest: a rejection shows that a flock already exists.
    pub(crate) fn may_found(&mut self) -> bool {
        if self.io.peers().is_renewed || (self.io.config.founds && !self.is_refused_by_seed()) {
            return true;
        }
        let failed = self.failed_seeds_and_hints();
        self.give_up(failed.map(|(seed, failure)| (seed.clone(), failure.why.clone())).collect());
        false
    }

    /// Fails the join. `seeds` has the reason for each address.
    pub(crate) fn give_up(&mut self, seeds: BTreeMap<String, String>) {
        if !std::mem::replace(&mut self.connections.gave_up, true) {
            self.io.emit(Effect::NotJoined { seeds });
        }
    }

    /// Whether this joining nest may come up among these members, as far as their stores go.
    ///
    /// Only a handshake shows that two nests share a store, and a nest without a store would relay
    /// between two that don't. So a nest with a store waits for the result of dialling each member,
    /// and gives up if one refuses it.
    pub(crate) fn may_share_store_with(&mut self, members: &[NestId]) -> bool {
        if !self.io.config.has_store || self.io.peers().is_renewed {
            return true;
        }
        let unlinked = members.iter().filter(|&&id| !self.io.peers().is_linked(id));
        let cards = unlinked.filter_map(|&id| self.io.peers().roster.card(id));
        let addresses: Vec<String> = cards.map(|card| card.address.to_string()).collect();
        let failed = addresses.iter().filter_map(|address| self.failure_at(address));
        let barred = failed.filter(|(_, failure)| failure.how == DialFailure::Barred);
        let barred: BTreeMap<_, _> = barred.map(|(at, it)| (at.clone(), it.why.clone())).collect();
        if !barred.is_empty() {
            self.give_up(barred);
            return false;
        }
        let is_open = |address: &&String| !self.io.peers().failed.contains_key(*address);
        let open: Vec<&String> = addresses.iter().filter(is_open).collect();
        for address in &open {
            self.io.dial(address);
        }
        open.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use crate::nest::connections::seeds::*;
    use crate::{Config, Input, Me, NestName};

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
            let says = |it: &Effect| matches!(it, Effect::Tell(Event::Alone { why }) if why.contains(text));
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
            nest.handle(START + Duration::from_secs(3), Input::Tick);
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
