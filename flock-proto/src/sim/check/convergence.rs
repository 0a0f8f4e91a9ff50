//! What must hold after all faults have ended and the flock has converged.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::placement::eligibility::Builds;
use crate::sim::check::Broken;
use crate::sim::host::State;
use crate::sim::world::World;
use crate::{BirdName, Dot, Nest, NestState, Via};

/// How long the flock may take to converge after the last fault.
const TIMEOUT: Duration = Duration::from_secs(60);

/// How often to check whether the flock has converged.
const LOOK: Duration = Duration::from_millis(250);

type Check = Result<(), (&'static str, String)>;

impl World {
    /// Runs the simulation for `at_least`, and then until the flock has converged. If that takes
    /// too long, the unmet condition is recorded as a broken invariant.
    pub fn run_until_converged(&mut self, at_least: Duration) {
        self.checks.on_disturbance();
        self.run(at_least);
        let end = self.now + self.frozen_for() + TIMEOUT;
        let mut convergence = self.convergence();
        while let Err((invariant, what)) = &convergence {
            if self.broken().is_some() {
                return;
            }
            if self.now >= end {
                return self.checks.fail(invariant, what.clone());
            }
            self.run(LOOK);
            convergence = self.convergence();
        }
        // Nests whose machines sleep at the same time keep their views, and only seem to have converged.
        if !self.frozen_for().is_zero() {
            return self.run_until_converged(self.frozen_for() + at_least);
        }
        self.check_repairs();
        self.check_facts();
        self.check_order();
        self.check_fences();
        self.check_births();
        self.check_memories();
        self.note_known_dead();
        self.exempt_unplaced();
        self.checks.on_converged();
        self.checks.slowest = self.net.slowest();
        let first = self.hosts.iter().find_map(|host| host.nest.as_ref());
        self.facts.on_converged(|name| first.is_some_and(|nest| nest.find(name).is_some()));
    }

    /// Checks whether the flock has converged. If not, the error describes the first condition that
    /// isn't met.
    fn convergence(&self) -> Check {
        self.nobody_leaves()?;
        self.same_view()?;
        self.shares_taken()?;
        self.same_registry()?;
        self.one_instance_each()?;
        self.nothing_open()?;
        self.nothing_left_over()
    }

    fn nests(&self) -> impl Iterator<Item = &Nest> {
        self.hosts.iter().filter_map(|host| host.nest.as_ref())
    }

    /// Checks invariant L1: no nest is stuck while leaving.
    fn nobody_leaves(&self) -> Check {
        let leaves = |nest: &&Nest| nest.state() == NestState::Leaving;
        let leavers: Vec<_> = self.nests().filter(leaves).map(Nest::id).collect();
        if leavers.is_empty() {
            return Ok(());
        }
        Err(("L1", format!("nests did not finish leaving: {leavers:?}")))
    }

    /// Checks invariant L1: all nests have the same view, which contains every running nest, and
    /// each nest has a link to every other nest.
    fn same_view(&self) -> Check {
        let running = self.nests().count();
        let mut views = BTreeSet::new();
        for nest in self.nests() {
            let view = nest.view();
            let linked = view.members().iter().all(|m| matches!(m.via, Via::Me | Via::Link));
            if view.members().len() != running || !linked {
                let of = |m: &crate::Member| format!("{}:{:?}:{:?}", m.name, m.state, m.via);
                let members: Vec<_> = view.members().iter().map(of).collect();
                return Err((
                    "L1",
                    format!("{running} nests are running, but {} sees {members:?}", nest.id()),
                ));
            }
            views.insert(view.fingerprint());
        }
        if views.len() > 1 {
            return Err(("L1", format!("views differ: {views:?}")));
        }
        Ok(())
    }

    /// Checks invariant L2: all registries are equal.
    fn same_registry(&self) -> Check {
        let digests: BTreeSet<_> = self.nests().map(Nest::registry_digest).collect();
        if self.nests().map(Nest::reminder_count).collect::<BTreeSet<_>>().len() > 1 {
            return Err(("L2", "reminders differ".into()));
        }
        if digests.len() > 1 {
            return Err(("L2", format!("registries differ: {digests:?}")));
        }
        Ok(())
    }

    /// Checks three invariants:
    ///
    /// - L3: each bird that isn't grounded runs on the owner of its name.
    /// - I1: no bird has a second instance.
    /// - I5: once every nest knows that a bird is dead, the bird doesn't come back.
    fn one_instance_each(&self) -> Check {
        let hosts_by_bird = self.hosts_by_bird();
        let Some(nest) = self.nests().next() else { return Ok(()) };
        let mut alive = BTreeSet::new();
        for info in nest.page(None, usize::MAX) {
            if self.checks.is_known_dead(info.birth) {
                return Err((
                    "I5",
                    format!("{} is back although every nest knew that it was dead", info.name),
                ));
            }
            let owner = info.owner.and_then(|id| self.by_id.get(&id));
            let view = owner.and_then(|&host| self.nest(host)).map(|nest| nest.view());
            if info.is_diverted && view.is_some_and(|view| view.builds() == Builds::Same) {
                return Err(("I13", format!("{} is diverted in a flock of one build", info.name)));
            }
            let at = hosts_by_bird.get(&info.name).map(Vec::as_slice).unwrap_or_default();
            if at.len() > 1 {
                return Err(("I1", format!("{} has instances on hosts {at:?}", info.name)));
            }
            let home = owner
                .copied()
                .filter(|_| info.grounded.is_none() && self.has_eligible_nest(&info.labels));
            let home = home
                .filter(|&host| !self.nest(host).is_some_and(|nest| nest.is_asleep(&info.name)));
            if at != home.as_slice() {
                return Err((
                    "L3",
                    format!("{} belongs on host {home:?} but is on {at:?}", info.name),
                ));
            }
            let runs = |host: &usize| self.state_of(*host, &info.name) == Some(State::Running);
            if !at.iter().all(runs) {
                return Err(("L3", format!("{} is not running yet", info.name)));
            }
            if !at.iter().all(|host| self.birth_of(*host, &info.name) == Some(info.birth)) {
                return Err((
                    "L3",
                    format!("the running {} is not the bird in the registry", info.name),
                ));
            }
            alive.insert(info.name);
        }
        match hosts_by_bird.iter().find(|(name, _)| !alive.contains(*name)) {
            Some((name, at)) => Err(("L3", format!("{name} runs on {at:?} without a record"))),
            None => Ok(()),
        }
    }

    pub(in crate::sim) fn birth_of(&self, host: usize, name: &BirdName) -> Option<Dot> {
        self.hosts.get(host)?.process.table.get(name)?.birth
    }

    fn state_of(&self, host: usize, name: &BirdName) -> Option<State> {
        self.hosts.get(host)?.process.table.get(name).map(|entry| entry.state)
    }

    /// Checks invariant I7: no request or call is still open.
    fn nothing_open(&self) -> Check {
        for (i, host) in self.hosts.iter().enumerate() {
            let Some(nest) = &host.nest else { continue };
            let (asks, served) = nest.open_requests();
            if asks + served > 0 {
                return Err((
                    "I7",
                    format!("host {i} still has {asks} own and {served} received requests"),
                ));
            }
            let waits = |envelope: &&crate::sim::host::Envelope| envelope.deadline >= self.now;
            let queues = host.process.table.values().map(|entry| &entry.queue);
            let waiting: usize = queues.map(|queue| queue.iter().filter(waits).count()).sum();
            if waiting + host.process.pending.len() > 0 {
                let pending = host.process.pending.len();
                return Err((
                    "I7",
                    format!("host {i} still has {waiting} waiting and {pending} pending calls"),
                ));
            }
        }
        match (self.checks.open_calls(), self.facts.open()) {
            (0, 0) => Ok(()),
            (0, open) => Err(("I7", format!("{open} requests were not answered"))),
            (open, _) => Err(("I7", format!("{open} calls did not end"))),
        }
    }

    /// Checks invariant I13: the nests have dropped all temporary state.
    fn nothing_left_over(&self) -> Check {
        for (i, host) in self.hosts.iter().enumerate() {
            let Some(nest) = &host.nest else { continue };
            let left: Vec<_> = nest.sizes().into_iter().filter(|(_, size)| *size > 0).collect();
            if !left.is_empty() {
                return Err(("I13", format!("host {i} still holds {left:?}")));
            }
        }
        Ok(())
    }

    /// Checks invariant I4: incremental updates keep the registries equal, so that no registry has
    /// to be repaired.
    fn check_repairs(&mut self) {
        let repairs: u64 = self.nests().map(|nest| nest.counters().repairs).sum();
        // Allow repairs if the logs are short and a nest was garbage-collected in a partition.
        // Peers may have missed some of its removals, so they keep stale records until a repair.
        let has_retired = self.nests().any(|nest| nest.counters().retired > 0);
        self.checks.has_retired_in_partition |= has_retired && self.checks.partitioned;
        let is_exempt =
            (self.checks.renewed || self.checks.has_retired_in_partition) && self.has_short_log();
        if repairs > 0 && !is_exempt {
            let what = format!("{repairs} registries differed although their vectors were equal");
            self.checks.fail("I4", what);
        }
    }

    /// Checks invariants I5 and I6: birds whose start was acknowledged exist, and birds whose stop
    /// was acknowledged don't.
    fn check_facts(&mut self) {
        let Some(nest) = self.nests().next() else { return };
        // With short logs, the operation that stopped a bird may be evicted from every log before
        // it crosses a partition. The stopped bird may then survive in a copy of its record.
        // Nests write such copies when they retire a nest, and when they change a diversion.
        let retired: u64 = self.nests().map(|nest| nest.counters().retired).sum();
        let has_copies = retired > 0 || (self.variety.programs && self.checks.may_be_split());
        let forgetful = has_copies && self.has_short_log();
        let facts = self.facts.all_certain().filter(|(_, alive)| *alive || !forgetful);
        let wrong = facts.into_iter().find_map(|(name, alive)| {
            let said = if alive { "started" } else { "stopped" };
            let is_alive = nest.find(name).is_some();
            (is_alive != alive).then(|| format!("{name} was acknowledged as {said}, but is not"))
        });
        if let Some(what) = wrong {
            self.checks.fail("I6", what);
        }
    }

    /// Checks invariant I11: each running instance has the highest fencing token that was issued
    /// for its bird.
    fn check_fences(&mut self) {
        let instances: Vec<_> = self
            .hosts
            .iter()
            .flat_map(|host| &host.process.table)
            .filter(|(_, entry)| entry.state == State::Running)
            .filter_map(|(name, entry)| Some((name.clone(), entry.birth?, entry.fence)))
            .collect();
        for (name, birth, fence) in instances {
            let last = self.checks.last_fence(&name, birth);
            if fence < last {
                let what = format!("{name} has fence {fence:?}, but {last:?} was issued");
                self.checks.fail("I11", what);
            }
        }
    }

    /// Checks invariant I6: if no start or stop was requested since the flock last converged, the
    /// name still belongs to the same bird.
    fn check_births(&mut self) {
        let Some(nest) = self.hosts.iter().find_map(|host| host.nest.as_ref()) else { return };
        let all = nest.page(None, usize::MAX).into_iter().map(|info| (info.name, info.birth));
        let all: Vec<(BirdName, Dot)> = all.collect();
        let other = |(name, birth): &&(BirdName, Dot)| {
            self.checks.birth_at_convergence(name).is_some_and(|before| before != *birth)
        };
        if let Some((name, _)) = all.iter().find(other) {
            let what = format!("{name} is another bird, but no request replaced it");
            self.checks.fail("I6", what);
        }
        self.checks.note_births(all.into_iter());
    }

    fn note_known_dead(&mut self) {
        let Some(nest) = self.hosts.iter().find_map(|host| host.nest.as_ref()) else { return };
        let alive: BTreeMap<_, _> = nest
            .page(None, usize::MAX)
            .into_iter()
            .map(|info| ((info.name, info.birth), ()))
            .collect();
        self.checks.note_known_dead(|name, birth| alive.contains_key(&(name.clone(), birth)));
    }

    /// Checks invariant L4: every bird can be called from every nest.
    pub fn call_everyone(&mut self) {
        let Some(nest) = self.hosts.iter().find_map(|host| host.nest.as_ref()) else { return };
        let names = nest.page(None, usize::MAX);
        let mut open = Vec::new();
        for host in self.up() {
            for info in &names {
                open.push((self.call(host, &info.name), info.clone(), host));
            }
        }
        self.run(Duration::from_secs(1));
        if self.variety.on_demand {
            // A bird that sleeps must hatch first, which may take two seconds.
            self.run_until(Duration::from_secs(2), |world| {
                open.iter().all(|call| world.ended.contains_key(&call.0))
            });
        }
        for (number, info, host) in open {
            let end = self.ended.get(&number).copied();
            let good = match end {
                Some(crate::sim::CallEnd::Answered(_)) => info.grounded.is_none(),
                Some(crate::sim::CallEnd::Grounded) => info.grounded.is_some(),
                Some(crate::sim::CallEnd::NoEligibleNest) => !self.has_eligible_nest(&info.labels),
                _ => false,
            };
            if !good {
                let what = format!("{} called from host {host}: {end:?}", info.name);
                self.checks.fail("L4", what);
            }
        }
    }

    /// Returns the first broken invariant, if there is one.
    pub fn verdict(&self) -> Option<Broken> {
        self.broken().cloned()
    }
}
