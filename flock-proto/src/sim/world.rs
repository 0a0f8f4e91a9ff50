//! The simulated world: its hosts, and what users do on them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::sim::check::{Broken, Checks};
use crate::sim::facts::{Facts, UNDER_WAY};
use crate::sim::host::{CRASH_WINDOW, CallEnd, Host, MAX_CRASHES, State};
use crate::sim::memory::Memory;
use crate::sim::net::Net;
use crate::sim::queue::{Queue, QueuedEvent};
use crate::{
    Answer, BirdName, Config, Dot, Effect, Fence, Input, Me, Nest, NestId, NestName, NestState,
    Rebalancing, ReqId, Rng, SpeciesId, Time,
};

pub(super) const SPECIES: SpeciesId = SpeciesId::of("sparrow");

/// The start of simulated time, in the range of real timestamps.
pub(super) const START: Time = Time::from_micros(1_700_000_000_000_000);

/// Flock's default timeout of requests.
pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// A simulated flock, which runs in a single thread.
#[derive(Debug)]
pub struct World {
    pub(super) now: Time,
    pub(super) rng: Rng,
    pub(super) config: Config,
    pub(super) hosts: Vec<Host>,
    pub(super) by_id: BTreeMap<NestId, usize>,
    pub(super) net: Net,
    pub(super) queue: Queue,
    /// A reusable buffer for the effects that a nest's protocol code returns.
    pub(super) effects: Vec<Effect>,
    /// One in this many frames stalls for 200 to 1,000 ms, and delays all later frames on its link.
    /// 0 disables stalls.
    pub(super) stalls: u64,
    /// Until this time, handshakes accept any name.
    pub(super) names_unchecked_until: Time,
    /// One in this many hatches takes up to two more seconds. 0 disables slow hatches.
    pub(super) slow_hatches: u64,
    /// One in this many first hatches fails.
    pub(super) failing_hatches: u64,
    /// Whether the species is fenced. The hosts' clocks then differ by up to `Config::clock_skew`.
    pub(super) is_fenced: bool,
    /// When the simulated database outage ends. Birds can't hatch until then.
    pub(super) store_back: Time,
    pub(super) standby: u64,
    /// A separate random generator for optional features, such as slow hatches and checkpoints.
    /// Enabling them therefore doesn't consume numbers from the main generator.
    pub(super) extra_rng: Rng,
    /// Whether `Rebalancing::Passive` applies only to every second host. A passive nest that joins
    /// takes over birds only when a user asks for a rebalance.
    pub(super) passive_by_halves: bool,
    /// Hosts that new nests use as seeds, in addition to the first two hosts. If `None`, a random
    /// running nest is added instead.
    pub(super) seeds: Option<Vec<usize>>,
    pub(super) variety: super::placement::Variety,
    pub(super) next_number: u64,
    pub(super) next_req: u64,
    pub(super) facts: Facts,
    /// The answers to requests.
    pub answers: BTreeMap<ReqId, Answer>,
    /// The outcomes of calls, by call number.
    pub ended: BTreeMap<u64, CallEnd>,
    /// The reminders that have fired and been handled, as `(bird, key)`.
    pub reminded: Vec<(BirdName, BirdName)>,
    /// The numbers of the calls that were saved. A bird saves the effects of its calls when it
    /// shuts down for being idle.
    pub saved: BTreeSet<u64>,
    pub(super) checks: Checks,
    /// How often each kind of event occurred. The key is a short name of the kind.
    pub events: BTreeMap<&'static str, u64>,
    /// One entry for each time a nest was declared dead: the reporting host, and the dead nest's
    /// name.
    pub downs: Vec<(usize, NestName)>,
    /// The number and the total bytes of frames that arrived over control links.
    pub frames: (u64, u64),
    /// Like `frames`, for each frame kind. `wire/control.rs` lists the kinds.
    pub kinds: BTreeMap<u8, (u64, u64)>,
    /// Patterns separated by `|`, from `FLOCK_SIM_TRACE`. Inputs, effects, frames and calls are
    /// printed if their debug text contains a pattern.
    pub(super) trace: Option<String>,
}

impl World {
    /// Creates a world without hosts, whose nests will use the default configuration.
    pub fn new(seed: u64) -> Self {
        Self::with(seed, Config::default())
    }

    /// Creates a world without hosts, whose nests will use this configuration.
    pub fn with(seed: u64, config: Config) -> Self {
        crate::sim::rings::share();
        Self {
            now: START,
            rng: Rng::new(seed),
            config,
            hosts: Vec::new(),
            by_id: BTreeMap::new(),
            net: Net::default(),
            queue: Queue::default(),
            effects: Vec::new(),
            stalls: 0,
            names_unchecked_until: Time::default(),
            slow_hatches: 0,
            failing_hatches: 50,
            is_fenced: false,
            store_back: Time::default(),
            standby: 0,
            extra_rng: Rng::new(seed ^ 0x0057_a7e5),
            passive_by_halves: false,
            seeds: None,
            variety: Default::default(),
            next_number: 0,
            next_req: 0,
            facts: Facts::default(),
            answers: BTreeMap::new(),
            ended: BTreeMap::new(),
            checks: Checks::new(),
            events: BTreeMap::new(),
            downs: Vec::new(),
            reminded: Vec::new(),
            saved: BTreeSet::new(),
            frames: (0, 0),
            kinds: BTreeMap::new(),
            trace: std::env::var("FLOCK_SIM_TRACE").ok(),
        }
    }

    /// Returns the simulated time since the start.
    pub fn elapsed(&self) -> Duration {
        self.now.since(START)
    }

    /// Returns the first broken invariant, if there is one.
    pub const fn broken(&self) -> Option<&Broken> {
        self.checks.broken()
    }

    pub(super) fn address(host: usize) -> String {
        format!("10.0.0.{host}:7000")
    }

    pub(super) fn host_at(&self, address: &str) -> Option<usize> {
        let host = address.strip_prefix("10.0.0.")?.strip_suffix(":7000")?.parse().ok()?;
        (host < self.hosts.len()).then_some(host)
    }

    /// Adds a host and starts a nest on it. Returns the host's number.
    pub fn add_host(&mut self) -> usize {
        let most = self.config.clock_skew.as_micros() as u64;
        let skew = if self.is_fenced { self.extra_rng.below(most) } else { 0 };
        self.add_host_with_skew(skew as i64)
    }

    /// Adds a host whose clock is ahead by `skew` microseconds (behind if negative), and starts a
    /// nest on it. Returns the host's number.
    pub fn add_host_with_skew(&mut self, skew: i64) -> usize {
        let host = self.add_empty_host(skew);
        self.boot(host);
        host
    }

    /// Adds a host without a nest. Returns the host's number.
    pub fn add_empty_host(&mut self, skew: i64) -> usize {
        let index = self.hosts.len();
        let name = NestName::new(&format!("nest-{index}")).unwrap_or_else(|e| unreachable!("{e}"));
        self.hosts.push(Host::new(name, skew, self.now));
        self.net.add_host();
        index
    }

    /// Adds a host and starts a nest on it. The new nest has the same name as the nest of host
    /// `of`, and only these hosts as seeds. Returns the new host's number.
    pub fn add_successor(&mut self, of: usize, seeds: &[usize]) -> usize {
        let host = self.add_empty_host(0);
        self.hosts[host].name = self.hosts[of].name.clone();
        self.boot_with(host, seeds.iter().copied().collect());
        host
    }

    /// Starts a nest on a host. Does nothing if a nest is already running there.
    pub fn boot(&mut self, host: usize) {
        if self.hosts[host].nest.is_none() {
            let seeds = self.seeds_for(host);
            self.boot_with(host, seeds);
        }
    }

    fn boot_with(&mut self, host: usize, seeds: BTreeSet<usize>) {
        let (species, hosting) = self.hosting(host);
        let me = Me {
            name: self.hosts[host].name.clone(),
            address: Self::address(host),
            weight: 1,
            fenced: if self.is_fenced { species.clone() } else { BTreeSet::new() },
            species,
            hosting,
            seeds: seeds.iter().copied().map(Self::address).collect(),
        };
        let machine = &mut self.hosts[host];
        machine.seeds = seeds;
        (machine.skew, machine.wall) = (machine.error, (0, None));
        let now = self.local(host);
        let seed = self.rng.next_u64();
        let mut config = self.config.clone();
        if !self.is_passive(host) {
            config.rebalancing = Rebalancing::Active;
        }
        let nest = Nest::new(me, config, seed, now);
        if self.by_id.insert(nest.id(), host).is_some() {
            // Two nests have drawn the same ID by chance, so they may have to rejoin.
            self.checks.on_fault();
        }
        let machine = &mut self.hosts[host];
        machine.boots += 1;
        machine.armed = Time::NEVER;
        machine.timers.clear();
        machine.nest = Some(nest);
        self.checks.on_boot(host, self.now);
        self.carry_out(host);
    }

    /// Returns the seeds of a new nest: the first two hosts, and the hosts from
    /// [`World::set_seeds`]. If `set_seeds` wasn't called, a random running nest is added, so that
    /// the new nest finds the flock even while the first two hosts are down.
    fn seeds_for(&mut self, host: usize) -> BTreeSet<usize> {
        let mut seeds: BTreeSet<usize> = (0..self.hosts.len().min(2)).collect();
        match &self.seeds {
            Some(more) => seeds.extend(more.iter().filter(|seed| **seed < self.hosts.len())),
            None => {
                let running = self.running();
                seeds.extend(self.rng.pick(&running));
            }
        }
        seeds.remove(&host);
        seeds
    }

    /// Sets the seeds of nests that start later, in addition to the first two hosts.
    pub fn set_seeds(&mut self, seeds: Vec<usize>) {
        self.seeds = Some(seeds);
    }

    /// From now on, stalls one in `one_in` frames for 200 to 1,000 ms. 0 disables stalls.
    pub const fn set_stalls(&mut self, one_in: u64) {
        self.stalls = one_in;
    }

    /// Simulates a database outage, so that no bird can hatch for `span`. Requests to start a bird
    /// fail meanwhile. Birds that move to another nest hatch there after the outage.
    pub fn take_store_away(&mut self, span: Duration) {
        self.store_back = self.now + span;
    }

    /// Whether operations may drop out of all logs during a partition of this simulation.
    pub(super) const fn has_short_log(&self) -> bool {
        self.config.registry.log_len < 1000
    }

    /// Makes the nest on a host leave the flock gracefully.
    pub fn leave(&mut self, host: usize) -> ReqId {
        let req = self.next_req();
        self.checks.on_leave(host, self.now);
        self.feed(host, Input::Leave { req });
        req
    }

    /// A user on `host` declares that the nest on the host `dead` will never come back.
    pub fn forget(&mut self, host: usize, dead: usize) -> ReqId {
        let req = self.next_req();
        self.checks.on_disturbance();
        let nest = self.hosts[dead].name.clone();
        self.feed(host, Input::Forget { req, nest });
        req
    }

    /// A user on `host` asks for a rebalance, so that nests that are waiting for birds take them
    /// over.
    pub fn rebalance(&mut self, host: usize) -> ReqId {
        let req = self.next_req();
        let up = self.up();
        self.checks.on_rebalance_request(&up);
        self.checks.on_disturbance();
        self.feed(host, Input::Rebalance { req });
        req
    }

    /// A user changes the weight of the nest on `host`.
    pub fn weigh(&mut self, host: usize, weight: u32) -> ReqId {
        let req = self.next_req();
        self.checks.on_disturbance();
        self.feed(host, Input::Weigh { req, weight });
        req
    }

    /// The nest on `host` leaves the species of the simulated birds to the others, or takes it back.
    pub fn withhold(&mut self, host: usize, withholds: bool) {
        self.checks.on_disturbance();
        self.feed(host, Input::Withhold(withholds.then_some(SPECIES).into_iter().collect()));
    }

    pub(super) const fn next_req(&mut self) -> ReqId {
        self.next_req += 1;
        ReqId(self.next_req)
    }

    /// A user on `host` starts a bird.
    pub fn start(&mut self, host: usize, name: &BirdName) -> ReqId {
        self.request_start(host, name, false)
    }

    /// A user on `host` starts a bird, unless it exists.
    pub fn start_or_get(&mut self, host: usize, name: &BirdName) -> ReqId {
        self.request_start(host, name, true)
    }

    fn request_start(&mut self, host: usize, name: &BirdName, or_get: bool) -> ReqId {
        let req = self.ask(host, name);
        let deadline = self.local(host) + REQUEST_TIMEOUT;
        let args = self.args(name);
        let (name, species) = (name.clone(), SPECIES);
        self.feed(host, Input::Start { req, name, species, args, or_get, deadline });
        req
    }

    /// A user on `host` stops a bird.
    pub fn stop(&mut self, host: usize, name: &BirdName) -> ReqId {
        let req = self.ask(host, name);
        let deadline = self.local(host) + REQUEST_TIMEOUT;
        self.feed(host, Input::Stop { req, name: name.clone(), deadline });
        req
    }

    /// A user on `host` revives a grounded bird.
    pub fn revive(&mut self, host: usize, name: &BirdName) -> ReqId {
        let req = self.next_req();
        self.facts.on_ask(req, host, name, self.now);
        let deadline = self.local(host) + REQUEST_TIMEOUT;
        self.feed(host, Input::Revive { req, name: name.clone(), deadline });
        req
    }

    pub(super) fn ask(&mut self, host: usize, name: &BirdName) -> ReqId {
        let req = self.next_req();
        self.facts.on_ask(req, host, name, self.now);
        self.checks.on_request(name);
        req
    }

    pub(super) fn local(&self, host: usize) -> Time {
        self.hosts[host].local(self.now)
    }

    /// Makes a random bird on `host` end by itself. Returns its name, or `None` if no bird runs
    /// there.
    pub fn end_some_bird(&mut self, host: usize) -> Option<BirdName> {
        let (name, birth, fence) = self.some_running(host)?;
        self.drop_instance(host, &name);
        let at_home = self.is_home(host, &name);
        self.facts.on_own_end(&name, at_home, self.checks.may_be_split(), self.now);
        let heard_within = if at_home { Duration::ZERO } else { UNDER_WAY };
        self.checks.order.on_own_end(&name, self.now, heard_within);
        self.checks.on_end_for_good(birth);
        self.checks.remembered.give_up(birth);
        self.feed(host, Input::Ended { name: name.clone(), fence, snapshot: None });
        Some(name)
    }

    /// Whether all nests regard the nest on this host as the owner of a name.
    fn is_home(&self, host: usize, name: &BirdName) -> bool {
        let id = self.hosts[host].id();
        let nests = self.hosts.iter().filter_map(|host| host.nest.as_ref());
        nests.map(|nest| nest.owner_of(name)).all(|owner| owner == id)
    }

    /// Makes a random bird on `host` crash. Returns its name, or `None` if no bird runs there.
    pub fn crash_some_bird(&mut self, host: usize) -> Option<BirdName> {
        let (name, birth, fence) = self.some_running(host)?;
        let now = self.now;
        let entry = self.hosts[host].process.table.get_mut(&name)?;
        entry.crashes.retain(|&at| now.since(at) <= CRASH_WINDOW);
        entry.crashes.push(now);
        let crashes = entry.crashes.len();
        let empty = Memory::of(entry.memory.instance());
        let memory = std::mem::replace(&mut entry.memory, empty);
        self.checks.remembered.forget(birth, &memory);
        self.checks.on_crash(&name, birth, now);
        if crashes > MAX_CRASHES {
            self.checks.on_grounded(&name);
            self.facts.on_grounded(&name);
            self.drop_instance(host, &name);
            let reason = "crashed".to_owned();
            let crashes = crashes as u32;
            self.feed(host, Input::Grounded { name: name.clone(), fence, reason, crashes });
        }
        Some(name)
    }

    fn some_running(&mut self, host: usize) -> Option<(BirdName, Dot, Fence)> {
        let running: Vec<_> = self.hosts[host]
            .process
            .table
            .iter()
            .filter(|(_, entry)| entry.state == State::Running)
            .filter_map(|(name, entry)| Some((name.clone(), entry.birth?, entry.fence)))
            .collect();
        self.rng.pick(&running).cloned()
    }

    /// Removes an instance that has ended. Its queued messages are routed again.
    pub(super) fn drop_instance(&mut self, host: usize, name: &BirdName) {
        let Some(entry) = self.hosts[host].process.table.remove(name) else { return };
        if entry.state.has_instance() {
            self.checks.on_instance_end(name, host);
            if let Some(birth) = entry.birth {
                self.checks.remembered.forget(birth, &entry.memory);
                self.checks.remembered.on_instance_end(birth, host);
            }
        }
        for envelope in entry.queue {
            self.redispatch(host, envelope);
        }
    }

    /// Returns the hosts on which a nest is running.
    pub fn running(&self) -> Vec<usize> {
        (0..self.hosts.len()).filter(|&i| self.hosts[i].nest.is_some()).collect()
    }

    /// Returns the number of hosts, with or without a nest.
    pub const fn len(&self) -> usize {
        self.hosts.len()
    }

    /// Whether there are no hosts.
    pub const fn is_empty(&self) -> bool {
        self.hosts.is_empty()
    }

    /// Whether the nest on this host is up according to its own view.
    pub fn is_up(&self, host: usize) -> bool {
        let nest = self.hosts.get(host).and_then(|host| host.nest.as_ref());
        nest.is_some_and(|nest| {
            nest.view().member(nest.id()).is_some_and(|m| m.state == NestState::Up)
        })
    }

    /// Whether another nest still lists the nest of this host as up, having heard of no leave.
    pub(super) fn is_listed_as_up(&self, host: usize) -> bool {
        let others = (0..self.hosts.len()).filter(|&other| other != host);
        let name = &self.hosts[host].name;
        others.filter_map(|other| self.nest(other)).any(|peer| peer.lists_as_up(name))
    }

    /// Returns the hosts whose nests are up according to their own views.
    pub fn up(&self) -> Vec<usize> {
        (0..self.hosts.len()).filter(|&host| self.is_up(host)).collect()
    }

    /// Returns the protocol state of a host's nest, if one is running.
    pub fn nest(&self, host: usize) -> Option<&Nest> {
        self.hosts.get(host)?.nest.as_ref()
    }

    /// Returns the hosts on which each bird has an instance.
    pub fn hosts_by_bird(&self) -> BTreeMap<BirdName, Vec<usize>> {
        let mut all = BTreeMap::<BirdName, Vec<usize>>::new();
        for (i, host) in self.hosts.iter().enumerate() {
            for (name, _) in
                host.process.table.iter().filter(|(_, entry)| entry.state.has_instance())
            {
                all.entry(name.clone()).or_default().push(i);
            }
        }
        all
    }

    pub(super) fn later(&mut self, delay: Duration, host: usize, what: crate::sim::host::Later) {
        let boot = self.hosts[host].boots;
        self.queue.plan(self.now + delay, QueuedEvent::Later { host, boot, what });
    }
}
