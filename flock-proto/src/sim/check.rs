//! The invariants that the simulator checks. Their numbers refer to the list in
//! `tests/exploration/simulator/README.md`.
//!
//! - `check/instances.rs`: one instance of each bird, growing fencing tokens, restart limits, no
//!   resurrection.
//! - `check/calls.rs`: calls and casts.
//! - `check/views.rs`: views and the ring, and who may take over a bird.
//! - `check/confirmations.rs`: a bird moves only in a view that all members have entered.
//! - `check/quorum.rs`: flocks in which only a majority continues after a partition.
//! - `check/shares.rs`: when new nests take over their share of the birds.
//! - `check/reminders.rs`: reminders fire.
//! - `check/requests.rs`: the answers that users receive.
//! - `check/order.rs`: these answers fit one order.
//! - `check/states.rs`: the state that birds keep when they move.
//! - `check/convergence.rs`: what must hold after all faults have ended.
//!
//! Most invariants are checked only when an event could break them, which keeps the checks cheap.

mod calls;
mod confirmations;
mod convergence;
mod instances;
mod order;
mod quorum;
mod reminders;
mod requests;
mod shares;
mod states;
mod stops;
mod views;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

pub(super) use crate::sim::check::calls::OpenCall;
use crate::sim::check::instances::RunningInstance;
use crate::sim::check::quorum::Flocks;
use crate::sim::check::shares::Due;
use crate::sim::check::states::Remembered;
use crate::sim::check::stops::MayBeFreed;

use crate::sim::world::START;
use crate::{BirdName, Config, Dot, Fence, Fingerprint, NestId, NestName, Time};

/// A broken invariant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Broken {
    /// The number of the invariant, as listed in `tests/exploration/simulator/README.md`.
    pub invariant: &'static str,
    /// A description of the violation.
    pub what: String,
    /// When the invariant broke, as simulated time since the start.
    pub at: Duration,
}

/// How long the checks allow temporary violations after a fault or a change of membership.
const SETTLING: Duration = Duration::from_secs(12);

#[derive(Debug, Default)]
pub(super) struct Checks {
    broken: Option<Broken>,
    now: Time,
    /// Whether a nest has died or the flock may have been split, since it last converged. A nest
    /// that leaves without handing over all its birds counts as dead.
    has_had_fault: bool,
    /// Whether the flock may have been split in that time, so that a bird may have two instances.
    /// Deaths alone don't set it.
    may_be_split: bool,
    /// Until this time, a nest may still expect records from the other side of the last split.
    split_remembered_until: Time,
    /// When links have begun to drop frames silently, in that time.
    pub(super) deafened: Vec<Time>,
    /// Whether a nest has reported another as dead in that time, or has lacked a quorum. The dead
    /// one may be a leaver whose last frames were lost.
    pub(super) has_missed_nests: bool,
    /// When each host has entered a view, in that time.
    view_changes: Vec<(usize, Time)>,
    pub(super) order: order::History,
    pub(super) views: confirmations::ViewHistory,
    /// When a fault other than a freeze last began or ended, or a view last changed.
    disturbed: Time,
    /// When each machine that was suspended resumes.
    pub(super) resumed: BTreeMap<usize, Time>,
    /// The end of each host's last freeze.
    thawed: BTreeMap<usize, Time>,
    /// When two hosts last lost their connection while other hosts could still reach both.
    pair_cut_at: Time,
    /// The longest delay that a link has had since the flock last converged.
    pub(super) slowest: Duration,
    /// For each bird, when it last began to hatch with an injected delay. If it has asked for another
    /// build, this is the latest time at which it should move, which may lie in the future.
    delayed: BTreeMap<BirdName, Time>,
    /// When each bird last asked for another build. Its open requests then go to its new owner.
    pub(super) diverted: BTreeMap<BirdName, Time>,
    /// Whether some clocks differ by more than the allowed limit. After a crash, a bird may then
    /// get a lower fencing token than before.
    pub(super) skewed: bool,
    /// Whether a live nest may have been declared dead since the flock last converged.
    pub(super) partitioned: bool,
    /// Whether a nest rejoined after the other nests had garbage-collected its incarnation.
    pub(super) renewed: bool,
    /// Whether a nest was ever garbage-collected while the flock was partitioned.
    has_retired_in_partition: bool,

    /// The running instances of each bird.
    instances: BTreeMap<BirdName, Vec<RunningInstance>>,
    doubled: BTreeSet<BirdName>,
    /// For each bird name: the operation that started the bird, the highest fencing token, and the
    /// host that issued the token.
    fences: BTreeMap<BirdName, (Dot, Fence, usize)>,
    /// The recent crashes of each bird, with the operation that started the bird.
    crashes: BTreeMap<BirdName, (Dot, Vec<Time>)>,
    /// When to check next whether nests without a majority have stopped their birds.
    pub(super) minorities_at: Time,
    /// For each bird, the calls that it has handled. Used to detect lost state, because a simulated
    /// bird's state is the set of these calls.
    pub(super) remembered: Remembered,
    pub(super) reminders: reminders::Expected,
    births: BTreeMap<Dot, BirdName>,
    births_of: BTreeMap<BirdName, BTreeSet<Dot>>,
    /// The bird that hatched last under each name.
    last_births: BTreeMap<BirdName, Dot>,
    /// Birds that were ended because their nest left without handing them over.
    left_behind: BTreeSet<BirdName>,
    /// The names whose start had not reached all nests when the nest that executed it died, since the
    /// flock last converged.
    started_by_dead_nest: BTreeSet<BirdName>,
    /// Birds that every nest knows to be dead, identified by their start operations.
    known_dead: BTreeSet<Dot>,
    /// Birds that ended permanently, identified by their start operations. Some nests may still
    /// believe that they are alive.
    ended: BTreeSet<Dot>,
    /// The birds that existed when the flock last converged, by their start operations. A later
    /// request to start or stop a bird removes its entry.
    at_convergence: BTreeMap<BirdName, Dot>,
    pub(super) may_be_freed: MayBeFreed,
    /// When each host's nest was told to leave.
    leaving: BTreeMap<usize, Time>,

    made: BTreeMap<u64, OpenCall>,
    due: BTreeSet<(Time, u64)>,
    handled: BTreeSet<u64>,
    /// The highest message number handled so far, by sending host and bird. Redirected messages
    /// don't count. After a fault, a bird may run on two hosts, so the key then includes the bird's
    /// host too.
    in_order: BTreeMap<(usize, BirdName, Option<usize>), u64>,

    owners: BTreeMap<Fingerprint, Vec<Option<NestName>>>,
    /// The current view of each host, and when the host adopted the view.
    entered: BTreeMap<usize, (Fingerprint, Time)>,
    /// For each host, the other hosts in its view, and when each of them last entered the view.
    sees: BTreeMap<usize, BTreeMap<usize, Time>>,
    /// The nests that each host has met, directly or through other nests.
    met: BTreeMap<usize, BTreeSet<NestId>>,
    flocks: Flocks,
    /// When each host's nest entered the state `Up`.
    up: BTreeMap<usize, Time>,
    /// When each nest was last *settled* in each of its earlier views. A nest is settled while all
    /// members have confirmed its current view.
    settled: BTreeMap<(NestId, Fingerprint), Time>,
    /// Like `settled`, but holds only the latest entry of each host. When the host's nest settles
    /// in another view, the old entry moves to `settled`.
    settled_now: Vec<Option<((NestId, Fingerprint), Time)>>,
    refused: BTreeMap<(BirdName, Fence), u32>,

    /// For each host, whether its nest must take over its share of the birds.
    shares: BTreeMap<usize, Due>,
    /// When a user last asked all nests to take over their shares of the birds.
    rebalance_requested_at: Option<Time>,
    /// Whether the flock hasn't converged since then.
    is_rebalance_open: bool,
}

impl Checks {
    pub(super) fn new() -> Self {
        Self { now: START, disturbed: START, minorities_at: START, ..Self::default() }
    }

    pub(super) const fn broken(&self) -> Option<&Broken> {
        self.broken.as_ref()
    }

    /// Records a broken invariant. Only the first broken invariant counts, because it may have
    /// caused the later ones.
    pub(super) fn fail(&mut self, invariant: &'static str, what: String) {
        if self.broken.is_none() {
            self.broken = Some(Broken { invariant, what, at: self.now.since(START) });
        }
    }

    pub(super) const fn has_had_fault(&self) -> bool {
        self.has_had_fault
    }

    pub(super) const fn may_be_split(&self) -> bool {
        self.may_be_split || self.partitioned
    }

    pub(super) const fn on_time(&mut self, now: Time) {
        self.now = now;
    }

    /// Records a fault after which two instances of a bird may coexist.
    pub(super) fn on_fault(&mut self) {
        self.on_death();
        self.may_be_split = true;
        // Birds that ended may come back, because every nest that knew they had ended may now be
        // unreachable.
        self.ended.clear();
    }

    /// Records that a nest is gone with all that only it had.
    const fn on_death(&mut self) {
        self.has_had_fault = true;
        self.disturbed = self.now;
    }

    /// Records the end of a fault, or another change after which the flock needs time to settle.
    pub(super) const fn on_disturbance(&mut self) {
        self.disturbed = self.now;
    }

    pub(super) fn on_freeze(&mut self, host: usize, until: Time) {
        self.thawed.insert(host, until);
    }

    /// Records that two hosts lost their connection.
    pub(super) const fn on_pair_cut(&mut self, now: Time) {
        self.disturbed = self.now;
        self.pair_cut_at = now;
    }

    pub(super) fn on_delay(&mut self, name: &BirdName, now: Time) {
        self.delayed.insert(name.clone(), now);
    }

    pub(super) fn on_leave(&mut self, host: usize, now: Time) {
        self.now = now;
        self.disturbed = now;
        self.leaving.insert(host, now);
    }

    pub(super) fn on_boot(&mut self, host: usize, now: Time) {
        self.now = now;
        self.disturbed = self.disturbed.max(now);
        self.entered.remove(&host);
        self.up.remove(&host);
        self.shares.remove(&host);
        self.sees.remove(&host);
        self.met.remove(&host);
        self.flocks.on_boot(host);
        for others in self.sees.values_mut() {
            others.remove(&host);
        }
    }

    /// Whether the flock has had time to settle since the last fault or change of membership.
    fn has_stabilized(&self) -> bool {
        let last = self.thawed.values().copied().fold(self.disturbed, Time::max);
        self.now > last + SETTLING
    }

    /// Makes the checks strict again once the flock has converged after a fault.
    pub(super) fn on_converged(&mut self) {
        self.reset_expected_states();
        self.flocks.unite();
        if self.may_be_split() {
            self.split_remembered_until = self.now + Config::default().aftermath;
        }
        (self.partitioned, self.may_be_split) = (false, false);
        self.has_missed_nests = false;
        self.started_by_dead_nest.clear();
        self.deafened.clear();
        self.view_changes.clear();
        self.is_rebalance_open = false;
        if std::mem::take(&mut self.has_had_fault) {
            // During the fault, several instances of a bird may have counted their crashes
            // separately, so the total is unknown.
            self.crashes.clear();
        }
        self.refused.clear();
        self.settled.retain(|_, at| self.now < *at + Duration::from_secs(60));
        for settled in &mut self.settled_now {
            settled.take_if(|(_, at)| self.now >= *at + Duration::from_secs(60));
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::sim::check::*;

    #[test]
    fn the_time_to_settle_begins_at_the_end_of_a_freeze_whatever_happens_during_it() {
        let mut checks = Checks::new();
        let thaw = START + Duration::from_secs(10);
        checks.on_freeze(0, thaw);
        checks.on_disturbance();
        checks.on_time(thaw + SETTLING);
        assert!(!checks.has_stabilized());
        checks.on_time(thaw + SETTLING + Duration::from_millis(1));
        assert!(checks.has_stabilized());
    }
}
