//! Invariants of flocks with [`Policy::Majority`]: after a partition, only the side with a majority
//! of the nests continues.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::sim::world::World;
use crate::{BirdName, Dot, NestId, NestState, Policy, View, Why};

/// How long a nest may take after a freeze to notice that it lost the majority.
const AWAKE: Duration = Duration::from_secs(15);

/// How long a bird may take to stop after its nest has decided to stop it.
const STOPPING: Duration = Duration::from_secs(1);

/// Tells apart flocks that were formed separately. Each is a majority of its own, so I11 and I19 hold
/// between two of their nests only once one has listed the other as a member.
#[derive(Debug, Default)]
pub(super) struct Flocks {
    /// For each host whose nest has come up, the nest that formed its flock.
    founders: BTreeMap<usize, NestId>,
    /// For each host, the nests that have been in its view.
    listed: BTreeMap<usize, BTreeSet<NestId>>,
}

impl Flocks {
    /// A nest that comes up belongs to the flock of the hosts in its view, or forms a new one.
    fn on_view(&mut self, host: usize, view: &View, hosts: &BTreeMap<NestId, usize>) {
        self.listed.entry(host).or_default().extend(view.ids());
        if view.my_state() == Some(NestState::Up) && !self.founders.contains_key(&host) {
            let joined = view.ids().find_map(|id| self.founders.get(hosts.get(&id)?).copied());
            self.founders.insert(host, joined.unwrap_or(view.me()));
        }
    }

    pub(super) fn on_boot(&mut self, host: usize) {
        self.founders.remove(&host);
        self.listed.remove(&host);
    }

    /// Records that all nests have converged to one flock.
    pub(super) fn unite(&mut self) {
        if let Some(first) = self.founders.values().copied().next() {
            self.founders.values_mut().for_each(|founder| *founder = first);
        }
    }

    /// Whether the nest `id` on host `other` is of another flock, and `host` has never listed it.
    fn is_foreign(&self, host: usize, other: usize, id: NestId) -> bool {
        self.founders.get(&host) != self.founders.get(&other)
            && !self.listed.get(&host).is_some_and(|listed| listed.contains(&id))
    }
}

impl World {
    /// Records which nests a host has met, directly or through other nests.
    pub(in crate::sim) fn on_met(&mut self, host: usize, before: Option<&View>, after: &View) {
        self.checks.flocks.on_view(host, after, &self.by_id);
        if !self.wants_majority() {
            return;
        }
        let mut met = self.checks.met.remove(&host).unwrap_or_default();
        let is_new = |id: &NestId| before.is_none_or(|before| before.member(*id).is_none());
        for id in after.ids().filter(is_new) {
            met.insert(id);
            let theirs = self.by_id.get(&id).and_then(|other| self.checks.met.get(other));
            met.extend(theirs.into_iter().flatten());
        }
        self.checks.met.insert(host, met);
    }

    /// Whether the name's highest fencing token is from a flock that this host has never met.
    pub(in crate::sim) fn has_foreign_fence(&self, name: &BirdName, host: usize) -> bool {
        let Some(&(_, _, issuer)) = self.checks.fences.get(name) else { return false };
        self.hosts[issuer].id().is_some_and(|id| self.checks.flocks.is_foreign(host, issuer, id))
    }

    /// Whether at most one side of a partition can have a quorum.
    fn wants_majority(&self) -> bool {
        match self.config.policy {
            Policy::Available => false,
            Policy::Majority => true,
            Policy::Quorum(nests) => 2 * nests as usize > self.hosts.len(),
        }
    }

    /// Whether this host was frozen recently.
    fn was_asleep(&self, host: usize) -> bool {
        let thawed = self.checks.thawed.get(&host).copied().unwrap_or_default();
        thawed > crate::Time::default() && self.now < thawed + AWAKE
    }

    /// Checks invariant I19: with `Policy::Majority`, a bird never gets a second instance.
    /// Instances on recently frozen nests don't count. Nor do hatches on a machine that has just
    /// resumed: its clocks stood still, so its nest can't know that it was away.
    pub(in crate::sim) fn check_majority(
        &mut self,
        (name, birth): (&BirdName, Dot),
        host: usize,
        why: Why,
    ) {
        let has_just_woken =
            self.checks.resumed.get(&host).is_some_and(|at| self.now < *at + AWAKE);
        if !self.wants_majority() || self.checks.skewed || has_just_woken {
            return;
        }
        let others: Vec<usize> = self.checks.hosts_of(name);
        let (met, nest) = (self.checks.met.get(&host), self.hosts[host].nest.as_ref());
        // `met` is transitive: it includes nests that only a peer has met. This nest may not have
        // heard of them yet, so check `knows_nest` too.
        let has_met = |id: NestId| {
            met.is_some_and(|met| met.contains(&id)) && nest.is_some_and(|nest| nest.knows_nest(id))
        };
        if !has_met(birth.origin) {
            // Skip the check: the bird comes from another flock that is merging with this one. The
            // bird's record can arrive before this nest knows that flock's nests.
            return;
        }
        // The metadata of another flock's nest can arrive before that nest is a member, too.
        let knows = |other: usize| {
            let is_known = |id| has_met(id) && !self.checks.flocks.is_foreign(host, other, id);
            self.hosts[other].id().is_some_and(is_known)
        };
        // Also allow a second instance on an unknown nest, because a quorum can only take known
        // nests into account.
        let asleep = |host: &usize| self.was_asleep(*host) || !knows(*host);
        if let Some(other) = others.iter().find(|other| **other != host && !asleep(other)) {
            let what =
                format!("{name} hatches on host {host} ({why:?}), but also runs on host {other}");
            self.checks.fail("I19", what);
        }
    }

    /// Checks invariant I19: a nest without a majority stops its birds.
    pub(in crate::sim) fn check_minorities(&mut self) {
        if self.config.policy == Policy::Available {
            return;
        }
        let late = self.config.stable_after + STOPPING;
        for (at, host) in self.hosts.iter().enumerate() {
            let Some(nest) = &host.nest else { continue };
            let alone = nest.quorum_lost_since().is_some_and(|since| self.local(at) > since + late);
            if !alone || self.was_asleep(at) || self.now < host.frozen_until {
                continue;
            }
            let instances = host.process.table.iter().find(|(_, entry)| entry.state.has_instance());
            if let Some((name, _)) = instances {
                let what = format!("{name} runs on host {at}, which has no majority");
                return self.checks.fail("I19", what);
            }
        }
    }
}
