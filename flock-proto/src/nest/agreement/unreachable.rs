//! Nests that disappeared and may still be running.
//!
//! A nest that disappears from the view is usually dead, so its birds hatch elsewhere at once. In
//! two cases the take-over must wait:
//!
//! - The configuration allows only one side of a partition to [keep its birds
//!   running](super::quorum). The remaining nests wait until the missing nest has had time to stop
//!   its birds. When two flocks merge, a nest of the other flock counts as missing until it has
//!   entered the hash ring.
//! - The bird's species is [fenced](crate::Me::fenced): its fencing tokens must always grow. The
//!   tokens are timestamps, so the new owner waits until its clock is certainly past the bird's
//!   last token. This wait goes on if the nest is restarted, or a user declares it dead.
//!
//! Under a quorum policy, the wait is `stable_after` plus 8 s. A nest starts no birds at all in
//! that time if any bird might run on the missing nest. It must assume so just after it joins or
//! regains its quorum, and if the missing nest hadn't finished handing birds over.
//!
//! Only a name's owner learns that the missing nest hadn't handed the bird over. If that owner then
//! leaves, the next one can't tell. So the names that a nest gains during the wait must wait, too,
//! unless a member reports their birds.
//!
//! A new nest needn't start the wait from the beginning. Each member with a quorum says in its
//! `JoinAck` message how much longer it waits. If all have said so, the new nest waits only for the
//! longest of these times.

use std::sync::Arc;
use std::time::Duration;

use crate::nest::io::Io;
use crate::nest::io::peers::Peers;
use crate::nest::owners::owner_in;
use crate::registry::Registry;
use crate::wire::Card;
use crate::{
    BirdName, Me, Member, Needs, NestId, NestName, NestState, Policy, SpeciesId, Time, View,
};

/// A nest that was up and disappeared without leaving.
#[derive(Debug)]
struct MissingNest {
    id: NestId,
    name: NestName,
    /// When the birds of the missing nest may hatch on other nests.
    until: Time,
    /// True if the wait applies only to species whose fencing tokens must always grow.
    only_fenced: bool,
    /// The last view that contained the missing nest. It shows which names that nest owned. `None`
    /// if the nest may run any bird.
    view: Option<Arc<View>>,
}

/// The nests that disappeared and may still be running.
#[derive(Debug, Default)]
pub(crate) struct Missing(Vec<MissingNest>);

impl Missing {
    /// Records the members that disappeared from the view without leaving. `owes` says
    /// whether a member may have had birds to hand over.
    pub(crate) fn note_disappeared(
        &mut self,
        io: &Io,
        before: &Arc<View>,
        owes: impl Fn(NestId) -> bool,
    ) {
        let after = io.view();
        if io.state() == NestState::Joining {
            return;
        }
        for member in before.members() {
            let card = io.peers().roster.card(member.id);
            let left = card.is_none_or(|card| card.left);
            let renamed = after.members().iter().any(|other| other.name == member.name);
            // The card of the new ID can arrive before that ID becomes a member.
            let joins_again = io.config.policy != Policy::Available
                && io.peers().roster.named(&member.name).is_some_and(Self::is_joining_again);
            let was_up = member.state != NestState::Joining;
            let may_run = joins_again || (!left && !renamed);
            let is_lost = may_run || !card.is_some_and(Card::has_left_in_order);
            if was_up && is_lost && after.member(member.id).is_none() {
                // The view shows only the names that the missing nest owned. That nest may also be
                // running birds that it no longer owned but hadn't handed over yet.
                let view = (!owes(member.id)).then_some(before);
                let wait = if may_run { Self::full_wait(io) } else { Duration::ZERO };
                self.add_missing(io, member.id, &member.name, view, wait);
            }
        }
    }

    /// Under a quorum policy, treats a new member as missing if it may already run birds. The
    /// member tells this nest which birds it runs only after it has entered the hash ring.
    pub(crate) fn note_from_other_side(&mut self, io: &Io, member: &Member) {
        let has_been_up = io.peers().roster.card(member.id).is_some_and(Card::has_been_up);
        if io.config.policy != Policy::Available
            && member.state == NestState::Joining
            && has_been_up
        {
            self.add_missing(io, member.id, &member.name, None, Self::full_wait(io));
        }
    }

    /// Records the nests that are unreachable when this nest comes up or regains its quorum. Any
    /// bird may still run on one of them. `remaining_wait` says how much longer the other members
    /// wait for a nest, if that is known.
    pub(crate) fn note_absent(
        &mut self,
        io: &Io,
        remaining_wait: impl Fn(&NestName) -> Option<Duration>,
    ) {
        for card in Self::absent(io) {
            let wait = remaining_wait(&card.name).unwrap_or(Duration::MAX).min(Self::full_wait(io));
            self.add_missing(io, card.id, &card.name, None, wait);
        }
        for card in io.peers().roster.cards().filter(|card| card.is_forgotten()) {
            self.add_missing(io, card.id, &card.name, None, Duration::ZERO);
        }
    }

    /// How much longer this nest waits for each absent nest. Only meaningful while it has a quorum.
    pub(crate) fn remaining_waits(&self, io: &Io) -> Vec<(NestName, Duration)> {
        let rest = |name: &NestName| {
            let waits =
                self.0.iter().filter(|missing| !missing.only_fenced && missing.name == *name);
            waits.map(|missing| missing.until.since(io.now())).max().unwrap_or_default()
        };
        Self::absent(io).map(|card| (card.name.clone(), rest(&card.name))).collect()
    }

    fn absent(io: &Io) -> impl Iterator<Item = &Card> {
        let gone = |id| io.view().member(id).is_none() && !io.peers().alive().contains(&id);
        let is_up = |card: &Card| card.state == NestState::Up && !card.left;
        let cards = io.peers().roster.cards();
        cards.filter(move |card| (is_up(card) || Self::is_joining_again(card)) && gone(card.id))
    }

    fn is_joining_again(card: &Card) -> bool {
        card.state == NestState::Joining && card.renewed && !card.left
    }

    /// How long a nest that has just disappeared may keep its birds running, at most.
    fn full_wait(io: &Io) -> Duration {
        match io.config.policy {
            Policy::Available => Duration::ZERO,
            _ => io.config.take_over_after,
        }
    }

    fn add_missing(
        &mut self,
        io: &Io,
        id: NestId,
        name: &NestName,
        view: Option<&Arc<View>>,
        by_policy: Duration,
    ) {
        self.0.retain(|missing| missing.id != id);
        let fenced = if io.me.fenced.is_empty() { Duration::ZERO } else { io.config.clock_skew };
        for (wait, only_fenced) in [(by_policy, false), (fenced, true)] {
            if !wait.is_zero() {
                let (name, until, view) = (name.clone(), io.now() + wait, view.cloned());
                self.0.push(MissingNest { id, name, until, only_fenced, view });
            }
        }
    }

    /// Stops waiting for missing nests that are back, or that have been gone for long enough.
    /// Returns whether there were any.
    #[inline]
    pub(crate) fn expire(&mut self, now: Time, peers: &Peers) -> bool {
        let (roster, members) = (&peers.roster, peers.view.members());
        let before = self.0.len();
        self.0.retain(|missing| {
            // Stop waiting for a nest that is back, because it now reports its running birds
            // itself. A restarted nest runs none of them, but doesn't know their tokens either.
            let is_back = |nest: &Member| {
                let is_restarted = !missing.only_fenced && nest.name == missing.name;
                nest.state != NestState::Joining && (nest.id == missing.id || is_restarted)
            };
            let left = || {
                if missing.only_fenced {
                    return roster.card(missing.id).is_some_and(Card::has_left_in_order);
                }
                roster.named(&missing.name).is_none_or(|card| card.id == missing.id && card.left)
            };
            now < missing.until && !members.iter().any(is_back) && !left()
        });
        self.0.len() < before
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether a missing nest owned this name, and may still run its bird.
    pub(crate) fn may_run_on_missing_nest(&self, registry: &Registry, name: &BirdName) -> bool {
        self.is_owned_by_missing_nest(registry, name, false)
    }

    /// Whether an unreachable nest may have issued a greater fencing token for this bird than this
    /// nest would issue now. Tokens are timestamps, and the other nest's clock may be ahead.
    pub(crate) fn may_have_greater_fence(
        &self,
        me: &Me,
        registry: &Registry,
        name: &BirdName,
        species: SpeciesId,
    ) -> bool {
        me.fenced.contains(&species)
            && (self.is_owned_by_missing_nest(registry, name, true)
                || self.is_gained(registry, name, true))
    }

    /// Whether a missing nest may have had this bird to hand over to the name's former owner.
    pub(crate) fn may_be_owed_to_former_owner(&self, registry: &Registry, name: &BirdName) -> bool {
        self.is_gained(registry, name, false)
    }

    /// Whether this nest has gained the name since a missing nest disappeared.
    fn is_gained(&self, registry: &Registry, name: &BirdName, only_fenced: bool) -> bool {
        let waits = self.0.iter().filter(|missing| missing.only_fenced == only_fenced);
        let mut views = waits.flat_map(|missing| &missing.view);
        views.any(|view| owner_in(view, registry, name, name.hash64()) != Some(view.me()))
    }

    fn is_owned_by_missing_nest(
        &self,
        registry: &Registry,
        name: &BirdName,
        only_fenced: bool,
    ) -> bool {
        let owned = |missing: &MissingNest| {
            missing.view.as_ref().is_none_or(|view| {
                let hash = name.hash64();
                // A bird may still be on the nest that has diverted it to another build.
                let diversion = registry.needs(hash, name.as_str()).and_then(Needs::diversion);
                let former = diversion.map(|diversion| diversion.by);
                let nests = [view.owner(hash), owner_in(view, registry, name, hash), former];
                nests.contains(&Some(missing.id))
            })
        };
        self.0.iter().any(|missing| missing.only_fenced == only_fenced && owned(missing))
    }

    #[inline]
    pub(crate) fn deadline(&self) -> Time {
        self.0.iter().map(|missing| missing.until).min().unwrap_or(Time::NEVER)
    }
}

#[cfg(test)]
mod tests {
    use crate::Config;
    use crate::nest::agreement::unreachable::*;
    use crate::nest::io::testing::{bird, nest};

    #[test]
    fn only_the_names_of_a_missing_nest_wait_and_only_for_a_while() {
        let mut io = Io::with_peers(2, Config { policy: Policy::Majority, ..Config::default() });
        let (mut missing, registry, before) =
            (Missing::default(), io.registry(), io.view().clone());
        io.see(1);
        missing.note_disappeared(&io, &before, |_| false);
        for name in (0..30).map(|n| bird(&n.to_string())) {
            let was_its = before.owner(name.hash64()) == Some(NestId(2));
            assert_eq!(missing.may_run_on_missing_nest(&registry, &name), was_its, "{name}");
        }
        assert!(!missing.expire(io.now(), io.peers()));
        assert!(missing.expire(io.now() + io.config.take_over_after, io.peers()));
    }

    #[test]
    fn fenced_birds_wait_for_the_clock_of_a_forgotten_nest_whenever_that_news_comes() {
        for is_news_early in [false, true] {
            let mut io = Io::with_peers(1, Config::default());
            io.me.fenced.insert(SpeciesId(1));
            let before = io.view().clone();
            let forget = |card: &mut Card| {
                card.left = true;
                card.version += Card::VERSION_LEAP;
            };
            if is_news_early {
                io.change_card(1, forget);
            }
            io.see(0);
            let mut member = Missing::default();
            member.note_disappeared(&io, &before, |_| true);
            io.change_card(1, forget);
            let mut joiner = Missing::default();
            joiner.note_absent(&io, |_| None);
            for mut missing in [member, joiner] {
                assert!(!missing.expire(io.now(), io.peers()));
                assert_eq!(missing.deadline(), io.now() + io.config.clock_skew);
            }
        }
    }

    #[test]
    fn all_names_wait_for_a_nest_that_joins_again_until_it_is_in_the_ring() {
        for renewed in [false, true] {
            let mut io =
                Io::with_peers(1, Config { policy: Policy::Majority, ..Config::default() });
            io.change_card(1, |card| (card.state, card.renewed) = (NestState::Joining, renewed));
            io.see(1);
            let (mut missing, registry) = (Missing::default(), io.registry());
            missing.note_from_other_side(&io, io.view().member(NestId(1)).expect("a member"));
            assert!(!missing.expire(io.now(), io.peers()));
            assert_eq!(missing.may_run_on_missing_nest(&registry, &bird("a")), renewed);
            io.change_card(1, |card| card.state = NestState::Up);
            io.see(1);
            assert_eq!(missing.expire(io.now(), io.peers()), renewed);
        }
    }

    #[test]
    fn a_new_nest_waits_as_long_as_the_members_do_and_tells_the_next_one() {
        let config = Config { policy: Policy::Majority, ..Config::default() };
        let (full, short) = (config.take_over_after, Duration::from_secs(1));
        let mut io = Io::with_peers(1, config);
        io.see(0);
        for (told, waits) in [
            (None, full),
            (Some(Duration::MAX), full),
            (Some(short), short),
            (Some(Duration::ZERO), Duration::ZERO),
        ] {
            let mut missing = Missing::default();
            missing.note_absent(&io, |_| told);
            assert_eq!(missing.remaining_waits(&io), [(nest(1), waits)]);
            io.pass(waits);
            assert_eq!(missing.expire(io.now(), io.peers()), !waits.is_zero());
            assert_eq!(missing.remaining_waits(&io), [(nest(1), Duration::ZERO)]);
        }
    }

    #[test]
    fn a_nest_that_is_known_to_join_again_is_awaited_before_it_is_a_member() {
        for renewed in [false, true] {
            let mut io =
                Io::with_peers(1, Config { policy: Policy::Majority, ..Config::default() });
            let before = io.view().clone();
            io.change_card(1, |card| {
                (card.id, card.state, card.renewed) = (NestId(2), NestState::Joining, renewed);
            });
            io.see(0);
            let (mut member, mut joiner) = (Missing::default(), Missing::default());
            member.note_disappeared(&io, &before, |_| true);
            joiner.note_absent(&io, |_| None);
            for missing in [member, joiner] {
                assert_eq!(missing.may_run_on_missing_nest(&io.registry(), &bird("a")), renewed);
            }
        }
    }
}
