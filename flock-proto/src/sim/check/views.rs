//! Invariants of views and the ring, and of who may take over a bird.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::sim::check::Checks;
use crate::sim::world::World;
use crate::{BirdName, Fence, Fingerprint, NestId, NestName, NestState, Time, View};

/// How many hashes the checks sample when they compare the owners in two rings.
const PROBES: u64 = 16;

/// The maximum number of times that an instance's hand-over may be rejected. A rejection requires a
/// view change, so a higher count indicates an endless loop.
const REFUSALS: u32 = 30;

/// How long it may take until all joining nests know that another nest came up.
const NEWS: Duration = Duration::from_secs(3);

fn probes() -> impl Iterator<Item = u64> {
    (1..=PROBES).map(|i| i.wrapping_mul(0x2357_1113_1719_2329))
}

fn owner_name(view: &View, hash: u64) -> Option<NestName> {
    view.owner(hash).and_then(|id| view.member(id)).map(|member| member.name.clone())
}

fn weight_in_ring(view: &View, name: &NestName) -> u32 {
    let its = view.members().iter().filter(|m| m.name == *name);
    its.map(|m| view.ring().weight(m.id)).max().unwrap_or_default()
}

impl Checks {
    /// Checks the ring and its owners when a host enters another view.
    pub(in crate::sim) fn on_view(&mut self, host: usize, before: Option<&View>, after: &View) {
        if before.is_some_and(|before| before.fingerprint() == after.fingerprint()) {
            return;
        }
        self.on_disturbance();
        self.entered.insert(host, (after.fingerprint(), self.now));
        self.view_changes.push((host, self.now));
        self.check_same_owners(after);
        if let Some(before) = before {
            self.check_moves(before, after);
        }
    }

    /// Checks invariant I3: nests with the same members agree on the owner of every name.
    fn check_same_owners(&mut self, view: &View) {
        let owners: Vec<_> = probes().map(|hash| owner_name(view, hash)).collect();
        let known = self.owners.entry(view.fingerprint()).or_insert_with(|| owners.clone());
        if *known != owners {
            let what = format!("the same members have different owners: {known:?} and {owners:?}");
            self.fail("I3", what);
        }
    }

    /// Checks invariant I2: a name changes its owner only if the new owner joined or gained weight,
    /// or the old owner left or lost weight.
    fn check_moves(&mut self, before: &View, after: &View) {
        for hash in probes() {
            let (from, to) = (owner_name(before, hash), owner_name(after, hash));
            if from == to {
                continue;
            }
            let grows =
                |name: &NestName| weight_in_ring(before, name) < weight_in_ring(after, name);
            let shrinks =
                |name: &NestName| weight_in_ring(before, name) > weight_in_ring(after, name);
            let came = to.as_ref().is_some_and(grows);
            let went = from.as_ref().is_some_and(shrinks);
            let nobody = from.is_none() || to.is_none();
            if !came && !went && !nobody {
                let what =
                    format!("{hash:x} moved from {from:?} to {to:?} without a change of either");
                return self.fail("I2", what);
            }
        }
    }

    /// Records that a nest has to rejoin, because the other nests garbage-collected its
    /// incarnation. Checks invariant L1: this happens only after a partition.
    pub(in crate::sim) fn on_renewed(&mut self) {
        self.renewed = true;
        if !self.may_be_split() {
            self.fail("L1", "a nest was retired without a long absence".to_owned());
        }
    }

    /// Records that a nest is settled at this moment: all members have confirmed its view.
    pub(in crate::sim) fn on_settled(&mut self, host: usize, nest: NestId, view: Fingerprint) {
        let now = self.now;
        if self.settled_now.len() <= host {
            self.settled_now.resize(host + 1, None);
        }
        let last = self.settled_now[host].get_or_insert(((nest, view), now));
        if last.0 != (nest, view) {
            let (was, at) = std::mem::replace(last, ((nest, view), now));
            self.settled.insert(was, at);
        }
        last.1 = now;
    }

    /// Returns the last time at which the nest had this view and all members had confirmed it.
    fn settled_at(&self, nest: NestId, view: Fingerprint) -> Option<Time> {
        let now = self.settled_now.iter().flatten().filter(|(of, _)| *of == (nest, view));
        let before = self.settled.get(&(nest, view));
        now.map(|(_, at)| at).chain(before).max().copied()
    }

    /// Checks invariant I15: a bird moves only after all members have confirmed the view of its new
    /// owner.
    pub(in crate::sim) fn on_depart(
        &mut self,
        host: usize,
        name: &BirdName,
        owner: Option<NestId>,
        view: &View,
    ) {
        let Some(owner) = owner else {
            return self.fail("I15", format!("{name} leaves service without a new owner"));
        };
        let entered = self.entered.get(&host);
        let since = entered.filter(|(of, _)| *of == view.fingerprint()).map(|(_, at)| *at);
        let settled = self.settled_at(owner, view.fingerprint());
        if settled < since || settled.is_none() {
            let what = format!("{name} leaves host {host} for nest {owner}, which was not settled");
            self.fail("I15", what);
        }
    }

    /// Counts a rejected hand-over, and checks invariant I13: a hand-over isn't retried endlessly.
    pub(in crate::sim) fn on_refused(&mut self, name: &BirdName, fence: Fence) {
        let count = self.refused.entry((name.clone(), fence)).or_default();
        *count += 1;
        if *count > REFUSALS {
            self.fail(
                "I13",
                format!("{name} with {fence:?} was rejected more than {REFUSALS} times"),
            );
        }
    }
}

impl World {
    /// Checks invariant I16: a joining nest becomes `Up` only after all other `Up` nests have added
    /// it to their views. Nests that only just became `Up` themselves are exempt, because they may
    /// not have heard of the joining nest yet.
    pub(in crate::sim) fn check_up(&mut self, host: usize, before: Option<&View>, after: &View) {
        let me = after.me();
        let is_up =
            |view: &View| view.member(me).is_some_and(|member| member.state == NestState::Up);
        if !is_up(after) || before.is_some_and(is_up) {
            return;
        }
        let now = self.checks.now;
        self.checks.up.insert(host, now);
        let knows = |other: usize| {
            let id = self.hosts[other].nest.as_ref().map(crate::Nest::id);
            id.is_some_and(|id| after.member(id).is_some())
        };
        let apart = self.up().into_iter().any(|other| other != host && !knows(other));
        if apart && (self.checks.may_be_split() || !self.has_seed_in_flock(host)) {
            // Without such a seed, this nest forms a separate flock. Treat the two flocks like the
            // sides of a partition.
            self.checks.on_fault();
            self.facts.on_partition(now);
        }
        if self.checks.may_be_split() || !self.net.is_whole() {
            return;
        }
        let long = |other: &usize| self.checks.up.get(other).is_some_and(|at| *at + NEWS < now);
        let unaware = self.up().into_iter().filter(|other| *other != host && long(other));
        let mut unaware = unaware.filter(|other| {
            self.hosts[*other].nest.as_ref().is_some_and(|nest| nest.view().member(me).is_none())
        });
        if let Some(other) = unaware.next() {
            let what = format!("host {host} is up, but missing in the view of host {other}");
            self.checks.fail("I16", what);
        }
    }

    /// Whether a seed of this host has joined a flock, or is joining and has such a seed itself.
    fn has_seed_in_flock(&self, host: usize) -> bool {
        let mut visited = BTreeSet::from([host]);
        let mut seeds: Vec<usize> = self.hosts[host].seeds.iter().copied().collect();
        while let Some(seed) = seeds.pop() {
            let Some(nest) = self.nest(seed).filter(|_| visited.insert(seed)) else { continue };
            // A seed that was restarted just now may have been down at each dial.
            let is_new = |at: &Time| self.checks.has_had_fault && self.now < *at + NEWS;
            if self.checks.up.get(&seed).is_some_and(is_new) {
                continue;
            }
            if nest.view().my_state() != Some(NestState::Joining) {
                return true;
            }
            seeds.extend(&self.hosts[seed].seeds);
        }
        false
    }

    /// Checks invariant I14: a nest is declared dead only if its process is gone, or if it failed
    /// to refute a suspicion. `before` and `suspects` describe the host's previous state: the nests
    /// that it considered alive, and those that it suspected.
    pub(in crate::sim) fn check_downs(
        &mut self,
        host: usize,
        before: &BTreeSet<NestId>,
        suspects: &[(NestId, u16)],
    ) {
        let Some(nest) = &self.hosts[host].nest else { return };
        let gone: Vec<NestId> = before.difference(nest.alive()).copied().collect();
        for id in gone {
            let Some(&other) = self.by_id.get(&id) else { continue };
            let suspected = suspects.iter().any(|(suspect, _)| *suspect == id);
            if suspected && self.checks.may_be_split() {
                continue;
            }
            if suspected {
                let name = &self.hosts[other].name;
                let what =
                    format!("host {host} declared {name} dead, which could refute the suspicion");
                return self.checks.fail("I14", what);
            }
            let frozen = self.hosts[other].frozen_until > self.now;
            let name = &self.hosts[other].name;
            if !frozen && !self.net.is_partitioned(host, other) {
                let what = format!("host {host} declared {name} dead without suspecting it first");
                self.checks.fail("I14", what);
            }
        }
    }
}
