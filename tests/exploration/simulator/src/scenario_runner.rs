//! Runs one scenario. The seed determines the order of all user, host and network actions.

use std::time::{Duration, SystemTime};

use flock_actix::Flock;
use flock_actix::calls::Reply;
use flock_proto::Rng;
use tokio::task::spawn_local;
use turmoil::Sim;

use super::birds::{self, Fussy, Message, Noted, Steady};
use super::expected_state::RequestKind;
use super::faults::Faults;
use super::ledger::DiaryCall;
use super::lifecycle_clients::LifecycleClients;
use super::node::{Node, Refusal, Setup, Stage};
use super::panics::Watch;
use super::{ScenarioResult, ledger, store};

/// The networks that a scenario may have: the greatest latency, and the length of a simulation step,
/// in milliseconds. Messages are delivered between steps, while timers are exact to a millisecond.
/// Empty steps are most of a scenario's cost, so slower networks have longer ones.
const NETWORKS: [(u64, u64); 3] = [(2, 1), (10, 2), (40, 4)];

/// Number of bird names in a scenario. It is small, so that requests often concern the same bird.
const NAMES: u64 = 20;

/// Duration of a slow call handler, in milliseconds. This is longer than the drain time-out, so a
/// bird that moves or stops may be unable to finish the call.
const LONG: u64 = 6_500;

/// How long the effects of a fault may last after its end, in milliseconds.
const AFTERMATH: u64 = 12_000;

/// How long nests may continue to use a connection that a firewall has dropped, in milliseconds. An
/// idle connection is probed after 16 s, and closed 5 s later.
const UNNOTICED: u64 = 22_000;

/// After a nest has joined or left, the other nests may disagree about the flock's members for this
/// many milliseconds.
const MOVING: u64 = 1_500;

/// The system time of a right clock, this many milliseconds after the start of a scenario.
pub(super) fn system_time(millis: u64) -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_secs(1_700_000_000) + Duration::from_millis(millis)
}

/// Runs the scenario of this seed. Everything happens in this thread.
pub fn run_scenario(seed: u64) -> ScenarioResult {
    run_with(seed, Setup::default())
}

/// Like [`run_scenario`], for nests with a key. Encrypted data differs in each run, so the trace
/// has only the number of datagrams, and no digest of their content.
pub fn run_with_key(seed: u64) -> ScenarioResult {
    // Any valid key will do.
    const KEY: &str = "9f2c0a71d4e85b36c7118fa2604de39b7c5512e0ad9846f3b1d70e6a28c4953f";
    run_with(seed, Setup { key: KEY.parse().ok(), ..Setup::default() })
}

/// Like [`run_scenario`], but injects a bug that makes nests take minutes to notice a dead
/// connection.
pub fn run_with_dead_connections(seed: u64) -> ScenarioResult {
    run_with(seed, Setup { trusts_dead_connections: true, ..Setup::default() })
}

/// Like [`run_scenario`], with durable birds that stay awake. With an odd seed, a nest has room for only a few.
pub fn run_with_lingering_birds(seed: u64) -> ScenarioResult {
    let budget = if seed.is_multiple_of(2) { 1 << 30 } else { 40 << 10 };
    run_with(seed, Setup { stays_awake_within: Some(budget), ..Setup::default() })
}

fn run_with(seed: u64, setup: Setup) -> ScenarioResult {
    let _watch = Watch::begin();
    ledger::begin(seed);
    let birds_linger = setup.stays_awake_within.is_some();
    let store = (birds_linger || seed % 4 != 1).then(store::Server::new);
    let mut scenario_runner = ScenarioRunner::new(seed, &setup, store);
    scenario_runner.has_followers = !seed.is_multiple_of(3);
    if birds_linger {
        scenario_runner.outdate_lingering_birds();
    }
    scenario_runner.run_phases();
    let millis = ledger::now();
    // Drop the hosts before closing the log, because their destructors write to it.
    drop(scenario_runner);
    let (did, broken, trace) = ledger::end();
    ScenarioResult { did, broken, millis, trace }
}

pub(super) struct ScenarioRunner<'a> {
    pub(super) sim: Sim<'a>,
    pub(super) rng: Rng,
    pub(super) nodes: Vec<Node>,
    /// Whether each host is down.
    pub(super) is_down: Vec<bool>,
    /// Whether each host's clock is set wrong.
    wrong_clocks: Vec<bool>,
    pub(super) faults: Faults,
    /// Until this time, nests may still be using connections that a firewall has dropped.
    pub(super) dead_connections_until: u64,
    /// The time until which the effects of faults may last.
    faulty_until: u64,
    /// The time until which nests may disagree about the flock's members.
    members_differ_until: u64,
    /// The time until which the flock may not have recovered from the leave of a nest.
    recovers_from_leave_at: u64,
    /// The time until which a bird may have two instances, or have lost its checkpoint.
    split_until: u64,
    /// Whether this phase has only mild faults. Mild faults never make a bird run on two nests.
    pub(super) gentle: bool,
    /// Whether users follow birds. Feeds make calls of their own, so only the other scenarios can
    /// check the exact number of pending calls.
    pub(super) has_followers: bool,
    /// The store, if the scenario has durable birds.
    pub(super) store: Option<store::Server>,
    /// The keyed calls so far, which users may repeat.
    pub(super) keyed: Vec<DiaryCall>,
    pub(super) lifecycle_clients: LifecycleClients,
}

impl ScenarioRunner<'_> {
    pub(super) fn new(seed: u64, setup: &Setup, store: Option<store::Server>) -> Self {
        let mut rng = Rng::new(seed);
        let (latency, step) = NETWORKS[rng.below(NETWORKS.len() as u64) as usize];
        let mut builder = turmoil::Builder::new();
        builder
            .rng_seed(rng.next_u64())
            .epoch(system_time(0))
            .tick_duration(Duration::from_millis(step))
            .simulation_duration(Duration::from_secs(3_600))
            .min_message_latency(Duration::from_millis(1))
            .max_message_latency(Duration::from_millis(2))
            .repair_rate(0.5)
            .udp_capacity(1_000_000);
        let mut sim = builder.build();
        let names = &["anna", "bela", "cleo", "dora", "emil"][..3 + rng.below(3) as usize];
        let mut nodes = Vec::new();
        for name in names {
            let others: Vec<&str> = names.iter().copied().filter(|n| n != name).collect();
            let ahead = Duration::from_millis(rng.below(1_500));
            let client = store.as_ref().map(|store| store.client(name));
            let node = Node::new(name, &others, rng.next_u64(), ahead, setup.clone(), client);
            nodes.push(node.clone());
            node.join();
            sim.host(*name, move || node.clone().run());
        }
        let hosts = names.iter().map(|name| (*name).to_owned()).collect();
        let faults = Faults::new(hosts, latency, &sim);
        let (is_down, wrong_clocks) = (vec![false; nodes.len()], vec![false; nodes.len()]);
        Self {
            sim,
            rng,
            nodes,
            is_down,
            wrong_clocks,
            faults,
            dead_connections_until: 0,
            faulty_until: 0,
            members_differ_until: 0,
            recovers_from_leave_at: 0,
            split_until: 0,
            gentle: true,
            has_followers: false,
            store,
            keyed: Vec::new(),
            lifecycle_clients: LifecycleClients::default(),
        }
    }

    fn run_phases(&mut self) {
        self.rest();
        let phases = 3 + self.rng.below(2);
        for phase in 0..phases {
            if ledger::is_broken() {
                return;
            }
            // Mild and severe faults call for different invariants, so each scenario covers both.
            // The first phase always has only mild faults, and the last phase always allows severe
            // ones.
            self.gentle = phase == 0 || (phase + 1 < phases && self.rng.one_in(2));
            ledger::note("phase", if self.gentle { "gentle" } else { "rough" });
            ledger::set_strict(self.gentle);
            self.run_phase();
            self.rest();
        }
    }

    /// Runs the simulation for this long, or until an invariant is violated.
    pub(super) fn run(&mut self, millis: u64) {
        let end = ledger::now() + millis;
        while ledger::now() < end && !ledger::is_broken() {
            self.faults.end_expired(&mut self.sim);
            self.judge_calm();
            self.store.iter_mut().for_each(store::Server::step);
            self.lifecycle_clients.step();
            if let Err(error) = self.sim.step() {
                ledger::broken("hosts run on", error.to_string());
            }
            ledger::set_now(self.sim.elapsed().as_millis() as u64);
        }
    }

    pub(super) fn run_until(&mut self, millis: u64, is_done: impl Fn(&Self) -> bool) -> bool {
        let end = ledger::now() + millis;
        while !is_done(self) && ledger::now() < end && !ledger::is_broken() {
            self.run(10);
        }
        is_done(self)
    }

    fn judge_calm(&mut self) {
        let now = ledger::now();
        if self.faults.is_rough() || self.is_down.contains(&true) {
            self.faulty_until = self.faulty_until.max(now + AFTERMATH);
        }
        ledger::set_calm(now >= self.faulty_until);
        if self.faults.is_rough() {
            self.split_until = now + AFTERMATH;
        }
        ledger::set_may_be_split(now < self.split_until);
        if self.nodes.iter().any(|node| node.stage() == Stage::Leaving) {
            self.recovers_from_leave_at = now + MOVING;
        }
        let stages = |node: &Node| matches!(node.stage(), Stage::Joining | Stage::Leaving);
        if self.nodes.iter().any(stages) {
            self.members_differ_until = now + MOVING;
        }
        ledger::set_steady(now >= self.members_differ_until);
    }

    fn run_phase(&mut self) {
        self.play_scenes();
        let steps = 20 + self.rng.below(80);
        for _ in 0..steps {
            self.random_step();
            if self.has_followers {
                self.follower_step();
            }
            self.on_demand_step();
            if self.store.is_some() {
                self.durable_step();
            }
            self.pause();
            if ledger::is_broken() {
                return;
            }
        }
    }

    /// Lets a random time pass between two actions.
    pub(super) fn pause(&mut self) {
        let pause = match self.rng.below(10) {
            0 => 2_500,
            1..=3 => 300,
            _ => 20,
        };
        let pause = self.rng.below(pause);
        self.run(pause);
    }

    fn random_step(&mut self) {
        let Some(user) = self.some_up() else { return self.run(100) };
        match self.rng.below(100) {
            0..=18 => self.request(user, RequestKind::Start),
            19..=21 => self.contest(user),
            22..=30 => self.request(user, RequestKind::Stop),
            31..=33 => self.request(user, RequestKind::Revive),
            34..=55 => self.call(user),
            56..=58 => self.give_up(user),
            59..=64 => self.cast(user),
            65..=68 => self.burst(user),
            69 => self.flood(user),
            70..=75 => self.panic(user),
            76..=79 => self.leave(user),
            80..=83 => _ = self.come_back(),
            84..=90 => self.fault(),
            91 => self.forget_connection(user),
            92..=95 if !self.gentle => self.crash(user),
            96 if !self.gentle => self.set_clock(user, !self.wrong_clocks[user]),
            _ => self.crowd(),
        }
    }

    pub(super) fn up(&self) -> Vec<usize> {
        let nodes = self.nodes.iter().enumerate();
        nodes.filter(|(_, node)| node.stage() == Stage::Up).map(|(host, _)| host).collect()
    }

    pub(super) fn some_up(&mut self) -> Option<usize> {
        let up = self.up();
        self.rng.pick(&up).copied()
    }

    pub(super) fn some_bird(&mut self) -> String {
        let number = self.rng.below(NAMES);
        let species = if number.is_multiple_of(5) { "fussy" } else { "steady" };
        format!("{species}-{number}")
    }

    fn request(&mut self, user: usize, kind: RequestKind) {
        let bird = self.some_bird();
        self.request_of(user, bird, kind);
    }

    pub(super) fn request_of(&mut self, user: usize, bird: String, kind: RequestKind) {
        let host = self.nodes[user].name().to_owned();
        let number = ledger::requested(&host, &bird, kind);
        self.nodes[user].with_handle(async move |nest| {
            let outcome = ask(&nest, &bird, kind, number).await;
            ledger::request_ended(number, &host, outcome);
        });
    }

    fn call(&mut self, user: usize) {
        let (bird, message) = (self.some_bird(), self.some_message());
        let within = match message {
            Message::SlowCall(LONG) => 2 * LONG,
            _ => *self.rng.pick(&[300, 1_000, 5_000]).unwrap_or(&1_000),
        };
        self.call_of(user, &bird, message, within);
    }

    fn some_message(&mut self) -> Message {
        match self.rng.below(10) {
            0 => Message::Note(self.rng.below(100_000) as usize),
            1..=6 => Message::Note(0),
            7 if self.rng.one_in(4) => Message::SlowCall(LONG),
            7..=8 => Message::SlowCall(self.rng.below(400)),
            _ => Message::BlockingCall(self.rng.below(150)),
        }
    }

    pub(super) fn call_of(
        &mut self,
        user: usize,
        bird: &str,
        message: Message,
        within: u64,
    ) -> u64 {
        let number = ledger::called(self.nodes[user].name(), bird, true, within);
        // Sometimes the user gives the wrong species for the bird.
        let fussy = bird.starts_with("fussy") != (within == 300 && self.rng.one_in(10));
        let (bird, within) = (bird.to_owned(), Duration::from_millis(within));
        self.nodes[user].with_nest(move |nest| {
            let reply = reply(nest, &bird, fussy, number, message, within);
            spawn_local(async move { ledger::call_ended(number, reply.await) });
        });
        number
    }

    /// Makes a call, and stops waiting for the answer after a while.
    fn give_up(&mut self, user: usize) {
        let (bird, message) = (self.some_bird(), self.some_message());
        let number = ledger::called(self.nodes[user].name(), &bird, true, 5_000);
        let patience = Duration::from_millis(self.rng.below(200));
        self.nodes[user].with_nest(move |nest| {
            let (fussy, within) = (bird.starts_with("fussy"), Duration::from_secs(5));
            let reply = reply(nest, &bird, fussy, number, message, within);
            spawn_local(async move {
                match tokio::time::timeout(patience, reply).await {
                    Ok(outcome) => ledger::call_ended(number, outcome),
                    Err(_) => ledger::call_given_up(number),
                }
            });
        });
    }

    fn cast(&mut self, user: usize) {
        let (bird, message) = (self.some_bird(), self.some_message());
        self.cast_of(user, &bird, message);
    }

    pub(super) fn cast_of(&mut self, user: usize, bird: &str, message: Message) -> u64 {
        let (host, bird) = (self.nodes[user].name().to_owned(), bird.to_owned());
        let number = ledger::called(&host, &bird, false, 0);
        self.nodes[user].with_nest(move |nest| {
            let sent = if bird.starts_with("fussy") {
                nest.bird::<Fussy>(&bird).map(|bird| birds::cast(&bird, number, message))
            } else {
                nest.bird::<Steady>(&bird).map(|bird| birds::cast(&bird, number, message))
            };
            debug_assert!(sent.is_ok(), "the bird's name is valid");
        });
        number
    }

    /// Makes many calls to one bird at the same time.
    fn burst(&mut self, user: usize) {
        let bird = self.some_bird();
        for _ in 0..5 + self.rng.below(30) {
            let message = self.some_message();
            self.call_of(user, &bird, message, 2_000);
        }
    }

    /// Makes over a thousand calls, while the bird is busy with another call.
    fn flood(&mut self, user: usize) {
        let bird = self.some_bird();
        self.call_of(user, &bird, Message::BlockingCall(500), 2_000);
        for _ in 0..1_100 {
            self.call_of(user, &bird, Message::Note(0), 1_000);
        }
    }

    /// Makes all running nests start and call the same bird at once.
    fn crowd(&mut self) {
        let bird = self.some_bird();
        for user in self.up() {
            self.request_of(user, bird.clone(), RequestKind::Start);
            self.call_of(user, &bird, Message::Note(0), 1_000);
        }
    }

    /// Makes a bird panic, sometimes often enough to exceed its restart limit.
    fn panic(&mut self, user: usize) {
        let bird = self.some_bird();
        let times = if self.rng.one_in(4) { 8 } else { 1 };
        for _ in 0..times {
            self.call_of(user, &bird, Message::Panic, 3_000);
        }
    }

    pub(super) fn leave(&mut self, user: usize) {
        // While a link is cut, this nest may be relaying between the link's two ends. If the nest
        // left, the flock could split. That must not happen in a phase with only mild faults.
        let needed = self.gentle && self.faults.is_cut();
        if self.up().len() > 2 && !needed {
            ledger::note(self.nodes[user].name(), "leaves");
            ledger::nest_leaves();
            if !self.gentle {
                self.note_loss(self.faulty_until);
            }
            self.nodes[user].leave();
        }
    }

    /// Records that a nest goes. That is a double fault before `recovered`.
    fn note_loss(&mut self, recovered: u64) {
        if ledger::now() < recovered {
            self.split_until = ledger::now() + AFTERMATH;
            ledger::double_fault();
        }
    }

    /// Starts a host or nest that is down. Returns `false` if there is none.
    pub(super) fn come_back(&mut self) -> bool {
        let nodes = self.nodes.iter().enumerate();
        let out: Vec<usize> =
            nodes.filter(|(_, node)| node.stage() == Stage::Out).map(|(host, _)| host).collect();
        self.rng.pick(&out).inspect(|&&host| self.start(host)).is_some()
    }

    pub(super) fn start(&mut self, host: usize) {
        ledger::note(self.nodes[host].name(), "starts");
        ledger::did(|did| did.bounces += 1);
        self.nodes[host].join();
        if std::mem::take(&mut self.is_down[host]) {
            self.sim.bounce(self.nodes[host].name());
        }
    }

    /// Silently drops a connection between two nests, like a firewall that has lost its state.
    /// Calls over the connection fail until the nests notice.
    pub(super) fn forget_connection(&mut self, host: usize) {
        let node = &self.nodes[host];
        if node.forget_connection() {
            ledger::note("network", format_args!("{} loses a connection silently", node.name()));
            ledger::did(|did| did.forgotten += 1);
            self.dead_connections_until = ledger::now() + UNNOTICED;
            self.faulty_until = self.faulty_until.max(self.dead_connections_until);
            self.judge_calm();
        }
    }

    /// Makes the store fail for one host or for all.
    pub(super) fn fail_store(&mut self) {
        let hosts = self.nodes.iter().map(Node::name).collect();
        self.store.as_ref().expect("durable birds have a store").fail(&mut self.rng, hosts);
    }

    pub(super) fn fault(&mut self) {
        let (up, rng) = (self.up(), &mut self.rng);
        if self.gentle {
            // Inject a fault only if all nests are up. The fault may cut a link, and the flock then
            // stays connected only if a third nest can relay.
            if up.len() == self.nodes.len() {
                self.faults.light(&mut self.sim, rng, &up);
            }
        } else {
            self.faults.rough(&mut self.sim, rng, &up);
            self.judge_calm();
        }
    }

    /// Sets a host's clock an hour ahead, or corrects it. A nest that starts with a wrong clock
    /// can't join until the clock is right. A running nest ignores the jump, and keeps the same
    /// time as its peers.
    fn set_clock(&mut self, host: usize, wrong: bool) {
        if std::mem::replace(&mut self.wrong_clocks[host], wrong) != wrong {
            ledger::note(
                self.nodes[host].name(),
                if wrong { "the clock is set wrong" } else { "the clock is corrected" },
            );
            ledger::set_wrong_clock(self.nodes[host].name(), wrong);
            ledger::did(|did| did.clocks += 1);
            self.faulty_until = self.faulty_until.max(ledger::now() + AFTERMATH);
            self.nodes[host].set_clock(Duration::from_secs(if wrong { 3_600 } else { 0 }));
        }
    }

    pub(super) fn set_clocks_right(&mut self) {
        (0..self.nodes.len()).for_each(|host| self.set_clock(host, false));
    }

    /// Kills a nest's process, or crashes its whole host.
    pub(super) fn crash(&mut self, user: usize) {
        if self.up().len() < 3 {
            return;
        }
        let name = self.nodes[user].name().to_owned();
        self.note_loss(self.faulty_until.max(self.recovers_from_leave_at));
        self.faulty_until = self.faulty_until.max(ledger::now() + AFTERMATH);
        self.judge_calm();
        ledger::did(|did| did.crashes += 1);
        ledger::nest_died();
        if self.rng.one_in(2) {
            self.nodes[user].kill();
        } else {
            ledger::note(&name, "crashes");
            ledger::note(&name, self.nodes[user].traffic());
            self.sim.crash(name.as_str());
            self.nodes[user].crashed();
            self.is_down[user] = true;
            ledger::users_gone(&name);
            ledger::followers_gone(&name);
        }
    }
}

fn reply(
    nest: &Flock,
    bird: &str,
    fussy: bool,
    number: u64,
    message: Message,
    within: Duration,
) -> Reply<Noted> {
    let sent = if fussy {
        nest.bird(bird).map(|bird| birds::send::<Fussy>(&bird, number, message, within))
    } else {
        nest.bird(bird).map(|bird| birds::send::<Steady>(&bird, number, message, within))
    };
    sent.expect("the bird's name is valid")
}

async fn ask(nest: &Flock, bird: &str, kind: RequestKind, number: u64) -> Result<(), Refusal> {
    let done = match kind {
        RequestKind::Start if bird.starts_with("fussy") => {
            nest.start::<Fussy>(bird, number).await.map(|_| ())
        }
        RequestKind::Start => nest.start::<Steady>(bird, number).await.map(|_| ()),
        RequestKind::Stop => nest.stop(bird).await,
        RequestKind::Revive => nest.revive(bird).await,
    };
    done.map_err(Refusal::from)
}
