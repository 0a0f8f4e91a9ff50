//! The threads and runtimes of a nest. Stores, the HTTP server and name lookups have their own.
//!
//! A nest has a control thread, worker threads and a data thread. Only the nest's own code runs on
//! the control thread. Birds run on the workers, each of which is an actix `Arbiter`.
//!
//! Data links are the connections that carry calls. Each worker has its own data links for its birds' incoming and
//! outgoing calls. The data thread handles the data links that belong to no worker, and delegates the busy ones to
//! the runtimes of their callers (see `io_delegation`). So a bird that blocks its worker delays neither membership
//! traffic nor calls to birds on other workers.
//!
//! - `last_sender`: which runtime uses the router.
//! - `os`: starts and ends the threads of a nest on this machine.
//! - `turmoil` (feature): the single thread of a simulated nest. `lockstep`: its blocking work.

mod last_sender;
#[cfg(all(feature = "turmoil", feature = "metrics"))]
mod lockstep;
mod os;
#[cfg(feature = "turmoil")]
mod turmoil;

use std::cell::Cell;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};

use actix::dev::channel;
use actix::{Actor, Addr, Arbiter, Context, System};
use actix_rt::ArbiterHandle;
use tokio::runtime::Handle;
use tokio::sync::{oneshot, watch};
use tokio::task::{AbortHandle, JoinHandle};

use crate::base::runtime::host::Host;
use crate::base::runtime::threads::last_sender::LastSender;
pub(crate) use crate::base::runtime::threads::last_sender::SendingRuntime;
use crate::base::runtime::{activity, callers, persistent_actor, tasks};

/// Handles for spawning tasks on the threads of a nest. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct Executors {
    /// What the nest runs on: this machine or a simulated host.
    pub(crate) host: Host,
    pub(crate) control: Executor,
    data: Executor,
    /// The workers that have their own data links. Empty if the nest has more workers than
    /// [`MAX_LINK_WORKERS`].
    workers: Arc<[Executor]>,
    /// Identifies this nest's threads among all threads of the process.
    number: u64,
    router_sender: Arc<LastSender>,
}

/// The thread that handles a data link. `Some(i)` is worker `i`. `None` is the data thread, which
/// runs no birds.
pub(crate) type WorkerIndex = Option<u8>;

/// Whose data links a call takes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Lane {
    /// Those of the data thread.
    #[default]
    Shared,
    Worker(u8),
    /// Those of the application's runtime with this number (see `callers`).
    Runtime(u8),
    /// Those of the nest's router, of the `Recipient`s of birds and of groups, whichever thread sends their messages on.
    Router,
}

impl Lane {
    /// The lane in ten bits.
    #[inline(always)]
    pub(crate) const fn code(self) -> u16 {
        match self {
            Self::Shared => 0,
            Self::Worker(index) => 256 + index as u16,
            Self::Runtime(number) => 512 + number as u16,
            Self::Router => 768,
        }
    }

    /// Reads the lowest ten bits.
    #[inline(always)]
    pub(crate) const fn of_code(code: u16) -> Self {
        match (code >> 8) & 3 {
            0 => Self::Shared,
            1 => Self::Worker(code as u8),
            2 => Self::Runtime(code as u8),
            _ => Self::Router,
        }
    }
}

/// Workers have their own data links only if the nest has at most this many workers, because a link's first message
/// has one byte for their number. Otherwise the data thread handles their links.
const MAX_LINK_WORKERS: usize = u8::MAX as usize;

/// The capacity of an actor's mailbox, equal to actix's default.
const MAILBOX: usize = 16;

/// A thread on which tasks can be spawned. The tasks end with the thread.
#[derive(Clone, Debug)]
pub(crate) struct Executor {
    runtime: Handle,
    #[cfg(feature = "turmoil")]
    tasks: Option<turmoil::Tasks>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TaskQueue {
    /// The queue of the thread's actors (its `LocalSet`). It runs tasks and actors in the order in
    /// which they were woken.
    Actors,
    /// The queue of the thread's runtime.
    Others,
}

/// A thread on which actors can be started.
#[derive(Clone, Debug)]
pub(crate) enum Worker {
    Arbiter(ArbiterHandle),
    /// The calling thread, which in a simulation is the only one.
    #[cfg(feature = "turmoil")]
    Here,
}

/// All threads of one nest. They end when this value is dropped, or after [`stop`](Self::stop). To
/// wait for them to exit, use `ended`.
#[derive(Debug)]
pub(crate) struct Threads {
    /// For spawning tasks on these threads.
    pub(crate) executors: Executors,
    /// For starting actors on the workers.
    pub(crate) workers: Vec<Worker>,
    /// For local tasks on the data thread.
    pub(crate) data: Worker,
    control: Control,
    /// Becomes `true` when a worker or the data thread ends. `None` in a simulation, which has no
    /// such threads.
    pub(crate) worker_ended: Option<watch::Receiver<bool>>,
    /// Becomes `true` when all threads have ended, except for threads that are blocked by a bird.
    pub(crate) ended: watch::Receiver<bool>,
}

#[derive(Debug)]
enum Control {
    /// Two actix `System`s: `control` for the control thread, `birds` for all other threads.
    Systems { control: System, birds: System },
    #[cfg(feature = "turmoil")]
    Simulated(turmoil::Jobs),
}

/// Makes the calls in `run` take the router's lane, through whichever nest of this process they leave. `run` must not panic.
#[inline]
pub(crate) fn in_router_lane<R>(run: impl FnOnce() -> R) -> R {
    let outer = LANE.replace(Some((0, Lane::Router)));
    let result = run();
    LANE.set(outer);
    result
}

/// What delivery knows about a sender from its thread. Another thread needs that to send the message later.
#[derive(Clone, Copy)]
pub(crate) struct SendingThread {
    lane: Option<(u64, Lane)>,
    is_bird: bool,
}

impl SendingThread {
    pub(crate) fn current() -> Self {
        Self { lane: LANE.get(), is_bird: sends_for_bird() }
    }

    /// Runs `send` as if on the sender's thread, so that its message takes the same links as the sender's others.
    pub(crate) fn act_for(self, send: impl FnOnce()) {
        let outer_lane = LANE.replace(self.lane);
        let outer_is_bird = ACTS_FOR_BIRD.replace(self.is_bird);
        let sent = catch_unwind(AssertUnwindSafe(send));
        LANE.set(outer_lane);
        ACTS_FOR_BIRD.set(outer_is_bird);
        sent.unwrap_or_else(|panic| resume_unwind(panic));
    }
}

/// Whether the current code is that of a bird or of one of its tasks, or sends a message for one.
pub(crate) fn sends_for_bird() -> bool {
    is_worker() || activity::runs_bird() || ACTS_FOR_BIRD.get()
}

/// Whether this thread runs the birds of a nest.
pub(crate) fn is_worker() -> bool {
    IS_WORKER.get()
}

/// Whether this is the control thread, the data thread or a worker of any nest, or a thread for jobs.
pub(crate) fn is_nest_thread() -> bool {
    IS_NEST_THREAD.get()
}

pub(super) fn mark_nest_thread() {
    IS_NEST_THREAD.set(true);
}

impl Executors {
    /// Spawns all tasks on the runtime of the calling thread, for tests.
    #[cfg(test)]
    pub(crate) fn here() -> Self {
        let executor = Executor::of(Handle::current());
        Self::new(Host::default(), executor.clone(), executor, Vec::new())
    }

    fn new(host: Host, control: Executor, data: Executor, workers: Vec<Executor>) -> Self {
        static NEXT: AtomicU64 = AtomicU64::new(1);
        let workers = if workers.len() > MAX_LINK_WORKERS { Vec::new() } else { workers };
        let number = NEXT.fetch_add(1, Ordering::Relaxed);
        Self { host, control, data, workers: workers.into(), number, router_sender: Arc::default() }
    }

    /// Returns the worker with this index, or the data thread if there is no such worker.
    pub(crate) fn at(&self, worker: WorkerIndex) -> &Executor {
        worker.and_then(|index| self.workers.get(usize::from(index))).unwrap_or(&self.data)
    }

    /// Returns how many workers of this nest have their own data links.
    pub(crate) fn workers(&self) -> u8 {
        self.workers.len() as u8
    }

    /// The lane for the calls that the current task or thread makes. It is always the same.
    #[inline(always)]
    pub(crate) fn current_lane(&self) -> Lane {
        match (LANE.get(), &self.host) {
            (Some((nest, lane)), _) if nest == self.number || lane == Lane::Router => lane,
            (_, Host::Machine(_)) => callers::number().map_or(Lane::Shared, Lane::Runtime),
            #[cfg(feature = "turmoil")]
            (_, Host::Turmoil(_)) => Lane::Shared,
        }
    }

    /// Notes that the current code has sent a message to the router.
    #[inline]
    pub(crate) fn note_router_sender(&self) {
        self.router_sender.note(self.current_lane());
    }

    /// Who makes the calls of this lane now.
    pub(crate) fn sender_in(&self, lane: Lane) -> SendingRuntime {
        if lane == Lane::Router { self.router_sender.get() } else { SendingRuntime::always(lane) }
    }

    /// The runtime of this sender, if it can read sockets and isn't that of the data thread.
    pub(crate) fn runtime_of(&self, sender: SendingRuntime) -> Option<Handle> {
        match sender.lane() {
            Lane::Worker(index) => Some(self.at(Some(index)).runtime.clone()),
            Lane::Runtime(number) => callers::runtime(number),
            Lane::Shared | Lane::Router => None,
        }
    }
}

impl Executor {
    pub(crate) fn spawn<T: Send + 'static>(
        &self,
        task: impl Future<Output = T> + Send + 'static,
    ) -> JoinHandle<T> {
        let task = self.runtime.spawn(tasks::erased(task));
        #[cfg(feature = "turmoil")]
        if let Some(tasks) = &self.tasks {
            tasks.add(task.abort_handle());
        }
        task
    }

    /// Runs blocking work on a separate thread. Returns `None` if the nest is shut down.
    #[cfg(feature = "metrics")]
    pub(crate) async fn unblock<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        #[cfg(feature = "turmoil")]
        if self.tasks.is_some() {
            return lockstep::run(work).await;
        }
        self.runtime.spawn_blocking(work).await.ok()
    }

    const fn of(runtime: Handle) -> Self {
        Self {
            runtime,
            #[cfg(feature = "turmoil")]
            tasks: None,
        }
    }
}

impl TaskQueue {
    /// Calls `begin` with the queue that tasks on the current thread should use. A worker with its
    /// own data links uses `Actors`, because waking an actor is cheaper from a task in the same
    /// queue. Any other thread uses `Others`.
    ///
    /// With `Actors`, the call to `begin` is deferred until after this function has returned.
    pub(crate) fn begin(begin: impl FnOnce(Self) + Send + 'static) {
        match is_worker().then(Arbiter::try_current).flatten() {
            // If the worker has ended, `begin` never runs.
            Some(arbiter) => _ = arbiter.spawn_fn(move || begin(Self::Actors)),
            None => begin(Self::Others),
        }
    }

    /// Spawns a task in this queue. Call it only from within [`begin`](Self::begin).
    pub(crate) fn spawn(self, task: impl Future<Output = ()> + Send + 'static) -> AbortHandle {
        match self {
            Self::Actors => tokio::task::spawn_local(task).abort_handle(),
            Self::Others => tokio::spawn(task).abort_handle(),
        }
    }
}

impl Worker {
    /// Starts an actor on this thread. The actor keeps running after a panic.
    pub(crate) fn start<A: Actor<Context = Context<A>>>(
        &self,
        make: impl FnOnce() -> A + Send + 'static,
    ) -> Addr<A> {
        let (address, receiver) = channel::channel(MAILBOX);
        self.run(move || {
            let context = Context::with_receiver(receiver);
            actix_rt::spawn(persistent_actor::run(context.into_future(make())));
        });
        Addr::new(address)
    }

    /// Runs a closure on this thread. It may spawn local tasks.
    pub(crate) fn run(&self, run: impl FnOnce() + Send + 'static) {
        match self {
            Self::Arbiter(arbiter) => _ = arbiter.spawn_fn(run),
            #[cfg(feature = "turmoil")]
            Self::Here => run(),
        }
    }
}

impl Threads {
    pub(crate) async fn start(host: &Host, name: &str, workers: usize) -> io::Result<Self> {
        match host {
            Host::Machine(_) => os::start(host.clone(), name, workers).await,
            #[cfg(feature = "turmoil")]
            Host::Turmoil(_) => Ok(turmoil::start(host.clone(), workers)),
        }
    }

    /// Returns the workers' arbiters. Empty in a simulation, which has no worker threads.
    pub(crate) fn arbiters(&self) -> Vec<ArbiterHandle> {
        let arbiter = |worker: &Worker| match worker {
            Worker::Arbiter(arbiter) => Some(arbiter.clone()),
            #[cfg(feature = "turmoil")]
            Worker::Here => None,
        };
        self.workers.iter().filter_map(arbiter).collect()
    }

    /// Makes `system` the current one wherever user code runs. The threads don't become its arbiters,
    /// which would end with it, before the nest could leave.
    pub(crate) fn share(&self, system: &System) {
        for thread in self.workers.iter().chain([&self.data]) {
            let system = system.clone();
            let share = move || {
                OWN_SYSTEM.set(Some(System::current().id()));
                System::set_current(system);
            };
            match thread {
                Worker::Arbiter(arbiter) => _ = arbiter.spawn_fn(share),
                #[cfg(feature = "turmoil")]
                Worker::Here => {}
            }
        }
    }

    /// Runs a closure on the control thread and returns its result. The closure may start actors.
    pub(crate) async fn on_control<T: Send + 'static>(
        &self,
        run: impl FnOnce() -> T + Send + 'static,
    ) -> io::Result<T> {
        let (answer, answered) = oneshot::channel();
        // Ignore a send error: it only means that the caller has stopped waiting.
        let run = move || _ = answer.send(run());
        match &self.control {
            Control::Systems { control, .. } => _ = control.arbiter().spawn_fn(run),
            #[cfg(feature = "turmoil")]
            Control::Simulated(jobs) => jobs.run(run),
        }
        answered.await.map_err(|_| io::Error::other("the control thread has ended"))
    }

    /// Whether the current thread belongs to this nest. Always `false` in a simulation, where all
    /// nests share one thread.
    pub(crate) fn are_here(&self) -> bool {
        match &self.control {
            Control::Systems { control, birds } => OWN_SYSTEM
                .get()
                .or_else(|| Some(System::try_current()?.id()))
                .is_some_and(|here| [control.id(), birds.id()].contains(&here)),
            #[cfg(feature = "turmoil")]
            Control::Simulated(_) => false,
        }
    }

    /// Asks all threads to end, without waiting for them.
    pub(crate) fn stop(&self) {
        match &self.control {
            // The control thread then ends the other threads.
            Control::Systems { control, .. } => control.stop(),
            #[cfg(feature = "turmoil")]
            Control::Simulated(jobs) => jobs.stop(),
        }
    }
}

impl Drop for Threads {
    fn drop(&mut self) {
        self.stop();
    }
}

/// Blocks the thread until an answer arrives, for at most `time_limit`. For work in [`Executor::unblock`].
#[cfg(feature = "metrics")]
pub(crate) fn receive<T>(
    answers: &std::sync::mpsc::Receiver<T>,
    time_limit: std::time::Duration,
) -> Option<T> {
    #[cfg(feature = "turmoil")]
    if lockstep::is_here() {
        return lockstep::receive(answers, time_limit);
    }
    answers.recv_timeout(time_limit).ok()
}

/// How many cores the process may use, or 1 if the system doesn't tell.
pub(crate) fn cores() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

/// Returns a number for the current thread, which shared tables use to choose a shard. In a
/// simulation, the number is always 0, so that runs are reproducible.
#[inline]
pub(crate) fn thread_number() -> u32 {
    NUMBER.get()
}

static NEXT_NUMBER: AtomicU32 = AtomicU32::new(1);

thread_local! {
    static NUMBER: Cell<u32> = Cell::new(NEXT_NUMBER.fetch_add(1, Ordering::Relaxed));
    /// The id of the `System` to which this thread belongs, if it shares another.
    static OWN_SYSTEM: Cell<Option<usize>> = const { Cell::new(None) };
    static IS_NEST_THREAD: Cell<bool> = const { Cell::new(false) };
    /// Set only on workers that have their own data links.
    static IS_WORKER: Cell<bool> = const { Cell::new(false) };
    /// A nest (`Executors::number`), and the lane of this thread's calls there. Set on those workers, and while a
    /// thread works for the router.
    static LANE: Cell<Option<(u64, Lane)>> = const { Cell::new(None) };
    static ACTS_FOR_BIRD: Cell<bool> = const { Cell::new(false) };
}
