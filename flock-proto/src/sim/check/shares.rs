//! Invariants of rebalancing: when a new nest may take over its share of the birds, and when it
//! must.

use std::time::Duration;

use crate::sim::check::Checks;
use crate::sim::world::World;
use crate::{Member, NestState, Rebalancing, Time, View};

/// How long a rebalance request may take to reach all nests. For this long after the request, any
/// nest may take over its share of the birds.
const ON_ITS_WAY: Duration = Duration::from_secs(30);

/// The facts from which the checks decide whether a new nest may, or must, take over its share of
/// the birds.
#[derive(Debug, Default)]
pub(super) struct Due {
    /// Whether the nest must take over its share of the birds. Set when a user asks for a
    /// rebalance, or when another nest leaves the ring while this nest is up.
    must: bool,
    changed: Option<Time>,
}

fn has_share(member: &Member) -> bool {
    member.state == NestState::Up && member.weight > 0
}

/// Iterates over the other nests that own a part of the hash ring.
fn others(view: &View) -> impl Iterator<Item = &Member> {
    view.members().iter().filter(|m| m.id != view.me() && has_share(m))
}

fn is_there(view: &View, member: &Member) -> bool {
    view.member(member.id).is_some_and(|m| m.state == NestState::Up)
}

/// Returns whether the view's own nest owns a part of the hash ring, and whether it is up.
fn me(view: &View) -> (bool, bool) {
    let me = view.member(view.me());
    let up = me.is_some_and(|me| me.state == NestState::Up);
    (up && me.is_some_and(has_share), up)
}

impl Checks {
    /// Records that a user asked for a rebalance. `up` lists the hosts whose nests must now take
    /// over their shares of the birds. For joining nests this is optional.
    pub(in crate::sim) fn on_rebalance_request(&mut self, up: &[usize]) {
        self.rebalance_requested_at = Some(self.now);
        self.is_rebalance_open = true;
        // After a fault, don't require the rebalance to happen: the requesting nest may die before
        // it has told any other nest.
        for host in up.iter().filter(|_| !self.has_had_fault) {
            self.shares.entry(*host).or_default().must = true;
        }
    }
}

impl World {
    /// Checks invariant I18: a new nest takes over its share of the birds only if one of these
    /// holds:
    ///
    /// - Its cool-down has passed, and it doesn't use `Rebalancing::Passive`.
    /// - A user asked for a rebalance.
    /// - A nest in the ring has gone.
    /// - There are no birds, or no other nests in the ring.
    pub(in crate::sim) fn check_share(&mut self, host: usize, before: Option<&View>, after: &View) {
        let now = self.now;
        let due = self.checks.shares.entry(host).or_default();
        let changed = due.changed;
        if before.is_none_or(|before| !before.ring().is_same(after.ring())) {
            due.changed = Some(now);
        }
        let (had, was_up) = before.map_or((false, false), me);
        let (has, is_up) = me(after);
        // True if a nest that owned bird names has left. A nest whose weight was set to 0 owns no
        // names any more, but hasn't left.
        let went =
            was_up && before.is_some_and(|before| others(before).any(|m| !is_there(after, m)));
        due.must = is_up && (due.must || went);
        if !has {
            return;
        }
        let must = std::mem::take(&mut due.must);
        let cooled = changed.is_some_and(|at| now >= at + self.config.cool_down);
        let by_time = !self.is_passive(host) && (self.config.cool_down.is_zero() || cooled);
        // A partition can hold a request up for any time.
        let asked = self.checks.rebalance_requested_at.is_some_and(|at| now < at + ON_ITS_WAY)
            || (self.checks.is_rebalance_open && self.checks.has_had_fault);
        let idle = self.hosts[host].nest.as_ref().is_some_and(|nest| nest.records() == 0);
        let alone = others(after).next().is_none();
        if !(had || by_time || must || asked || idle || alone) {
            let what = format!("host {host} took its share without a reason");
            self.checks.fail("I18", what);
        }
    }

    /// Checks invariant L6: every nest that must take over its share of the birds has done so.
    pub(super) fn shares_taken(&self) -> Result<(), (&'static str, String)> {
        for (i, host) in self.hosts.iter().enumerate() {
            let Some(nest) = &host.nest else { continue };
            let view = nest.view();
            if view.member(view.me()).is_none_or(|me| me.due == 0) {
                continue;
            }
            let must = self.checks.shares.get(&i).is_some_and(|due| due.must);
            let alone = !view.members().iter().any(has_share);
            if must || alone || nest.records() == 0 || !self.is_passive(i) {
                return Err(("L6", format!("host {i} still waits for its share")));
            }
        }
        Ok(())
    }

    /// Whether the nest on this host takes over birds only when a user asks for a rebalance.
    pub(in crate::sim) fn is_passive(&self, host: usize) -> bool {
        let some = !self.passive_by_halves || host % 2 == 1;
        some && self.config.rebalancing == Rebalancing::Passive
    }
}
