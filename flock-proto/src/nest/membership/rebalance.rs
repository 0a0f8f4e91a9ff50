//! Rebalancing: decides when a new nest begins to take over birds.
//!
//! A new nest may have to *wait for a rebalancing*. While it waits, it publishes a weight of 0.
//! That keeps it out of the hash ring, so no birds move to it. Its configured weight is published
//! separately, in the field `due`. Each nest decides by itself when to stop waiting. It then
//! publishes its configured weight, enters the ring, and takes over its share of the birds.

use crate::bugs::{Bug, planted};
use crate::nest::io::Io;
use crate::nest::io::peers::Peers;
use crate::registry::Registry;
use crate::{Config, Event, NestId, NestState, Rebalancing, Time, View};

/// This nest's weight in the hash ring.
#[derive(Debug)]
pub(crate) struct Balance {
    /// This nest's configured weight. While `waits` is true, the nest publishes 0 instead.
    weight: u32,
    /// True while this nest stays out of the hash ring, so that no birds move to it yet.
    waits: bool,
    /// True if this nest may enter the hash ring without further waiting: a user requested a
    /// rebalancing, or another nest dropped out of the ring.
    is_rebalance_requested: bool,
    /// How many times users of this nest have requested a rebalancing of the flock.
    rebalance_requests: u64,
    /// When the ring last changed in this nest's view.
    changed: Time,
}

impl Balance {
    pub(crate) const fn new(weight: u32, config: &Config) -> Self {
        Self {
            weight,
            waits: weight > 0 && delays_rebalancing(config),
            is_rebalance_requested: false,
            rebalance_requests: 0,
            changed: Time::NEVER,
        }
    }

    /// The values that this nest gossips:
    /// `(current weight, configured weight, number of rebalancing requests)`. The second value is 0
    /// unless this nest is waiting for a rebalancing.
    pub(super) const fn on_card(&self) -> (u32, u32, u64) {
        if self.waits {
            (0, self.weight, self.rebalance_requests)
        } else {
            (self.weight, 0, self.rebalance_requests)
        }
    }
}

/// Whether the configuration keeps a new nest out of the hash ring at first.
const fn delays_rebalancing(config: &Config) -> bool {
    matches!(config.rebalancing, Rebalancing::Passive) || !config.cool_down.is_zero()
}

impl Balance {
    /// Ends the wait for this nest's share, if that is due. Returns whether it has, so that the card
    /// must be written again.
    #[inline]
    pub(crate) fn take_share(&mut self, io: &Io, registry: &Registry) -> bool {
        let takes = self.waits && io.state() == NestState::Up && self.may_take_share(io, registry);
        self.waits &= !takes;
        takes
    }

    fn has_cooled_down(&self, now: Time, config: &Config) -> bool {
        config.rebalancing == Rebalancing::Active && now >= self.cooled_at(config)
    }

    /// Decides whether this nest stays out of the hash ring at first. Called when it becomes `Up`.
    /// Earlier requests to rebalance are discarded.
    pub(crate) fn begin_to_wait(&mut self, io: &Io, registry: &Registry) {
        self.is_rebalance_requested = false;
        self.waits = self.weight > 0
            && delays_rebalancing(&io.config)
            && !planted(Bug::HastyShares)
            && !self.may_take_share(io, registry);
    }

    fn may_take_share(&self, io: &Io, registry: &Registry) -> bool {
        if io.peers().is_unreached {
            return false;
        }
        self.is_rebalance_requested
            // There is no reason to wait if the flock has no birds to move.
            || registry.records() == 0
            || !Self::has_another_a_share(io.peers())
            || self.has_cooled_down(io.now(), &io.config)
    }

    fn cooled_at(&self, config: &Config) -> Time {
        self.changed + config.cool_down
    }

    /// Whether another nest is up with a weight above 0. Reads the gossiped metadata, because the
    /// view may lag.
    fn has_another_a_share(peers: &Peers) -> bool {
        peers.alive().iter().any(|&id| {
            let card = peers.roster.card(id);
            card.is_some_and(|card| card.state == NestState::Up && card.weight > 0 && !card.left)
        })
    }

    /// When the cool-down ends and this nest may enter the hash ring, if it is waiting for that.
    #[inline]
    pub(crate) fn share_at(&self, peers: &Peers, config: &Config) -> Time {
        let by_time = config.rebalancing == Rebalancing::Active;
        if self.waits && peers.state == NestState::Up && !peers.is_unreached && by_time {
            self.cooled_at(config)
        } else {
            Time::NEVER
        }
    }

    /// Restarts the cool-down for a nest that rejoins under a new ID. The cool-down is the time for
    /// which the hash ring must be stable before this nest enters it.
    pub(crate) const fn forget_ring(&mut self) {
        self.changed = Time::NEVER;
    }

    /// Reports the weights that changed between two views, and restarts the cool-down if the hash
    /// ring changed. If another nest dropped out of the ring, birds move anyway, so this nest stops
    /// waiting to enter the ring.
    pub(crate) fn note_shares(&mut self, io: &mut Io, before: &View, view: &View) {
        if !before.ring().is_same(view.ring()) {
            self.changed = io.now();
        }
        let is_up = |view: &View, id| view.member(id).is_some_and(|m| m.state == NestState::Up);
        let have = before.members().iter().filter(|m| m.state == NestState::Up && m.weight > 0);
        let mut others = have.filter(|m| m.id != io.id());
        if self.waits && is_up(before, io.id()) && others.any(|m| !is_up(view, m.id)) {
            self.is_rebalance_requested = true;
        }
        for member in view.members().iter().filter(|m| m.state != NestState::Joining) {
            let changed = before
                .member(member.id)
                .is_some_and(|old| old.state != NestState::Joining && old.weight != member.weight);
            if changed {
                let (nest, weight) = (member.name.clone(), member.weight);
                io.report(Event::ShareChanged { nest, weight });
            }
        }
    }

    /// Whether this nest is waiting for a rebalancing, and nest `id` has just requested one.
    ///
    /// `rebalance_requests` is the request counter that `id` publishes, and an increase means a new
    /// request. The first value seen from a nest is only a baseline, because it may count old
    /// requests.
    pub(crate) fn is_rebalance_requested_by(
        &self,
        peers: &Peers,
        id: NestId,
        rebalance_requests: u64,
    ) -> bool {
        self.waits
            && peers.roster.card(id).is_some_and(|card| rebalance_requests > card.rebalances)
            && !planted(Bug::DeafShares)
    }

    pub(crate) fn on_rebalance_requested(&mut self, io: &Io) {
        // A joining nest ignores requests to rebalance. It decides whether to enter the hash ring
        // when it becomes `Up`.
        self.is_rebalance_requested |= io.state() == NestState::Up;
    }

    /// Counts a local user's request to rebalance. Peers see the count on this nest's card.
    pub(crate) fn request_rebalance(&mut self, io: &Io) {
        self.rebalance_requests += 1;
        self.on_rebalance_requested(io);
    }

    pub(crate) fn set_weight(&mut self, weight: u32) {
        self.weight = weight;
        // A nest with a weight of 0 gets no birds, so it has no rebalancing to wait for. A later
        // increase of the weight takes effect at once.
        self.waits &= weight > 0;
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use crate::SpeciesId;
    use crate::nest::io::testing::bird;
    use crate::nest::membership::rebalance::*;

    const WEIGHT: u32 = 3;

    fn passive() -> Config {
        Config { rebalancing: Rebalancing::Passive, ..Config::default() }
    }

    /// A nest that has just come up in a flock with a bird. Peers 1 and 2 are members, and peer 3
    /// isn't yet.
    fn newcomer(config: Config) -> (Io, Registry, Balance) {
        let mut io = Io::with_peers(3, config);
        io.see_alive([1, 2]);
        let (mut registry, mut balance) = (io.registry(), Balance::new(WEIGHT, &io.config));
        registry.start(&bird("a"), SpeciesId(1), &[], 1, io.stamp());
        balance.begin_to_wait(&io, &registry);
        (io, registry, balance)
    }

    fn change_view(balance: &mut Balance, io: &mut Io, change: impl FnOnce(&mut Io)) {
        let before = io.view().clone();
        change(io);
        io.see_alive([]);
        let view = io.view().clone();
        balance.note_shares(io, &before, &view);
    }

    #[test]
    fn a_passive_nest_publishes_its_weight_only_after_a_request_that_follows_its_join() {
        let (mut io, registry, mut balance) = newcomer(passive());
        balance.on_rebalance_requested(&io);
        balance.begin_to_wait(&io, &registry);
        change_view(&mut balance, &mut io, |io| io.hear(3));
        io.pass(Duration::from_secs(3600));
        assert!(!balance.take_share(&io, &registry));
        assert_eq!(balance.on_card(), (0, WEIGHT, 0));
        balance.request_rebalance(&io);
        assert!(balance.take_share(&io, &registry));
        assert_eq!(balance.on_card(), (WEIGHT, 0, 1));
    }

    #[test]
    fn a_nest_does_not_wait_if_there_is_no_bird_or_no_other_nest_to_run_it() {
        let (io, _, mut balance) = newcomer(passive());
        let empty = io.registry();
        assert!(balance.take_share(&io, &empty));

        let (mut io, registry, mut balance) = newcomer(passive());
        for (peer, takes) in [(1, false), (2, true)] {
            io.change_card(peer, |card| card.weight = 0);
            assert_eq!(balance.take_share(&io, &registry), takes, "peer {peer}");
        }
    }

    #[test]
    fn each_change_of_the_ring_restarts_the_cool_down() {
        let cool_down = Duration::from_secs(10);
        let (mut io, registry, mut balance) = newcomer(Config { cool_down, ..Config::default() });
        change_view(&mut balance, &mut io, |io| io.hear(3));
        io.pass(cool_down / 2);
        change_view(&mut balance, &mut io, |io| io.change_card(3, |card| card.weight = 2));
        assert_eq!(balance.share_at(io.peers(), &io.config), io.now() + cool_down);
        for takes in [false, true] {
            io.pass(cool_down / 2);
            change_view(&mut balance, &mut io, |_| {});
            assert_eq!(balance.take_share(&io, &registry), takes);
        }
        assert_eq!(balance.share_at(io.peers(), &io.config), Time::NEVER);
    }

    #[test]
    fn the_wait_ends_when_a_nest_with_a_share_goes_because_birds_move_anyway() {
        for (weight, takes) in [(0, false), (1, true)] {
            let (mut io, registry, mut balance) = newcomer(passive());
            change_view(&mut balance, &mut io, |io| io.change_card(2, |card| card.weight = weight));
            change_view(&mut balance, &mut io, |io| io.lose(2));
            assert_eq!(balance.take_share(&io, &registry), takes, "weight {weight}");
        }
    }
}
