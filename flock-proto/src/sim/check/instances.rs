//! Invariants of instances: each bird has at most one instance, its fencing tokens grow, restarts
//! stay within the limit, and ended birds don't come back.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::sim::check::Checks;
use crate::sim::host::{CRASH_WINDOW, MAX_CRASHES};
use crate::sim::world::World;
use crate::{BirdName, Dot, Fence, Hlc, NestId, Time, Why};

/// A running instance of a bird.
#[derive(Clone, Copy, Debug)]
pub(super) struct RunningInstance {
    host: usize,
    since: Time,
}

/// A safety margin for `CRASH_WINDOW`. If a crash is this close to dropping out of the window, the
/// nest may already have stopped counting it.
const EDGE: Duration = Duration::from_secs(1);

/// A start that follows a stop within this time, and one trip over the slowest link, may overtake it.
const AT_ONCE: Duration = Duration::from_secs(1);

impl Checks {
    /// Records and checks a new instance. `whole` is true if all hosts can reach each other, and
    /// the name's last fencing token isn't from a separate flock.
    pub(in crate::sim) fn on_instance(
        &mut self,
        name: &BirdName,
        birth: Dot,
        fence: Fence,
        host: usize,
        whole: bool,
    ) {
        // Invariant I5: a bird doesn't come back after every nest knows that it is dead.
        if self.known_dead.contains(&birth) {
            self.fail("I5", format!("{name} hatches, but every nest knew that {birth:?} was dead"));
        }
        if self.births.insert(birth, name.clone()).as_ref() != Some(name) {
            self.births_of.entry(name.clone()).or_default().insert(birth);
        }
        self.last_births.insert(name.clone(), birth);
        self.on_fence(name, birth, fence, host, whole);
        let instances = self.instances.entry(name.clone()).or_default();
        instances.push(RunningInstance { host, since: self.now });
        if instances.len() < 2 {
            return;
        }
        // Invariant I1: a bird has at most one instance in each connected part of the flock.
        let what = format!("{name} has instances on hosts {:?}", hosts(instances));
        if self.may_be_split() {
            self.doubled.insert(name.clone());
        } else {
            self.fail("I1", what);
        }
    }

    pub(in crate::sim) fn on_instance_end(&mut self, name: &BirdName, host: usize) {
        let Some(instances) = self.instances.get_mut(name) else { return };
        if let Some(at) = instances.iter().position(|instance| instance.host == host) {
            instances.swap_remove(at);
        }
        if instances.len() < 2 {
            self.doubled.remove(name);
        }
        if instances.is_empty() {
            self.instances.remove(name);
        }
    }

    /// Ends all instances on a lost host. Forgets the fencing tokens and crash histories that were
    /// lost with the host.
    pub(in crate::sim) fn on_host_gone(&mut self, host: usize) {
        let here = self.instances.iter().filter(|(_, instances)| hosts(instances).contains(&host));
        let names: Vec<_> =
            here.map(|(name, instances)| (name.clone(), instances.len() > 1)).collect();
        for (name, doubled) in names {
            self.on_instance_end(&name, host);
            self.crashes.remove(&name);
            // The other nests may never have learned the fencing token of the lost instance.
            if self.skewed || doubled {
                self.fences.remove(&name);
            }
        }
        // A moving bird may lose its crash history too, if it was moving from or to this host.
        let instances = &self.instances;
        self.crashes.retain(|name, _| instances.contains_key(name));
        self.forget_fences_of(host);
        if self.skewed {
            self.forget_unused_fences();
        }
        // Two nests hold a new reminder, so it must outlive a single death in a whole flock.
        if self.has_had_fault {
            self.reminders.on_loss();
        }
        self.on_death();
    }

    /// Records that a clock is off by more than the allowed limit.
    pub(in crate::sim) fn on_skew(&mut self) {
        self.skewed = true;
        if self.has_had_fault {
            self.forget_unused_fences();
        }
    }

    /// Forgets the fencing tokens of birds without an instance. They may have been lost with a
    /// host, and a wrong clock can't make up for that.
    fn forget_unused_fences(&mut self) {
        self.fences.retain(|name, _| self.instances.contains_key(name));
    }

    /// Forgets the fencing token of a bird whose hand-over data was lost with a host. Unless the
    /// clocks differ, a new token must still exceed it.
    pub(in crate::sim) fn on_handover_lost(&mut self, name: &BirdName) {
        if self.skewed && self.instance_count(name) == 0 {
            self.fences.remove(name);
        }
    }

    /// Called when a host's nest has left or died. The other nests may never have learned the
    /// fencing tokens that this host issued. That matters only beside a rival or a wrong clock.
    pub(in crate::sim) fn forget_fences_of(&mut self, host: usize) {
        if self.may_be_split() || (self.has_had_fault && self.skewed) {
            self.fences.retain(|_, (_, _, issuer)| *issuer != host);
        }
    }

    pub(in crate::sim) fn hosts_of(&self, name: &BirdName) -> Vec<usize> {
        self.instances.get(name).map(|instances| hosts(instances)).unwrap_or_default()
    }

    pub(in crate::sim) fn instance_count(&self, name: &BirdName) -> usize {
        self.instances.get(name).map_or(0, Vec::len)
    }

    /// Checks invariant I11: a new instance has a higher fencing token than the bird's earlier
    /// instances. Not enforced during or soon after a partition, or after a death among wrong
    /// clocks, because the nest may not know the earlier tokens then.
    fn on_fence(&mut self, name: &BirdName, birth: Dot, fence: Fence, host: usize, whole: bool) {
        let may_be_unknown = self.may_be_split() || (self.has_had_fault && self.skewed);
        let strict = !may_be_unknown || (whole && self.has_stabilized());
        let mut before = self.last_fence(name, birth);
        if fence <= before && !strict && self.skewed {
            // The nest that issued the higher fencing token died. This nest doesn't know that token
            // and its clock is behind, so it may issue a lower one.
            before = Fence(0);
        }
        // Remember which host issued the highest fencing token, even if that is an earlier token.
        // It may be the only host that knows the token.
        let kept = self.fences.get(name).filter(|_| before > fence).map(|(_, _, issuer)| *issuer);
        self.fences.insert(name.clone(), (birth, fence.max(before), kept.unwrap_or(host)));
        if fence <= before && strict {
            self.fail("I11", format!("{name} got fence {fence:?} after {before:?}"));
        }
    }

    /// Checks invariant I11 after a merge of two instances: the remaining instance has a higher
    /// fencing token than both had before.
    pub(in crate::sim) fn on_merged_fence(
        &mut self,
        name: &BirdName,
        old: Fence,
        new: Fence,
        host: usize,
    ) {
        if new <= old {
            self.fail("I11", format!("{name} continues with fence {new:?} after {old:?}"));
        }
        if let Some((_, last, issuer)) = self.fences.get_mut(name).filter(|given| given.1 < new) {
            (*last, *issuer) = (new, host);
        }
    }

    /// Returns the highest fencing token that was issued for a name. If clocks differ by more than
    /// the allowed limit, the tokens of earlier birds with the same name don't count.
    pub(super) fn last_fence(&self, name: &BirdName, birth: Dot) -> Fence {
        let last = self.fences.get(name).filter(|(of, ..)| *of == birth || !self.skewed);
        let last = last.map_or(Fence(0), |(_, fence, _)| *fence);
        // Ignore a fencing token that is far in the future. It comes from a nest whose clock was
        // ahead, and the other nests may never have learned it.
        let far = Hlc::at(self.now + Duration::from_secs(60)).0;
        if self.renewed && self.skewed && last.0 > far { Fence(0) } else { last }
    }

    /// Checks invariant I1: a nest doesn't hatch a bird that one of its peers already runs.
    /// `others` lists these peers: each is in `host`'s view, and has `host` in its own view.
    pub(in crate::sim) fn check_meeting(
        &mut self,
        name: &BirdName,
        host: usize,
        others: &BTreeSet<usize>,
    ) {
        // Ignore instances that a peer started after it entered this host's view. Views aren't
        // symmetric, so the peer may not have known this host at that time.
        let Some(sees) = self.sees.get(&host) else { return };
        let instances = self.instances.get(name).into_iter().flatten();
        let before = |instance: &&RunningInstance| {
            let since = sees.get(&instance.host).filter(|_| others.contains(&instance.host));
            since.is_some_and(|since| instance.since < *since)
        };
        if let Some(instance) = instances.copied().find(|instance| before(&instance)) {
            let what = format!(
                "{name} hatches on host {host}, but also runs on host {} in its view",
                instance.host
            );
            self.fail("I1", what);
        }
    }

    /// Checks invariant I5: a bird that ended permanently doesn't hatch again. Not enforced after a
    /// partition, because some nests may not have learned that the bird ended.
    pub(in crate::sim) fn check_ended(&mut self, name: &BirdName, birth: Dot) {
        if self.ended.contains(&birth) && !self.may_be_split() {
            self.fail("I5", format!("{name} hatches, but {birth:?} had ended permanently"));
        }
    }

    /// Checks invariants I12 and I15: a new instance receives the list of crashes and the state of
    /// the bird's previous instance.
    pub(in crate::sim) fn check_handed_over(
        &mut self,
        name: &BirdName,
        birth: Dot,
        why: Why,
        crashes: &[Duration],
    ) {
        if self.has_had_fault || !self.births.contains_key(&birth) {
            return;
        }
        if why == Why::NestLost && !self.left_behind.remove(name) {
            self.fail("I15", format!("{name} was handed over, but hatches without its state"));
        }
        let Some((of, past)) = self.crashes.get(name) else { return };
        let within = |age: Duration| age + EDGE < CRASH_WINDOW;
        let expected = past.iter().filter(|at| within(self.now.since(**at))).count();
        if *of == birth && crashes.len() < expected {
            let what =
                format!("{name} crashed {expected} times, but its nest knows of {}", crashes.len());
            self.fail("I12", what);
        }
    }

    /// Records that a leaving nest ends this bird without handing it over. Another nest hatches the
    /// bird without its state.
    pub(in crate::sim) fn on_left_behind(&mut self, name: BirdName) {
        self.left_behind.insert(name);
    }

    pub(in crate::sim) fn on_seen(&mut self, host: usize, others: &BTreeSet<usize>) {
        let (now, sees) = (self.now, self.sees.entry(host).or_default());
        sees.retain(|other, _| others.contains(other));
        for other in others {
            sees.entry(*other).or_insert(now);
        }
    }

    /// Checks invariant I15: an ordinary move never creates a second instance, so there is no
    /// second state to merge.
    pub(in crate::sim) fn check_merged(&mut self, name: &BirdName) {
        if !self.may_be_split() {
            self.fail("I15", format!("states of {name} were merged after an ordinary move"));
        }
    }

    /// Records the starts that a dying nest has executed, and that another nest hasn't heard of.
    /// That nest may start the name again, and can't tell the dead nest from one that is cut off.
    pub(in crate::sim) fn on_starter_dead(
        &mut self,
        starter: NestId,
        is_known: impl Fn(Dot) -> bool,
    ) {
        for (birth, name) in &self.births {
            if birth.origin == starter && !is_known(*birth) {
                self.started_by_dead_nest.insert(name.clone());
            }
        }
    }

    /// Checks invariant I38: only the sides of a partition have conflicts, and a start that a death
    /// has interrupted. Soon after a split, a start that overtakes a stop can look like a conflict.
    pub(in crate::sim) fn check_conflict(&mut self, name: &BirdName, host: usize) {
        let may_look_like_one = self.now < self.split_remembered_until
            && self.order.was_restarted(name, AT_ONCE + self.slowest);
        if !self.may_be_split() && !self.started_by_dead_nest.contains(name) && !may_look_like_one {
            self.fail("I38", format!("host {host} reports a conflict of {name} in a whole flock"));
        }
    }

    /// Records that a bird ended permanently: no nest may hatch it again.
    pub(in crate::sim) fn on_end_for_good(&mut self, birth: Dot) {
        if !self.may_be_split() {
            self.ended.insert(birth);
        }
    }

    /// Returns the start operations of all birds that have had this name since the flock last
    /// converged.
    pub(in crate::sim) fn births_of(&self, name: &BirdName) -> impl Iterator<Item = Dot> + '_ {
        self.births_of.get(name).into_iter().flatten().copied()
    }

    /// Whether this bird has run, and another one has hatched under its name since.
    pub(super) fn is_superseded(&self, name: &BirdName, birth: Dot) -> bool {
        self.births.contains_key(&birth) && self.last_births.get(name) != Some(&birth)
    }

    /// Records that a stop request succeeded. This permanently ends every bird that has had this
    /// name.
    pub(in crate::sim) fn on_stopped(&mut self, name: &BirdName) {
        let of_name = self.births_of(name);
        // An operation ID can be reused. Skip the IDs that now belong to a bird with another name.
        let births: Vec<Dot> =
            of_name.filter(|birth| self.births.get(birth) == Some(name)).collect();
        births.into_iter().for_each(|birth| self.on_end_for_good(birth));
    }

    /// Checks invariant I12: a bird is grounded when it exceeds the restart limit, even if it
    /// crashed on several nests.
    pub(in crate::sim) fn on_crash(&mut self, name: &BirdName, birth: Dot, now: Time) {
        let (of, crashes) = self.crashes.entry(name.clone()).or_insert((birth, Vec::new()));
        if *of != birth {
            *of = birth;
            crashes.clear();
        }
        crashes.retain(|&at| now.since(at) <= CRASH_WINDOW);
        crashes.push(now);
        let crashes = crashes.len();
        if crashes > MAX_CRASHES + 1 {
            self.fail("I12", format!("{name} crashed {crashes} times without being grounded"));
        }
    }

    pub(in crate::sim) fn on_grounded(&mut self, name: &BirdName) {
        self.crashes.remove(name);
    }

    /// Records that an idle bird shut down. Its next instance has no state and no crash history.
    pub(in crate::sim) fn on_idle_end(&mut self, name: &BirdName) {
        self.crashes.remove(name);
        // A nest doesn't know that its own clock is wrong, so it doesn't pass its fencing tokens
        // on. Change the recorded birth, so that `last_fence` treats the token of a sleeping bird
        // like that of an earlier bird with the same name.
        self.fences.entry(name.clone()).and_modify(|(birth, ..)| birth.seq = 0);
        self.left_behind.insert(name.clone());
    }

    /// Clears all crash lists. After a partition or the loss of a nest, there may be no nest that
    /// knows all crashes of a bird.
    pub(in crate::sim) fn forget_crashes(&mut self) {
        self.crashes.clear();
    }

    /// Marks all birds without a registry record as dead, so that hatching one again breaks
    /// invariant I5. Call this only when all registries are equal.
    pub(super) fn note_known_dead(&mut self, alive: impl Fn(&BirdName, Dot) -> bool) {
        let dead: Vec<Dot> = self
            .births
            .iter()
            .filter(|(birth, name)| !alive(name, **birth))
            .map(|(birth, _)| *birth)
            .collect();
        for birth in dead {
            if let Some(name) = self.births.remove(&birth)
                && let Some(births) = self.births_of.get_mut(&name)
            {
                births.remove(&birth);
            }
            self.known_dead.insert(birth);
        }
    }

    /// Records which bird has each name. To be called when the flock has converged.
    pub(super) fn note_births(&mut self, births: impl Iterator<Item = (BirdName, Dot)>) {
        self.at_convergence = births.collect();
        self.may_be_freed = Default::default();
    }

    /// Records a request to start or stop a bird. After the request, another bird may have this
    /// name.
    pub(in crate::sim) fn on_request(&mut self, name: &BirdName) {
        self.at_convergence.remove(name);
    }

    /// Returns the start operation of the bird that had this name when the flock last converged.
    /// Returns `None` if a user has since asked to start or stop a bird of this name.
    pub(super) fn birth_at_convergence(&self, name: &BirdName) -> Option<Dot> {
        self.at_convergence.get(name).copied()
    }

    pub(super) fn is_known_dead(&self, birth: Dot) -> bool {
        self.known_dead.contains(&birth)
    }
}

impl World {
    /// After a death, accepts the return of the birds whose end no remaining member has recorded.
    pub(in crate::sim) fn forget_unrecorded_ends(&mut self) {
        let members: Vec<_> = self.up().into_iter().filter_map(|host| self.nest(host)).collect();
        let is_recorded = |birth: &Dot| {
            let has_end = |name: &BirdName| {
                let mut registries = members.iter().map(|nest| nest.registry());
                registries.any(|known| known.covers(*birth) && !known.is_alive(name, *birth))
            };
            self.checks.births.get(birth).is_some_and(has_end)
        };
        self.checks.ended = self.checks.ended.iter().copied().filter(is_recorded).collect();
    }

    /// Checks invariant I1 after a fault: two instances of a bird may coexist only until the flock
    /// has converged.
    pub(in crate::sim) fn check_doubles(&mut self) {
        let Some(name) = self.checks.doubled.first() else { return };
        let instances =
            self.checks.instances.get(name).map(|instances| hosts(instances)).unwrap_or_default();
        if self.is_whole() && self.checks.has_stabilized() && self.may_meet(&instances) {
            let what = format!("{name} still has instances on hosts {instances:?}");
            self.checks.fail("I1", what);
        }
    }

    /// Whether these hosts can find each other. If all seeds are down, there may be two separate
    /// flocks that don't know each other's addresses.
    fn may_meet(&self, hosts: &[usize]) -> bool {
        let seeds_down = (0..2).all(|seed| self.nest(seed).is_none());
        let Some(&first) = hosts.first().filter(|_| seeds_down) else { return true };
        let (mut known, mut next) = (BTreeSet::from([first]), vec![first]);
        while let Some(host) = next.pop() {
            next.extend(self.hosts_seen_by(host).into_iter().filter(|other| known.insert(*other)));
        }
        hosts.iter().all(|host| known.contains(host))
    }
}

fn hosts(instances: &[RunningInstance]) -> Vec<usize> {
    instances.iter().map(|instance| instance.host).collect()
}
