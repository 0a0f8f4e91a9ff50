//! The conditions under which a joining nest may come up, or form a new flock.
//!
//! 1. The joining nest dials every address of every seed. Other nests list it as a member, but it
//!    runs no birds.
//! 2. Each `Up` nest acknowledges that with `JoinAck`, which has its version vector and names all
//!    nests that are up.
//! 3. The joining nest becomes `Up` once it has `JoinAck` from all of them, and the registry
//!    operations that their vectors cover.
//! 4. About 250 ms later, the others add it to their hash rings, and hand birds over.
//!
//! If several nests start together, the one whose name sorts first forms the flock, 200 ms after
//! its first link to another of them. No nest does so while a peer's `JoinAck` names a nest that is
//! up. If a link closes before its peer has become a member, the nest waits for `form_after` again,
//! and for at least 2 s.

use std::time::Duration;

use crate::bugs::{Bug, planted};
use crate::collections::nest_map::{NestMap, without};
use crate::nest::connections::Seeds;
use crate::nest::io::Io;
use crate::nest::io::timers::Timer;
use crate::registry::Registry;
use crate::wire::{Card, JoinAck, KeptOut};
use crate::{Config, Effect, Event, NestId, NestName, NestState, Time};

/// What a nest remembers while it joins.
#[derive(Debug, Default)]
pub(crate) struct Joining {
    /// When this nest last checked whether it may become `Up`.
    checked_at: Time,
    /// The `JoinAck` messages received so far. A peer sends `JoinAck` to acknowledge that it has added
    /// this joining nest to its view.
    acks: NestMap<JoinAck>,
    /// The previous result of `may_form`: whether this nest may form a new flock with other joining
    /// nests.
    may_form_before: bool,
    /// When a peer first rejected this nest's join because the peer had no quorum.
    kept_out_since: Option<Time>,
    /// True if a member has refused this nest for good.
    is_excluded: bool,
}

impl Joining {
    /// The confirmations of this nest's join that it has received so far.
    pub(crate) const fn acks(&self) -> &NestMap<JoinAck> {
        &self.acks
    }

    /// Drops the confirmations, because this nest has come up or has a new ID.
    pub(crate) fn forget_held(&mut self) {
        self.acks.clear();
    }

    pub(crate) fn forget_member(&mut self, id: NestId) {
        self.acks.remove(&id);
    }

    /// Restarts the join, for a nest that was already up and still runs birds.
    pub(crate) const fn begin_again(&mut self) {
        self.may_form_before = false;
    }
}

impl Joining {
    /// Whether this joining nest may form a new flock with other joining nests.
    ///
    /// To avoid overlooking an existing flock, this nest waits a while for seeds that haven't
    /// answered. It also waits until all linked nests are in the member list.
    pub(crate) fn may_form(io: &Io, seeds: &Seeds) -> bool {
        let waited = io.now() >= seeds.since() + io.config.form_after;
        let (links, alive) = (io.peers().linked(), io.peers().alive().iter().copied());
        (waited || seeds.have_seeds_answered(io)) && without(links, alive).next().is_none()
    }

    pub(crate) fn on_join_ack(&mut self, from: NestId, ack: JoinAck) {
        self.kept_out_since = None;
        self.acks.insert(from, ack);
    }

    /// How much longer the members wait for a missing nest. `None` unless all that are up have said
    /// so.
    pub(crate) fn remaining_wait(&self, missing: &NestName) -> Option<Duration> {
        let of_up_nests = self.acks.iter().filter(|(id, ack)| ack.up.contains(id));
        let waits = of_up_nests.map(|(_, ack)| ack.waits.iter().find(|wait| wait.0 == *missing));
        waits.map(|wait| Some(wait?.1)).reduce(|a, b| Some(a?.max(b?)))?
    }

    /// Whether nest `id` has acknowledged this nest's join, and this nest has caught up with the
    /// version vector in that ack.
    fn is_held_by(&self, registry: &Registry, id: NestId) -> bool {
        let ack = self.acks.get(&id);
        ack.is_some_and(|ack| registry.vector().covers_all(&ack.vector))
    }

    /// Whether nest `id` was `Up` when it acknowledged this nest's join. An ack from a joining nest
    /// may list only some of the `Up` nests.
    fn is_held_by_up_nest(&self, registry: &Registry, id: NestId) -> bool {
        self.acks.get(&id).is_some_and(|ack| ack.up.contains(&id)) && self.is_held_by(registry, id)
    }

    pub(crate) fn may_be_up(&self, io: &mut Io, registry: &Registry, seeds: &mut Seeds) -> bool {
        if self.is_excluded {
            return false;
        }
        let alive = io.peers().alive().iter();
        let cards: Option<Vec<&Card>> = alive.map(|&id| io.peers().roster.card(id)).collect();
        // Wait for the metadata of all live nests, because any of them may be up.
        let Some(cards) = cards else { return false };
        let ups: Vec<NestId> =
            cards.iter().filter(|card| card.state == NestState::Up).map(|card| card.id).collect();
        if !ups.is_empty() {
            // Every nest that is up must confirm the join, but this nest may not know all of them
            // yet. So also wait for the nests listed in the `JoinAck` messages received so far.
            let acks = ups.iter().filter_map(|id| self.acks.get(id));
            let needed = ups.iter().chain(acks.flat_map(|ack| &ack.up));
            let is_held = planted(Bug::UnheldJoiner)
                || needed
                    .filter(|id| **id != io.id())
                    .all(|id| self.is_held_by_up_nest(registry, *id));
            return seeds.may_share_store_with(io, &ups) && is_held;
        }
        // A joining or leaving peer may know of `Up` nests that this nest hasn't met yet.
        let acks = cards.iter().filter_map(|card| self.acks.get(&card.id));
        if acks.flat_map(|ack| &ack.up).any(|id| *id != io.id()) {
            return false;
        }
        let is_held_by_all = cards.iter().all(|card| self.is_held_by(registry, card.id));
        let mut joining = cards.iter().filter(|card| card.state == NestState::Joining).peekable();
        if joining.peek().is_some() {
            // No nest is up. The joining nest whose name sorts first forms the flock, and the
            // others join it.
            if joining.any(|card| card.name <= io.me.name) {
                return false;
            }
            let contact = seeds.first_contact().unwrap_or(Time::NEVER);
            let mut form_at =
                (contact + io.config.gather_for).max(seeds.awaited_together_until(io));
            if !seeds.have_seeds_answered(io) {
                form_at = form_at.max(seeds.since() + io.config.form_after);
            }
            return Self::is_time_to_form(io, seeds, form_at)
                && Self::may_form(io, seeds)
                && is_held_by_all;
        }
        if !cards.is_empty() {
            // All other members are leaving. They wait until this nest is up, so that they can hand
            // their birds over to it.
            return is_held_by_all;
        }
        let Config { listen_for, form_after, .. } = io.config;
        // A nest that joins again dials its former peers, even if it has no seeds.
        let dials = !io.me.seeds.is_empty() || io.peers().is_renewed;
        let patience = if dials { form_after } else { listen_for };
        let form_at = (seeds.since() + patience).max(seeds.awaited_alone_until(io));
        Self::is_time_to_form(io, seeds, form_at)
            && io.peers().linked().next().is_none()
            && seeds.may_found(io)
    }

    /// Whether this nest has waited long enough to form a flock, normally until time `at`. If not,
    /// schedules the next check.
    ///
    /// If this nest was rejected because its name is taken, it waits longer. The rejection proves
    /// that a flock exists. Without the extra wait, several rejected nests could form a second
    /// flock together.
    fn is_time_to_form(io: &mut Io, seeds: &Seeds, at: Time) -> bool {
        let at =
            at.max(seeds.refused_until()).max(seeds.awaits_hints_until(io.peers(), &io.config));
        let at = at.max(seeds.cut_off_until());
        if io.now() < at {
            io.timers.set(Timer::Join, at);
        }
        io.now() >= at
    }

    /// Fails the join, because the nest at `address` refuses this nest for good. A flock of its own
    /// would run the same birds without their store, so this nest never forms one.
    pub(crate) fn on_excluded(&mut self, io: &mut Io, seeds: &mut Seeds, address: &str, why: &str) {
        if io.peers().is_first_join() {
            self.is_excluded = true;
            seeds.give_up(io, [(address.to_owned(), why.to_owned())].into());
        }
    }

    /// Handles the rejection of this joining nest by a peer that lacks a quorum. The join fails
    /// only after `wait_for_quorum`, because the missing nests may come back.
    pub(crate) fn on_kept_out(&mut self, io: &mut Io, KeptOut { up, missing }: KeptOut) {
        if !io.peers().is_first_join() {
            return;
        }
        let (now, first) = (io.now(), self.kept_out_since.is_none());
        let since = *self.kept_out_since.get_or_insert(now);
        if first {
            io.report(Event::Outnumbered { up, missing: missing.clone() });
        }
        if now >= since + io.config.wait_for_quorum {
            io.emit(Effect::KeptOut { up, missing });
        }
    }

    /// Whether to check now if this nest may come up.
    #[inline]
    pub(crate) fn is_check_due(&mut self, io: &mut Io) -> bool {
        io.timers.stop(Timer::Join);
        if io.state() != NestState::Joining {
            return false;
        }
        // A joining nest receives many frames. So in a large flock, run this check at most once per
        // `refresh_every`.
        let again_at = self.checked_at + io.config.refresh_every;
        if io.now() < again_at && io.peers().alive().len() > io.config.few_members {
            io.timers.set(Timer::Join, again_at);
            return false;
        }
        self.checked_at = io.now();
        true
    }

    /// Whether [`may_form`](Self::may_form) has become true since the last call.
    pub(crate) fn may_newly_form(&mut self, io: &Io, seeds: &Seeds) -> bool {
        let may_form = Self::may_form(io, seeds);
        !std::mem::replace(&mut self.may_form_before, may_form) && may_form
    }
}

#[cfg(test)]
mod tests {
    use crate::nest::io::testing::nest;
    use crate::nest::membership::join::*;

    /// A joining nest, with all that [`Joining`] is given.
    struct Joiner {
        io: Io,
        registry: Registry,
        seeds: Seeds,
        joining: Joining,
    }

    impl Joiner {
        /// A nest that has just met this many peers, all in the given state.
        fn among(peers: u64, state: NestState) -> Self {
            let mut io = Io::with_peers(peers, Config::default());
            io.peers_mut().state = NestState::Joining;
            for peer in 1..=peers {
                io.hear(peer);
                io.change_card(peer, |card| card.state = state);
            }
            let mut seeds = Seeds::new(io.now());
            seeds.note_contact(&mut io);
            Self { registry: io.registry(), io, seeds, joining: Joining::default() }
        }

        /// Receives `JoinAck` from a peer that has this registry, and lists these nests as up.
        fn on_join_ack(&mut self, from: u64, theirs: &Registry, up: &[u64]) {
            let up = up.iter().copied().map(NestId).collect();
            let ack = JoinAck {
                vector: theirs.vector().clone(),
                up,
                dialled: true,
                ..JoinAck::default()
            };
            self.joining.on_join_ack(NestId(from), ack);
        }

        fn may_be_up(&mut self) -> bool {
            self.joining.may_be_up(&mut self.io, &self.registry, &mut self.seeds)
        }
    }

    #[test]
    fn a_nest_comes_up_once_every_up_nest_holds_it_and_it_has_their_operations() {
        let mut joiner = Joiner::among(2, NestState::Up);
        let (empty, mut ahead) = (joiner.io.registry(), joiner.io.registry());
        ahead.add_self_to_vector();
        joiner.on_join_ack(1, &empty, &[1, 2]);
        assert!(!joiner.may_be_up(), "peer 2 hasn't answered");
        joiner.on_join_ack(2, &empty, &[1]);
        assert!(!joiner.may_be_up(), "peer 2 answered while it was joining");
        joiner.on_join_ack(2, &empty, &[1, 2, 3]);
        assert!(!joiner.may_be_up(), "peer 2 knows of a further nest");
        joiner.on_join_ack(3, &ahead, &[1, 2, 3]);
        assert!(!joiner.may_be_up(), "that nest has an operation which this one lacks");
        joiner.registry = ahead;
        assert!(joiner.may_be_up());
    }

    #[test]
    fn the_wait_for_a_missing_nest_is_the_longest_that_a_member_reports() {
        let (mut joining, secs) = (Joining::default(), Duration::from_secs);
        assert_eq!(joining.remaining_wait(&nest(9)), None);
        let mut after = |from, is_up: bool, rest: Option<u64>| {
            let up = Vec::from_iter(is_up.then_some(NestId(from)));
            let waits = Vec::from_iter(rest.map(|rest| (nest(9), secs(rest))));
            joining.on_join_ack(
                NestId(from),
                JoinAck { up, waits, dialled: true, ..JoinAck::default() },
            );
            joining.remaining_wait(&nest(9))
        };
        assert_eq!(after(1, true, Some(3)), Some(secs(3)));
        assert_eq!(after(2, true, Some(0)), Some(secs(3)));
        assert_eq!(after(3, false, None), Some(secs(3)), "a joining nest has no say");
        assert_eq!(after(3, true, None), None, "this member may have no quorum");
    }

    #[test]
    fn a_nest_forms_no_flock_while_a_peer_knows_of_an_up_nest() {
        for state in [NestState::Leaving, NestState::Joining] {
            let mut joiner = Joiner::among(1, state);
            joiner.io.pass(joiner.io.config.gather_for);
            joiner.on_join_ack(1, &joiner.io.registry(), &[2]);
            assert!(!joiner.may_be_up(), "{state:?}");
            joiner.on_join_ack(1, &joiner.io.registry(), &[]);
            assert!(joiner.may_be_up(), "{state:?}");
        }
    }

    #[test]
    fn of_nests_that_start_together_the_first_by_name_forms_the_flock_after_a_moment() {
        for (name, forms) in [(nest(0), true), (nest(2), false)] {
            let mut joiner = Joiner::among(1, NestState::Joining);
            joiner.io.me.name = name;
            joiner.on_join_ack(1, &joiner.io.registry(), &[]);
            assert!(!joiner.may_be_up());
            joiner.io.pass(joiner.io.config.gather_for);
            assert_eq!(joiner.io.timers.get(Timer::Join) == joiner.io.now(), forms);
            assert_eq!(joiner.may_be_up(), forms);
        }
    }

    #[test]
    fn a_nest_that_a_member_has_excluded_forms_no_flock_of_its_own() {
        let mut joiner = Joiner::among(0, NestState::Up);
        assert!(joiner.may_be_up());
        joiner.joining.on_excluded(&mut joiner.io, &mut joiner.seeds, "there:1", "no store");
        assert!(!joiner.may_be_up());
        assert!(matches!(
            joiner.io.effects().as_slice(),
            [Effect::NotJoined { seeds }] if seeds["there:1"] == "no store"
        ));
    }

    #[test]
    fn a_flock_without_a_quorum_is_reported_once_and_fails_the_join_after_a_while() {
        let Joiner { mut io, mut joining, .. } = Joiner::among(1, NestState::Up);
        let mut keep_out = || {
            joining.on_kept_out(&mut io, KeptOut { up: 1, missing: vec![nest(2)] });
            io.pass(io.config.wait_for_quorum / 2);
            std::mem::take(io.effects())
        };
        assert!(matches!(keep_out()[..], [Effect::Tell(Event::Outnumbered { up: 1, .. })]));
        assert!(keep_out().is_empty());
        assert!(matches!(keep_out()[..], [Effect::KeptOut { up: 1, .. }]));
    }
}
