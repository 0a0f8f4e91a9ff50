//! Rebalancing: decides when a new nest begins to take over birds, and limits how many birds move
//! at a time.
//!
//! A new nest may have to *wait for a rebalancing*. While it waits, it publishes a weight of 0.
//! That keeps it out of the hash ring, so no birds move to it. Its configured weight is published
//! separately, in the field `due`. Each nest decides by itself when to stop waiting. It then
//! publishes its configured weight, enters the ring, and takes over its share of the birds.

use crate::bugs::{Bug, planted};
use crate::nest::Nest;
use crate::{Answer, Config, Event, Member, NestId, NestState, Rebalancing, ReqId, Time, View};

/// This nest's weight in the hash ring.
#[derive(Debug)]
pub(crate) struct Balance {
    /// This nest's configured weight. While `waits` is true, the nest publishes 0 instead.
    weight: u32,
    /// True while this nest stays out of the hash ring, so that no birds move to it yet.
    waits: bool,
    /// True if this nest may enter the hash ring without further waiting: a user requested a
    /// rebalancing, or another nest dropped out of the ring.
    called: bool,
    /// How many times users of this nest have requested a rebalancing of the flock.
    calls: u64,
    /// When the ring last changed in this nest's view.
    changed: Time,
}

impl Balance {
    pub(crate) const fn new(weight: u32, config: &Config) -> Self {
        Self {
            weight,
            waits: weight > 0 && waits(config),
            called: false,
            calls: 0,
            changed: Time::NEVER,
        }
    }

    /// The values that this nest gossips:
    /// `(current weight, configured weight, number of rebalancing requests)`. The second value is 0
    /// unless this nest is waiting for a rebalancing.
    pub(crate) const fn on_card(&self) -> (u32, u32, u64) {
        if self.waits { (0, self.weight, self.calls) } else { (self.weight, 0, self.calls) }
    }
}

/// Whether the configuration keeps a new nest out of the hash ring at first.
const fn waits(config: &Config) -> bool {
    matches!(config.rebalancing, Rebalancing::Passive) || !config.cool_down.is_zero()
}

impl Nest {
    /// Applies two changes that are delayed because they move birds. Each is applied as soon as it
    /// is due:
    ///
    /// - Publishing this nest's configured weight instead of 0.
    /// - Allowing the switch to `Rule::Balanced`.
    ///
    /// Returns true if the view must be updated.
    pub(crate) fn take_share(&mut self) -> bool {
        let kept = self.io.peers().keeps_plain_ring();
        if kept && (self.registry.is_empty() || self.has_cooled_down()) {
            self.allow_balanced_ring();
        }
        let takes = self.balance.waits && self.io.state() == NestState::Up && self.may_take_share();
        if takes {
            self.balance.waits = false;
            self.write_card();
        }
        takes || kept != self.io.peers().keeps_plain_ring()
    }

    pub(crate) const fn delays_rebalancing(&self) -> bool {
        waits(&self.io.config)
    }

    fn has_cooled_down(&self) -> bool {
        self.io.config.rebalancing == Rebalancing::Active && self.io.now() >= self.cooled_at()
    }

    /// Decides whether this nest stays out of the hash ring at first. Called when it becomes `Up`.
    /// Earlier requests to rebalance are discarded.
    pub(crate) fn begin_to_wait(&mut self) {
        self.balance.called = false;
        self.inherit_rule();
        self.balance.waits = self.balance.weight > 0
            && waits(&self.io.config)
            && !planted(Bug::HastyShares)
            && !self.may_take_share();
    }

    fn may_take_share(&self) -> bool {
        self.balance.called
            // There is no reason to wait if the flock has no birds to move.
            || self.registry.records() == 0
            || !self.has_another_a_share()
            || self.has_cooled_down()
    }

    fn cooled_at(&self) -> Time {
        self.balance.changed + self.io.config.cool_down
    }

    /// Whether another nest is up with a weight above 0. Reads the gossiped metadata, because the
    /// view may lag.
    fn has_another_a_share(&self) -> bool {
        self.io.peers().alive().iter().any(|&id| {
            let card = self.io.peers().roster.card(id);
            card.is_some_and(|card| card.state == NestState::Up && card.weight > 0 && !card.left)
        })
    }

    /// When the cool-down ends and this nest may enter the hash ring, if it is waiting for that.
    pub(crate) fn share_at(&self) -> Time {
        let by_time = self.io.config.rebalancing == Rebalancing::Active;
        if self.balance.waits && self.io.state() == NestState::Up && by_time {
            self.cooled_at()
        } else {
            Time::NEVER
        }
    }

    /// Restarts the cool-down for a nest that rejoins under a new ID. The cool-down is the time for
    /// which the hash ring must be stable before this nest enters it.
    pub(crate) const fn forget_ring(&mut self) {
        self.balance.changed = Time::NEVER;
    }

    /// Reports the weights that changed between two views, and restarts the cool-down if the hash
    /// ring changed. If another nest dropped out of the ring, birds move anyway, so this nest stops
    /// waiting to enter the ring.
    pub(crate) fn note_shares(&mut self, before: &View, view: &View) {
        if !before.ring().is_same(view.ring()) {
            self.balance.changed = self.io.now();
        }
        let is_up = |view: &View, id| view.member(id).is_some_and(|m| m.state == NestState::Up);
        let have = before.members().iter().filter(|m| m.state == NestState::Up && m.weight > 0);
        let mut others = have.filter(|m| m.id != self.io.id());
        if self.balance.waits && is_up(before, self.io.id()) && others.any(|m| !is_up(view, m.id)) {
            self.balance.called = true;
        }
        for member in view.members().iter().filter(|m| m.state != NestState::Joining) {
            let changed = before
                .member(member.id)
                .is_some_and(|old| old.state != NestState::Joining && old.weight != member.weight);
            if changed {
                let (nest, weight) = (member.name.clone(), member.weight);
                self.io.report(Event::ShareChanged { nest, weight });
            }
        }
    }

    /// Whether this nest is waiting for a rebalancing, and nest `id` has just requested one.
    ///
    /// `calls` is the request counter that `id` publishes, and an increase means a new request. The
    /// first value seen from a nest is only a baseline, because it may count old requests.
    pub(crate) fn is_called_by(&self, id: NestId, calls: u64) -> bool {
        (self.balance.waits || self.io.peers().keeps_plain_ring())
            && self.io.peers().roster.card(id).is_some_and(|card| calls > card.rebalances)
            && !planted(Bug::DeafShares)
    }

    pub(crate) fn on_called(&mut self) {
        // A joining nest ignores requests to rebalance. It decides whether to enter the hash ring
        // when it becomes `Up`.
        self.balance.called |= self.io.state() == NestState::Up;
        self.allow_balanced_ring();
    }

    /// Handles a user's request to rebalance, which makes all waiting nests enter the hash ring.
    /// The request is published in this nest's metadata, because gossip also reaches nests that
    /// have no link to this one.
    pub(crate) fn on_rebalance(&mut self, req: ReqId) {
        if self.io.peers().is_leaving {
            return self.io.answer(req, Answer::Leaving);
        }
        let waits = |m: &&Member| m.state == NestState::Up && m.due > 0;
        let waiting =
            self.io.view().members().iter().filter(waits).map(|m| m.name.clone()).collect();
        self.balance.calls += 1;
        self.on_called();
        self.write_card();
        self.io.answer(req, Answer::Rebalancing { waiting });
    }

    /// Handles a user's request to change this nest's weight.
    pub(crate) fn on_weigh(&mut self, req: ReqId, weight: u32) {
        if self.io.peers().is_leaving {
            return self.io.answer(req, Answer::Leaving);
        }
        self.balance.weight = weight;
        // A nest with a weight of 0 gets no birds, so it has no rebalancing to wait for. A later
        // increase of the weight takes effect at once.
        self.balance.waits &= weight > 0;
        self.write_card();
        self.io.answer(req, Answer::Weighed);
    }
}
