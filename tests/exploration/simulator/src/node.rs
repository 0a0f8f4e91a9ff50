//! A simulated host and the software that runs on it: a nest, and users who carry out the actions
//! of the scenario.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use flock_actix::nests::{ClusterKey, StartError};
use flock_actix::requests::RequestError;
use flock_actix::testing::TestClock;
use flock_actix::turmoil::Host;
use flock_actix::watching::Event;
use flock_actix::{Builder, Flock};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::sync::oneshot;
use tokio::task::{JoinHandle, spawn_local};

use super::birds::diary::Diary;
use super::birds::on_demand::{Hoarder, Lodger};
use super::birds::tenant::Tenant;
use super::birds::{Fussy, Steady};
use super::{ledger, store};

pub(super) const FLOCK: &str = "canaries";

const PORT: u16 = 7400;

/// How long a nest waits before retrying a failed join.
const TRY_AGAIN: Duration = Duration::from_millis(700);

/// How long birds on demand stay awake without work.
const IDLE_AFTER: Duration = Duration::from_secs(1);

/// A host's state, shared by the scenario and the code running on the host. It survives simulated
/// crashes.
#[derive(Clone)]
pub(super) struct Node(Rc<Inner>);

/// Settings that all hosts of a scenario share.
#[derive(Clone, Default)]
pub(super) struct Setup {
    /// The flock's key, if the nests have one.
    pub(super) key: Option<ClusterKey>,
    /// Whether to inject a bug that makes nests take minutes to notice a dead connection.
    pub(super) trusts_dead_connections: bool,
    /// Whether the trace may lack events. A joining nest emits one event for each existing bird,
    /// so thousands of birds overflow its event buffer.
    pub(super) may_lose_events: bool,
    /// Set if the diaries stay awake: the budget of memory.
    pub(super) stays_awake_within: Option<usize>,
    /// What the nests run in place of the usual birds.
    pub(super) program: Option<Program>,
}

/// Adds the species to a nest of the host with this name.
pub(super) type Program = Rc<dyn Fn(&str, Builder) -> Builder>;

struct Inner {
    name: String,
    /// The addresses of all other nests.
    seeds: Vec<String>,
    seed: u64,
    /// The host's normal clock skew: how far its clock is ahead of the simulated time.
    ahead: Duration,
    clock: TestClock,
    setup: Setup,
    store: Option<store::Client>,
    state: RefCell<State>,
}

#[derive(Default)]
struct State {
    stage: Stage,
    boots: u64,
    orders: Option<UnboundedSender<Order>>,
    report: Option<NestReport>,
    host: Option<Host>,
    /// The users' tasks that hold a handle of the nest.
    holders: Vec<JoinHandle<()>>,
}

/// The state of the host's nest.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Stage {
    /// There is no nest, and none is starting.
    #[default]
    Out,
    Joining,
    Up,
    Leaving,
}

/// What a nest reports about the flock.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct NestReport {
    /// All nests, each with its state, as text.
    pub(super) nests: Vec<String>,
    pub(super) birds: BTreeMap<String, (Option<String>, Option<String>)>,
    pub(super) pending_calls: u64,
    pub(super) repairs: u64,
}

/// How a request failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Refusal {
    /// The request changed nothing.
    NothingDone,
    /// A bird with this name exists.
    Exists,
    NoSuchBird,
    /// The bird couldn't hatch, so the name is free again.
    HatchFailed,
    /// The bird was stopped before it hatched.
    Stopped,
    /// The request may still take effect.
    Unknown,
}

impl From<RequestError> for Refusal {
    fn from(error: RequestError) -> Self {
        match error {
            RequestError::AlreadyExists { .. } => Self::Exists,
            RequestError::NoSuchBird => Self::NoSuchBird,
            RequestError::HatchFailed(why) if why == "it was stopped before it hatched" => {
                Self::Stopped
            }
            RequestError::HatchFailed(_) => Self::HatchFailed,
            RequestError::TimedOut | RequestError::Closed | RequestError::Store(_) => Self::Unknown,
            _ => Self::NothingDone,
        }
    }
}

enum Order {
    Join,
    Do(Box<dyn FnOnce(&Flock)>),
    Leave,
    Kill,
}

impl Node {
    pub(super) fn new(
        name: &str,
        others: &[&str],
        seed: u64,
        ahead: Duration,
        setup: Setup,
        store: Option<store::Client>,
    ) -> Self {
        let seeds = others.iter().map(|other| format!("{other}:{PORT}")).collect();
        let state = RefCell::default();
        let clock = TestClock::default();
        clock.set_ahead(ahead);
        Self(Rc::new(Inner { name: name.into(), seeds, seed, ahead, clock, setup, store, state }))
    }

    /// Makes the host's clock wrong: `wrong` is how far it runs ahead of its normal time. Pass zero
    /// to correct the clock.
    pub(super) fn set_clock(&self, wrong: Duration) {
        self.0.clock.set_ahead(self.0.ahead + wrong);
    }

    pub(super) fn name(&self) -> &str {
        &self.0.name
    }

    pub(super) fn stage(&self) -> Stage {
        self.0.state.borrow().stage
    }

    fn set_stage(&self, stage: Stage) {
        self.0.state.borrow_mut().stage = stage;
    }

    fn order(&self, order: Order) {
        if let Some(orders) = &self.0.state.borrow().orders {
            // Sending fails if the host is down. The command is then dropped.
            let _ = orders.send(order);
        }
    }

    /// Starts a nest, which keeps trying to join until it succeeds. If the host is down, the nest
    /// starts once the host has booted.
    pub(super) fn join(&self) {
        self.set_stage(Stage::Joining);
        self.order(Order::Join);
    }

    pub(super) fn leave(&self) {
        self.set_stage(Stage::Leaving);
        self.order(Order::Leave);
    }

    /// Ends the nest like `kill -9`. The host keeps running.
    pub(super) fn kill(&self) {
        self.set_stage(Stage::Out);
        self.order(Order::Kill);
    }

    pub(super) fn crashed(&self) {
        let mut state = self.0.state.borrow_mut();
        (state.stage, state.orders, state.host) = (Stage::Out, None, None);
    }

    /// Makes the host run `act` with its nest. Nothing happens if the host has no nest at that
    /// moment.
    pub(super) fn with_nest(&self, act: impl FnOnce(&Flock) + 'static) {
        self.order(Order::Do(Box::new(act)));
    }

    /// Like [`Self::with_nest`], for a task that holds a handle of the nest. The handle would keep
    /// the nest alive, so a kill ends the task.
    pub(super) fn with_handle(&self, act: impl AsyncFnOnce(Flock) + 'static) {
        let node = self.clone();
        self.with_nest(move |nest| {
            let nest = nest.clone();
            let task = spawn_local(async move { act(nest).await });
            let holders = &mut node.0.state.borrow_mut().holders;
            holders.retain(|holder| !holder.is_finished());
            holders.push(task);
        });
    }

    /// Like [`Self::with_handle`], for a task with a result. There is none if the nest dies first.
    pub(super) fn ask<T: 'static>(
        &self,
        act: impl AsyncFnOnce(Flock) -> T + 'static,
    ) -> oneshot::Receiver<T> {
        let (answer, answered) = oneshot::channel();
        // The send fails if nobody waits any more.
        self.with_handle(async move |nest| drop(answer.send(act(nest).await)));
        answered
    }

    pub(super) fn store(&self) -> Option<&store::Client> {
        self.0.store.as_ref()
    }

    /// Stops the nest's birds and its control thread for this many milliseconds.
    pub(super) fn freeze(&self, millis: u64) {
        let Some(host) = self.0.state.borrow().host.clone() else { return };
        ledger::host_freezes(self.name(), millis);
        self.with_nest(move |_| host.freeze(Duration::from_millis(millis)));
    }

    /// A further nest for this host. It shares the flock's diaries, but neither knows of the other.
    pub(super) fn stranger(&self) -> Option<Builder> {
        let nest =
            Flock::builder(FLOCK).kill_on_drop().in_turmoil(self.0.state.borrow().host.as_ref()?);
        let nest = nest.name("unknown").insecure().bind(format!("0.0.0.0:{}", PORT + 1));
        let nest = nest.advertise(format!("{}:{}", self.name(), PORT + 1));
        Some(nest.store(self.store()?.for_a_stranger()).species::<Diary>())
    }

    /// Silently drops one of the host's connections, like a firewall that has lost its state.
    /// Returns `false` if the host has no connection.
    pub(super) fn forget_connection(&self) -> bool {
        self.0.state.borrow().host.as_ref().is_some_and(Host::forget_connection)
    }

    /// Asks the nest for its members, birds and counters. [`Self::take_report`] returns this report once
    /// it is ready.
    pub(super) fn request_report(&self) {
        let node = self.clone();
        self.0.state.borrow_mut().report = None;
        self.with_handle(async move |nest| {
            let report = report_of(&nest).await;
            node.0.state.borrow_mut().report = Some(report);
        });
    }

    /// The report that [`Self::request_report`] asked for, or `None` if it isn't ready. Each report is
    /// returned only once.
    pub(super) fn take_report(&self) -> Option<NestReport> {
        self.0.state.borrow_mut().report.take()
    }

    /// Summarises the host's outgoing traffic: the number of datagrams, the number of
    /// retransmissions, and a digest of the content.
    pub(super) fn traffic(&self) -> String {
        let state = self.0.state.borrow();
        let traffic = state.host.as_ref().map(Host::traffic).unwrap_or_default();
        // Omit the digest if links are encrypted. Session keys are random, so the bytes differ in
        // each run.
        let digest = if self.0.setup.key.is_some() { 0 } else { traffic.digest };
        format!("sent {}, {} again, {digest:016x}", traffic.sent, traffic.again)
    }

    /// The host's software. It runs until the host crashes.
    pub(super) async fn run(self) -> turmoil::Result {
        let (orders, to_do) = unbounded_channel();
        let wants_nest = {
            let mut state = self.0.state.borrow_mut();
            state.boots += 1;
            state.orders = Some(orders.clone());
            state.stage == Stage::Joining
        };
        let seed = self.0.seed ^ self.0.state.borrow().boots.rotate_right(8);
        let host = Host::boot(seed).await?;
        if self.0.setup.trusts_dead_connections {
            host.trust_dead_connections();
        }
        self.0.state.borrow_mut().host = Some(host.clone());
        if wants_nest {
            // This can't fail, because the receiver `to_do` is still alive.
            let _ = orders.send(Order::Join);
        }
        Users { node: self, host, nest: Rc::default(), task: None }.serve(to_do).await;
        Ok(())
    }
}

/// The users on one host, who carry out the actions of the scenario.
struct Users {
    node: Node,
    host: Host,
    nest: Rc<RefCell<Option<Flock>>>,
    /// The task in which the nest joins or leaves the flock, if one was spawned.
    task: Option<JoinHandle<()>>,
}

impl Users {
    async fn serve(&mut self, mut to_do: UnboundedReceiver<Order>) {
        while let Some(order) = to_do.recv().await {
            match order {
                Order::Join => self.join(),
                Order::Do(act) => {
                    if let Some(nest) = &*self.nest.borrow() {
                        act(nest);
                    }
                }
                Order::Leave => self.leave(),
                Order::Kill => {
                    let holders = std::mem::take(&mut self.node.0.state.borrow_mut().holders);
                    holders.iter().chain(&self.task.take()).for_each(JoinHandle::abort);
                    ledger::askers_gone(self.node.name());
                    // Dropping the nest makes its pending calls fail, so their callers get errors.
                    let nest = self.nest.take();
                    drop(nest);
                    ledger::followers_gone(self.node.name());
                    ledger::note(self.node.name(), "is killed");
                }
            }
        }
    }

    fn builder(&self) -> Builder {
        let (name, seeds) = (self.node.name(), self.node.0.seeds.clone());
        let nest = Flock::builder(FLOCK).kill_on_drop();
        let nest = match &self.node.0.setup.key {
            Some(key) => nest.key(key.clone()),
            None => nest.insecure(),
        };
        let nest = self.node.store().into_iter().cloned().fold(nest, Builder::store);
        let nest = nest
            .in_turmoil(&self.host)
            .name(name)
            .bind(format!("0.0.0.0:{PORT}"))
            .advertise(format!("{name}:{PORT}"))
            .seeds(seeds)
            // A nest isn't among its seeds here, and must come up even if all of them are down.
            .form_after(Duration::from_secs(2))
            .clock(&self.node.0.clock);
        if let Some(program) = &self.node.0.setup.program {
            return program(name, nest);
        }
        let awake_or_not = |nest: Builder| match self.node.0.setup.stays_awake_within {
            Some(budget) => nest.stay_awake().memory_bytes(budget),
            None => nest.idle_after::<Diary>(IDLE_AFTER),
        };
        let nest = match self.node.store() {
            Some(_) => awake_or_not(nest)
                .species::<Diary>()
                .species::<Tenant>()
                .idle_after::<Tenant>(IDLE_AFTER),
            None => nest,
        };
        // The checks at rest need birds that stay grounded.
        nest.revive_after(Duration::ZERO)
            .species::<Steady>()
            .species::<Fussy>()
            .species::<Hoarder>()
            .species::<Lodger>()
            .idle_after::<Lodger>(IDLE_AFTER)
    }

    fn join(&mut self) {
        let (builder, node, nest) = (self.builder(), self.node.clone(), self.nest.clone());
        let again = node.0.state.borrow().orders.clone();
        listen(&builder, &node);
        self.task = Some(spawn_local(async move {
            match builder.join().await {
                Ok(flock) => {
                    *nest.borrow_mut() = Some(flock);
                    node.set_stage(Stage::Up);
                    ledger::note(node.name(), "is up");
                }
                Err(error) => {
                    ledger::note(node.name(), format_args!("can't join: {error}"));
                    if !is_expected(&error) {
                        ledger::broken("a nest starts", format!("{}: {error}", node.name()));
                    }
                    tokio::time::sleep(TRY_AGAIN).await;
                    if let Some(orders) = again {
                        let _ = orders.send(Order::Join);
                    }
                }
            }
        }));
    }

    fn leave(&mut self) {
        let (node, nest) = (self.node.clone(), self.nest.clone());
        self.task = Some(spawn_local(async move {
            let Some(leaver) = nest.borrow().clone() else { return };
            match leaver.leave().await {
                Ok(_) => {
                    *nest.borrow_mut() = None;
                    node.set_stage(Stage::Out);
                    ledger::did(|did| did.leaves += 1);
                    ledger::note(node.name(), "has left");
                }
                Err(error) => {
                    ledger::broken("a nest leaves", format!("{}: {error}", node.name()));
                }
            }
        }));
    }
}

/// Whether a scenario's faults can explain why a nest failed to start. Any other error is a
/// violation.
fn is_expected(error: &StartError) -> bool {
    match error {
        StartError::NameTaken(_) | StartError::Bind { .. } | StartError::Store(_) => true,
        // Being refused by the seeds is expected only if this host's clock is set wrong, or if the
        // store is away for 10 s.
        StartError::NotJoined { seeds } => seeds
            .values()
            .any(|why| why.contains("your clock is") || why.contains("can't tell yet")),
        _ => false,
    }
}

fn listen(nest: &Builder, node: &Node) {
    let (mut events, node) = (nest.events(), node.clone());
    spawn_local(async move {
        let mut noted = 0;
        while let Some(event) = events.recv().await {
            if events.lost() > noted {
                ledger::note(
                    node.name(),
                    format_args!("{} events are missing", events.lost() - noted),
                );
                noted = events.lost();
            }
            match &event {
                Event::Grounded { bird, .. } | Event::Revived(bird) => {
                    ledger::grounded(bird.as_str());
                }
                Event::Conflict { .. } | Event::Merged(_) => {
                    ledger::did(|did| did.conflicts += 1);
                }
                _ => {}
            }
            ledger::note(node.name(), event);
        }
        if events.lost() > 0 && !node.0.setup.may_lose_events {
            ledger::broken("the trace is whole", format!("{} events lost", events.lost()));
        }
    });
}

async fn report_of(nest: &Flock) -> NestReport {
    let nests = nest.nests().await;
    let birds = nest.birds(None, usize::MAX).await;
    let counters = nest.counters().await;
    NestReport {
        nests: nests.iter().map(|nest| format!("{} {:?}", nest.name, nest.state)).collect(),
        birds: birds
            .into_iter()
            .map(|bird| {
                let owner = bird.nest.map(|nest| nest.as_str().to_owned());
                (bird.name.as_str().to_owned(), (owner, bird.grounded))
            })
            .collect(),
        pending_calls: counters.pending_calls,
        repairs: counters.repairs,
    }
}
