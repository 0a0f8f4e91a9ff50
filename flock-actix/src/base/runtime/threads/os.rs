//! Starts and ends the threads of a nest on this machine, in two actix `System`s.
//!
//! The control thread has a `System` of its own, in which no user code runs. All other threads
//! belong to the birds' `System`, and so does every `Arbiter` that a bird starts. The first worker
//! is that `System`'s main arbiter, so actix runs every `SystemService` there, unless the
//! program shares its own `System`.
//!
//! With a single `System`, a bird's `SystemService` could block the control thread. If a bird stops
//! its `System` or `Arbiter`, the control thread shuts the nest down.

use std::io;
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::JoinHandle;
use std::time::Duration;

use actix::{Arbiter, System};
use actix_rt::ArbiterHandle;
use tokio::runtime::Handle;
use tokio::sync::{oneshot, watch};

use crate::base::runtime::host::Host;
use crate::base::runtime::threads::{
    Control, Executor, Executors, IS_WORKER, LANE, Lane, Threads, Worker, mark_nest_thread,
};
use crate::base::runtime::{callers, time_slice};

/// How long shutdown waits for the threads to exit. A thread that takes longer is considered
/// blocked.
const BLOCKED: Duration = Duration::from_secs(1);

/// How often a thread checks that its arbiter still runs.
const CHECK_EVERY: Duration = Duration::from_secs(1);

pub(super) async fn start(host: Host, name: &str, workers: usize) -> io::Result<Threads> {
    let (ready, started) = oneshot::channel();
    let (end, ended) = watch::channel(false);
    let birds = format!("birds {name}");
    std::thread::Builder::new().name(format!("flock {name}")).spawn(move || {
        run_control(host, birds, workers, ended, ready);
        end.send_replace(true);
    })?;
    started.await.map_err(|_| io::Error::other("the nest's threads didn't start"))
}

/// The main function of the control thread. It starts the other threads, runs until the nest is
/// stopped, and then ends them.
fn run_control(
    host: Host,
    name: String,
    workers: usize,
    ended: watch::Receiver<bool>,
    ready: oneshot::Sender<Threads>,
) {
    mark_nest_thread();
    let runner = System::new();
    let control = Executor::of(runner.runtime().tokio_runtime().handle().clone());
    runner.block_on(async { callers::leave_out() });
    let Some(birds) = BirdThreads::start(name, workers) else { return };
    if let Some(threads) = birds.threads(host, control, ended)
        && ready.send(threads).is_ok()
    {
        // The exit code is always 0, because no user code can stop this `System`.
        let _ = runner.run();
    }
    birds.end();
}

/// All threads except the control thread.
struct BirdThreads {
    system: System,
    /// The first worker's thread, which runs the birds' `System`.
    first: JoinHandle<()>,
    other_workers: Vec<Arbiter>,
    data: Arbiter,
}

impl BirdThreads {
    fn start(name: String, workers: usize) -> Option<Self> {
        let (tell, told) = mpsc::channel();
        let run = move || {
            let runner = System::new();
            let others: Vec<Arbiter> = (1..workers).map(|_| Arbiter::new()).collect();
            if tell.send((System::current(), others, Arbiter::new())).is_ok() {
                // A bird may stop the `System` with any exit code. The nest ends in any case.
                let _ = runner.run_with_code();
            }
        };
        let first = std::thread::Builder::new().name(name).spawn(run).ok()?;
        let (system, other_workers, data) = told.recv().ok()?;
        Some(Self { system, first, other_workers, data })
    }

    /// Assigns the workers their indexes, and collects the handles of all threads. Must be called
    /// on the control thread. Returns `None` if an arbiter didn't start, in which case the nest
    /// can't start either.
    fn threads(
        &self,
        host: Host,
        control: Executor,
        ended: watch::Receiver<bool>,
    ) -> Option<Threads> {
        let data = self.data.handle();
        data.spawn_fn(callers::leave_out);
        let others = self.other_workers.iter().map(Arbiter::handle);
        let workers: Vec<_> =
            std::iter::once(self.system.arbiter().clone()).chain(others).collect();
        let executors = Executors::new(
            host,
            control,
            executor(&data)?,
            workers.iter().map(executor).collect::<Option<_>>()?,
        );
        for (worker, index) in workers.iter().zip(0..executors.workers()) {
            let nest = executors.number;
            worker.spawn_fn(move || {
                IS_WORKER.set(true);
                LANE.set(Some((nest, Lane::Worker(index))));
            });
        }
        for worker in &workers {
            worker.spawn(time_slice::serve_run_queue());
        }
        let (tell, worker_ended) = watch::channel(false);
        let tell = Arc::new(tell);
        for thread in workers.iter().chain([&data]) {
            thread.spawn_fn(mark_nest_thread);
            let end = ExitNotifier(tell.clone());
            thread.spawn(async move {
                // When the thread exits, this task is dropped. Dropping `end` then sets
                // `worker_ended`.
                let _end = end;
                // Also end this task if only the arbiter stops. This can happen on the first
                // worker, whose thread outlives the arbiter because it also runs the `System`.
                while Arbiter::current().spawn_fn(|| {}) {
                    tokio::time::sleep(CHECK_EVERY).await;
                }
            });
        }
        Some(Threads {
            executors,
            workers: workers.into_iter().map(Worker::Arbiter).collect(),
            data: Worker::Arbiter(data),
            control: Control::Systems { control: System::current(), birds: self.system.clone() },
            worker_ended: Some(worker_ended),
            ended,
        })
    }

    /// Ends these threads, and waits at most [`BLOCKED`] for them to exit. The wait is limited
    /// because a bird may block its thread for ever. Such a thread lives on until the bird's code
    /// returns or the process exits.
    fn end(self) {
        // Stopping the `System` also ends any arbiters that birds have started. The `System` runs
        // on the first worker, so this is delayed while that worker is blocked.
        self.system.stop();
        let Self { first, other_workers, data, .. } = self;
        let (tell, all_ended) = mpsc::channel::<()>();
        let wait = move || {
            let arbiters = other_workers.into_iter().chain([data]);
            let arbiters: Vec<Arbiter> = arbiters.inspect(|arbiter| _ = arbiter.stop()).collect();
            // An error only means that the thread panicked. Either way, it has exited.
            let _ = first.join();
            for arbiter in arbiters {
                let _ = arbiter.join();
            }
            drop(tell);
        };
        // If this helper thread can't be spawned, the nest ends without waiting.
        let waits = std::thread::Builder::new().name("flock end".into()).spawn(wait);
        if waits.is_ok() && all_ended.recv_timeout(BLOCKED) == Err(RecvTimeoutError::Timeout) {
            tracing::warn!(
                "a bird still blocks its thread: the nest shuts down without waiting for it"
            );
        }
    }
}

/// Sends `true` when it is dropped.
struct ExitNotifier(Arc<watch::Sender<bool>>);

impl Drop for ExitNotifier {
    fn drop(&mut self) {
        self.0.send_replace(true);
    }
}

/// Returns the handle for spawning tasks on an arbiter's thread. Returns `None` if the arbiter has
/// ended.
fn executor(of: &ArbiterHandle) -> Option<Executor> {
    let (tell, told) = mpsc::channel();
    // The send can't fail, because the receiver waits below.
    of.spawn_fn(move || _ = tell.send(Executor::of(Handle::current())));
    told.recv().ok()
}
