//! Runs a script. The result counts what happened, and names the first broken invariant.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::sim::check::Broken;
use crate::sim::host::CallEnd;
use crate::sim::script::{Action, Script};
use crate::sim::world::World;
use crate::{Answer, BirdName, Config, Policy, Rebalancing, RegistryConfig};

/// Defines [`Tally`] and its methods from one list of counts.
macro_rules! tally {
    ($($(#[$doc:meta])* $count:ident,)+) => {
        /// Counts what happened in a scenario.
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
        #[non_exhaustive]
        pub struct Tally { $($(#[$doc])* pub $count: u64,)+ }

        impl Tally {
            /// Returns all counts with their names.
            pub const fn all(&self) -> [(&'static str, u64); [$(stringify!($count)),+].len()] {
                [$((stringify!($count), self.$count)),+]
            }

            /// Adds the counts of another scenario.
            pub const fn add(&mut self, other: &Self) {
                $(self.$count += other.$count;)+
            }
        }
    };
}

tally! {
    /// Successful starts of birds.
    starts,
    /// Successful stops of birds.
    stops,
    /// Calls that a bird answered.
    calls,
    /// Birds that moved between running nests.
    moves,
    /// Conflicts between birds that were started under one name on both sides of a partition.
    conflicts,
    /// Nests whose process was killed.
    crashes,
    /// Partitions of the network.
    partitions,
    /// Partitions that were healed.
    heals,
    /// Nests that left the flock.
    leaves,
    /// Nests that were started.
    joins,
    /// Crashes of birds.
    falls,
    /// Processes that were frozen.
    freezes,
    /// Machines that were suspended.
    sleeps,
    /// Links that broke, stalled, flapped or lost one direction.
    breaks,
    /// Nests that rejoined under a new incarnation, because the other nests had garbage-collected
    /// the old one.
    renewals,
    /// Requests to rebalance the flock, so that all nests take over their shares of the birds.
    rebalances,
    /// Changes of a nest's weight.
    weighings,
    /// Checkpoints that were stored on another nest.
    checkpoints,
    /// Birds that were restored from a checkpoint.
    restored,
    /// Birds that shut down as idle.
    idled,
    /// Reminders that were handled.
    reminded,
    /// Dead nests that a user declared dead for good.
    forgotten,
    /// Instances that asked for another build while their bird had a live record.
    diverted,
    /// Instances that asked for another build while their record was removed or marked as stopping.
    diverted_without_record,
}

/// The result of running a script.
#[derive(Clone, Debug)]
pub struct RunResult {
    /// Counts of what happened.
    pub tally: Tally,
    /// The first broken invariant, if there is one.
    pub broken: Option<Broken>,
    /// The total running time of all nests, in simulated seconds.
    pub nest_seconds: f64,
    /// How many lines of the script were executed.
    pub lines: usize,
}

/// How long a nest may take to leave the flock.
const LEAVE_FOR: Duration = Duration::from_secs(31);

const SHORT_FREEZE: Duration = Duration::from_secs(30);

/// How many hosts a scenario may add to the initial hosts. More hosts would make the scenario
/// slower without testing more.
const MORE_HOSTS: usize = 4;

/// Runs a script to its end, or until an invariant breaks. With `at_least`, the run also ends at
/// the first [`Action::Rest`] after this much simulated time.
pub fn perform(script: &Script, at_least: Option<Duration>) -> RunResult {
    let mut runner = ScriptRunner::new(script);
    let mut lines = 0;
    for line in &script.lines {
        runner.perform(line.action);
        runner.wait(line.then);
        lines += 1;
        let rests = line.action == (Action::Rest {});
        let over = at_least.is_some_and(|least| rests && runner.world.elapsed() >= least);
        if over || runner.world.broken().is_some() {
            break;
        }
    }
    runner.finish(lines)
}

/// Whether new nests use this host as a seed. A new nest that finds no seed forms a second flock,
/// so partition-free scenarios always keep one seed running.
const fn is_seed(host: usize) -> bool {
    host < 2
}

fn pick(hosts: &[usize], number: u32) -> Option<usize> {
    hosts.get(number as usize % hosts.len().max(1)).copied()
}

/// Returns the nests' configuration for a script.
///
/// Scripts with a short operation log exercise the comparison of whole registries. They also get a
/// small message size, so that even a few birds need many messages.
fn config(script: &Script) -> Config {
    let log_len = script.log_len;
    let mut config = Config::default();
    config.registry.log_len = log_len;
    if log_len < 1000 {
        config.registry = RegistryConfig {
            log_len,
            message_bytes: 300,
            window_bytes: 900,
            fan_out: 4,
            leaf_records: 3,
            ..RegistryConfig::default()
        };
        config.names_per_step = 2;
        config.listed_at_once = 1;
    }
    if script.passive > 0 {
        config.rebalancing = Rebalancing::Passive;
    }
    config.cool_down = Duration::from_millis(script.cool_ms);
    if script.pace > 0 {
        config.moves_per_second = Some(script.pace);
        config.moves_at_once = 2;
    }
    config.policy = script.policy;
    if script.retire_ms > 0 {
        config.retire_after = Duration::from_millis(script.retire_ms);
    }
    config
}

struct ScriptRunner<'a> {
    script: &'a Script,
    world: World,
    tally: Tally,
    /// The hosts whose latest nest was told to leave, whether it has ended or not.
    leaving: BTreeSet<usize>,
    /// The hosts on which to restart a nest, with the time of the restart.
    restarts: BTreeSet<(Duration, usize)>,
    /// The hosts whose latest nest was killed.
    killed: BTreeSet<usize>,
    /// The hosts that stay down until the next rest, because a user has said that they are dead.
    forgotten: BTreeSet<usize>,
    split: bool,
    max_hosts: usize,
    nest_seconds: f64,
}

impl<'a> ScriptRunner<'a> {
    fn new(script: &'a Script) -> Self {
        let mut world = World::with(script.seed, config(script));
        (world.slow_hatches, world.passive_by_halves) = (script.slow_hatches, script.passive == 2);
        world.set_standby(script.standby);
        world.is_fenced = script.fenced;
        if script.failing_hatches > 0 {
            world.failing_hatches = script.failing_hatches;
        }
        world.variety.random = script.mixed;
        world.variety.programs = script.builds;
        world.variety.on_demand = script.demand;
        let at_first = |line: &crate::sim::script::Line| match line.action {
            Action::Boot { .. } => 1,
            Action::BootMany { count } => count as usize,
            _ => 0,
        };
        let gathering = script.lines.iter().take_while(|line| line.action != (Action::Rest {}));
        let first: usize = gathering.map(at_first).sum();
        Self {
            script,
            world,
            tally: Tally::default(),
            leaving: BTreeSet::new(),
            restarts: BTreeSet::new(),
            killed: BTreeSet::new(),
            forgotten: BTreeSet::new(),
            split: false,
            max_hosts: first + MORE_HOSTS,
            nest_seconds: 0.0,
        }
    }

    /// Lets simulated time pass, and executes the restarts that are due.
    fn wait(&mut self, span: Duration) {
        let begun = self.world.elapsed();
        let end = begun + span;
        let nests = self.world.running().len();
        while let Some(&(at, host)) = self.restarts.first()
            && at <= end
        {
            self.restarts.pop_first();
            self.world.run(at.saturating_sub(self.world.elapsed()));
            self.boot(host);
        }
        self.world.run(end.saturating_sub(self.world.elapsed()));
        self.nest_seconds += nests as f64 * (self.world.elapsed() - begun).as_secs_f64();
    }

    fn name(number: u32) -> BirdName {
        BirdName::new(&format!("bird-{number}")).unwrap_or_else(|e| unreachable!("{e}"))
    }

    fn staying(&self) -> Vec<usize> {
        self.world.up().into_iter().filter(|host| !self.leaving.contains(host)).collect()
    }

    /// Returns a host whose nest is up and isn't leaving, so that its users can make requests.
    /// Prefers `host`.
    fn user(&self, host: u32) -> Option<usize> {
        let may = self.staying();
        let exact = may.contains(&(host as usize)).then_some(host as usize);
        exact.or_else(|| pick(&may, host))
    }

    /// Returns two different hosts with running nests, chosen by these numbers.
    fn pair(&self, a: u32, b: u32) -> Option<(usize, usize)> {
        let running = self.world.running();
        let (a, b) = (pick(&running, a)?, pick(&running, b)?);
        (a != b).then_some((a, b))
    }

    fn perform(&mut self, action: Action) {
        match action {
            Action::Start { host, name } => self.request(host, name, World::start),
            Action::StartOrGet { host, name } => self.request(host, name, World::start_or_get),
            Action::Stop { host, name } => self.request(host, name, World::stop),
            Action::Revive { host, name } => self.request(host, name, World::revive),
            Action::Call { host, name } => {
                if let Some(host) = self.user(host) {
                    self.world.call(host, &Self::name(name));
                }
            }
            Action::Cast { host, name } => {
                if let Some(host) = self.user(host) {
                    self.world.cast(host, &Self::name(name));
                }
            }
            Action::Burst { host, name } => self.burst(host, name),
            Action::Fall { host } => {
                let fell = self.user(host).and_then(|host| self.world.crash_some_bird(host));
                self.tally.falls += u64::from(fell.is_some());
            }
            Action::End { host } => {
                if let Some(host) = self.user(host) {
                    self.world.end_some_bird(host);
                }
            }
            Action::EndAny { host } => {
                if let Some(host) = pick(&self.world.running(), host) {
                    self.world.end_some_bird(host);
                }
            }
            Action::Idle { name } => self.world.idle_anywhere(&Self::name(name)),
            Action::Remind { name, ms } => {
                self.world.remind_anywhere(&Self::name(name), Duration::from_millis(ms.into()));
            }
            Action::Divert { name } => self.world.divert(&Self::name(name)),
            Action::Rest {} => self.rest(),
            other => self.change(other),
        }
    }

    fn request(
        &mut self,
        host: u32,
        name: u32,
        ask: impl FnOnce(&mut World, usize, &BirdName) -> crate::ReqId,
    ) {
        if let Some(host) = self.user(host) {
            ask(&mut self.world, host, &Self::name(name));
        }
    }

    /// Makes many requests at once. Several nests start the same bird.
    fn burst(&mut self, host: u32, name: u32) {
        let Some(host) = self.user(host) else { return };
        for other in self.world.up().into_iter().take(8) {
            if !self.leaving.contains(&other) {
                self.world.start(other, &Self::name(name));
            }
        }
        for i in 1..=5 {
            let name = Self::name((name + i) % self.script.names.max(1));
            self.world.start(host, &name);
            self.world.call(host, &name);
        }
    }

    /// Executes a step that concerns nests, machines or the network.
    fn change(&mut self, action: Action) {
        match action {
            Action::Boot { host } => self.boot(host as usize),
            Action::BootMany { count } => {
                for _ in 0..count {
                    self.boot(self.world.len());
                }
            }
            Action::BootSkewed { seconds, early } => self.boot_skewed(seconds, early > 0),
            Action::Leave { host } => self.leave(host),
            Action::Rebalance { host } => {
                if let Some(host) = self.user(host) {
                    self.world.rebalance(host);
                    self.tally.rebalances += 1;
                }
            }
            Action::Weigh { host, weight } => {
                if let Some(host) = self.user(host) {
                    self.world.weigh(host, weight);
                    self.tally.weighings += 1;
                }
            }
            Action::LeaveAllBut { count } => self.leave_all_but(count as usize),
            Action::Freeze { host, ms } => {
                if let Some(host) = self.user(host) {
                    self.world.freeze(host, Duration::from_millis(ms.into()));
                    self.tally.freezes += 1;
                }
            }
            Action::Break { a, b } => self.on_pair(a, b, World::break_link),
            Action::BreakHalf { a, b } => self.on_pair(a, b, World::break_half),
            Action::Deafen { a, b } => self.on_pair(a, b, World::deafen),
            Action::Stall { a, b, ms } => self.on_pair(a, b, |world, a, b| {
                world.stall(a, b, Duration::from_millis(ms.into()));
            }),
            Action::Slow { a, b, ms } => self.on_pair(a, b, |world, a, b| {
                world.slow(a, b, Duration::from_millis(ms.into()));
            }),
            Action::CutPair { a, b } => self.cut_pair(a, b),
            Action::Heal {} => self.heal(),
            rough if !self.script.smooth => self.inject_severe_fault(rough),
            _ => {}
        }
    }

    /// Executes a step that occurs only in scenarios with crashes and partitions.
    fn inject_severe_fault(&mut self, action: Action) {
        match action {
            Action::Kill { host } => {
                let running = self.world.running();
                if let Some(host) = pick(&running, host).filter(|_| running.len() > 2) {
                    self.kill(host);
                }
            }
            Action::Restart { host, ms } => {
                if let Some(host) = pick(&self.world.running(), host) {
                    self.kill(host);
                    let at = self.world.elapsed() + Duration::from_millis(ms.into());
                    self.restarts.insert((at, host));
                }
            }
            Action::Forget { host, dead } => self.forget(host, dead),
            Action::KillSeeds {} => {
                for host in [0, 1] {
                    if self.world.running().iter().any(|other| *other > 1) {
                        self.kill(host);
                    }
                }
            }
            Action::FreezeLong { host, ms } => {
                if let Some(host) = self.user(host) {
                    self.world.freeze_long(host, Duration::from_millis(ms.into()));
                    self.tally.freezes += 1;
                }
            }
            Action::Sleep { host, ms } => {
                if let Some(host) = self.user(host) {
                    self.world.sleep(host, Duration::from_millis(ms.into()));
                    self.tally.sleeps += 1;
                }
            }
            Action::SetClock { host } => {
                if let Some(host) = self.user(host) {
                    self.world.set_clock(host);
                }
            }
            Action::CutOneWay { from, to } => self.on_pair(from, to, World::cut_one_way),
            Action::Flap { a, b, times, ms } => self.flap(a, b, times, ms),
            Action::Split { mask } => self.split(mask),
            _ => {}
        }
    }

    fn on_pair(&mut self, a: u32, b: u32, act: impl FnOnce(&mut World, usize, usize)) {
        if let Some((a, b)) = self.pair(a, b) {
            act(&mut self.world, a, b);
            self.tally.breaks += 1;
        }
    }

    fn boot(&mut self, host: usize) {
        // In a scenario without partitions (`smooth`), start no nest while a connection is cut. The
        // new nest might be partitioned from the others.
        if self.script.smooth && !self.world.is_whole() {
            return;
        }
        if host < self.world.len() {
            if self.world.nest(host).is_some() || self.forgotten.contains(&host) {
                return;
            }
            self.killed.remove(&host);
            self.leaving.remove(&host);
            self.world.boot(host);
        } else if self.world.len() < self.max_hosts {
            self.world.add_host();
        } else {
            return;
        }
        self.tally.joins += 1;
    }

    fn boot_skewed(&mut self, seconds: u32, early: bool) {
        if self.script.smooth || self.world.len() >= self.max_hosts {
            return;
        }
        let skew = i64::from(seconds) * 1_000_000;
        self.world.checks.on_skew();
        self.world.add_host_with_skew(if early { -skew } else { skew });
        self.tally.joins += 1;
    }

    fn leave(&mut self, host: u32) {
        let staying = self.staying();
        let cut = self.script.smooth && !self.world.is_whole();
        if staying.len() > self.least_nests().max(2)
            && !cut
            && let Some(host) = pick(&staying, host)
            && (!self.script.smooth
                || staying.iter().any(|other| is_seed(*other) && *other != host))
        {
            self.leaving.insert(host);
            self.world.leave(host);
            self.tally.leaves += 1;
        }
    }

    /// Makes all nests leave except the first `count`. If a seed is running, it is among the
    /// remaining nests.
    fn leave_all_but(&mut self, count: usize) {
        let staying = self.staying();
        for host in staying.into_iter().skip(count.max(self.least_nests())) {
            self.leaving.insert(host);
            self.world.leave(host);
            self.tally.leaves += 1;
        }
    }

    fn kill(&mut self, host: usize) {
        if self.world.nest(host).is_some() {
            self.world.kill(host);
            self.leaving.remove(&host);
            self.killed.insert(host);
            self.tally.crashes += 1;
        }
    }

    fn forget(&mut self, host: u32, dead: u32) {
        let killed = Vec::from_iter(self.killed.iter().copied());
        if let Some((host, dead)) = self.user(host).zip(pick(&killed, dead)) {
            self.forgotten.insert(dead);
            self.world.forget(host, dead);
        }
    }

    /// How many nests the policy needs, however many have left.
    const fn least_nests(&self) -> usize {
        if let Policy::Quorum(nests) = self.script.policy { nests as usize } else { 1 }
    }

    /// Cuts the connection between two hosts. Other hosts can still reach both.
    ///
    /// A `smooth` scenario must never have a partition. In such a scenario, this step is skipped if
    /// another connection is down, or if a nest is joining or leaving.
    fn cut_pair(&mut self, a: u32, b: u32) {
        let all_up = self.world.up().len() == self.world.running().len();
        let strict = self.script.smooth;
        if strict && (!all_up || !self.leaving_now().is_empty() || !self.world.is_whole()) {
            return;
        }
        if let Some((a, b)) = self.pair(a, b)
            && self.world.running().len() > 2
        {
            if strict {
                self.world.cut_pair(a, b);
            } else {
                self.world.cut(&[a], &[b]);
            }
            self.tally.breaks += 1;
        }
    }

    fn leaving_now(&self) -> Vec<usize> {
        self.leaving.iter().copied().filter(|h| self.world.nest(*h).is_some()).collect()
    }

    fn flap(&mut self, a: u32, b: u32, times: u32, ms: u32) {
        let Some((a, b)) = self.pair(a, b) else { return };
        self.tally.breaks += 1;
        for _ in 0..times {
            self.world.cut(&[a], &[b]);
            self.wait(Duration::from_millis(ms.into()));
            self.world.mend(a, b);
            self.wait(Duration::from_millis(ms.into()));
        }
    }

    fn split(&mut self, mask: u32) {
        let here = |host: &usize| mask >> (host % 32) & 1 == 1;
        // Also separate the hosts without a nest, because nests may start there during the
        // partition.
        let (left, right): (Vec<_>, Vec<_>) = (0..self.max_hosts).partition(here);
        self.world.cut(&left, &right);
        self.split = true;
        self.tally.partitions += 1;
    }

    fn heal(&mut self) {
        if !self.world.is_whole() {
            self.world.heal();
            if std::mem::replace(&mut self.split, false) {
                self.tally.heals += 1;
            }
        }
    }

    /// Ends all faults, waits until the flock has converged, and checks all invariants.
    fn rest(&mut self) {
        self.heal();
        // The waits below allow for short freezes only.
        self.world.run(self.world.frozen_for().saturating_sub(SHORT_FREEZE));
        self.forgotten.clear();
        while let Some((_, host)) = self.restarts.pop_first() {
            self.boot(host);
        }
        // Keep at least one seed running, so that the nests can find each other. A seed that is
        // leaving doesn't count, because it may be gone too soon.
        let stays = |host| self.world.nest(host).is_some() && !self.leaving.contains(&host);
        if !stays(0) && !stays(1) {
            let gone = |world: &World, host| world.nest(host).is_none();
            self.world.run_until(LEAVE_FOR, |world| gone(world, 0) || gone(world, 1));
            self.boot(usize::from(!gone(&self.world, 0)));
        }
        if self.world.running().len() < 2 {
            self.boot(1);
        }
        if self.script.policy != Policy::Available {
            self.restart_missing_nests();
        }
        let begun = self.world.elapsed();
        let nests = self.world.running().len();
        self.world.run_until_converged(Duration::from_secs(6));
        self.world.check_reminders();
        self.world.call_everyone();
        self.nest_seconds += nests as f64 * (self.world.elapsed() - begun).as_secs_f64();
    }

    /// Restarts the nests that rightly count towards a majority but don't run, so that one can form:
    /// dead nests, and leavers that a peer still lists as up, because a partition hid their leave.
    /// Other leavers stay away, so a nest that still counts them lacks its majority and breaks L3.
    fn restart_missing_nests(&mut self) {
        let (leavers, others): (Vec<_>, Vec<_>) =
            (0..self.world.len()).partition(|host| self.leaving.contains(host));
        others.into_iter().for_each(|host| self.boot(host));
        let is_decided =
            |world: &World, host| world.nest(host).is_none() || !world.is_listed_as_up(host);
        self.world
            .run_until(LEAVE_FOR, |world| leavers.iter().all(|&leaver| is_decided(world, leaver)));
        let unheard: Vec<_> =
            leavers.into_iter().filter(|&host| self.world.is_listed_as_up(host)).collect();
        unheard.into_iter().for_each(|host| self.boot(host));
    }

    fn finish(mut self, lines: usize) -> RunResult {
        let count = |kind: &str| self.world.events.get(kind).copied().unwrap_or(0);
        self.tally.moves = count("moved");
        self.tally.conflicts = count("conflict");
        self.tally.renewals = count("renewed");
        self.tally.checkpoints = count("checkpointed");
        self.tally.restored = count("restored");
        self.tally.idled = count("idled");
        self.tally.diverted = count("diverted");
        self.tally.diverted_without_record = count("diverted without a record");
        self.tally.reminded = self.world.reminded.len() as u64;
        for answer in self.world.answers.values() {
            match answer {
                Answer::Started { .. } => self.tally.starts += 1,
                Answer::Stopped => self.tally.stops += 1,
                Answer::Forgotten => self.tally.forgotten += 1,
                _ => {}
            }
        }
        let answered = |end: &&CallEnd| matches!(end, CallEnd::Answered(_));
        self.tally.calls = self.world.ended.values().filter(answered).count() as u64;
        let (tally, nest_seconds) = (self.tally, self.nest_seconds);
        RunResult { tally, broken: self.world.verdict(), nest_seconds, lines }
    }
}
