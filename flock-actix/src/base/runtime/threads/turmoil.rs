//! Stands in for a nest's threads in a simulation. All hosts of a simulation run on a single
//! thread.
//!
//! Each nest runs its actors in its own `LocalSet`, which is driven by a task on the host. Stopping
//! the nest drops the `LocalSet` and all tasks in it, as if real threads had ended.

use std::sync::{Arc, Mutex};

use actix::System;
use tokio::runtime::Handle;
use tokio::sync::{mpsc, watch};
use tokio::task::{AbortHandle, LocalSet};

use crate::base::runtime::activity::Activity;
use crate::base::runtime::host::Host;
use crate::base::runtime::lock;
use crate::base::runtime::threads::{Control, Executor, Executors, NUMBER, Threads, Worker};

type Job = Box<dyn FnOnce() + Send>;

/// Runs closures on the thread of a simulated nest, until the nest is stopped.
#[derive(Debug)]
pub(super) struct Jobs(Mutex<Option<mpsc::UnboundedSender<Job>>>);

impl Jobs {
    /// If the nest has ended, the closure is dropped.
    pub(super) fn run(&self, job: impl FnOnce() + Send + 'static) {
        if let Some(jobs) = &*lock(&self.0) {
            let _ = jobs.send(Box::new(job));
        }
    }

    pub(super) fn stop(&self) {
        lock(&self.0).take();
    }
}

/// Tasks that are aborted when the nest ends.
#[derive(Clone, Debug, Default)]
pub(crate) struct Tasks(Arc<Mutex<Vec<AbortHandle>>>);

impl Tasks {
    pub(super) fn add(&self, task: AbortHandle) {
        let mut tasks = lock(&self.0);
        tasks.retain(|task| !task.is_finished());
        tasks.push(task);
    }

    fn end(&self) {
        lock(&self.0).drain(..).for_each(|task| task.abort());
    }
}

/// In a turmoil simulation, this must be called from within the `LocalSet` that turmoil provides for each host.
pub(super) fn start(host: Host, workers: usize) -> Threads {
    // A fixed thread number, so that runs are reproducible on any thread of the process.
    NUMBER.set(0);
    // There is no watchdog, but a method also reads the record, to learn whether another handler calls it.
    Arc::<Activity>::default().record();
    let tasks = Tasks::default();
    let executor = Executor { runtime: Handle::current(), tasks: Some(tasks.clone()) };
    let executors = Executors::new(host.clone(), executor.clone(), executor, Vec::new());
    let (jobs, mut to_do) = mpsc::unbounded_channel::<Job>();
    let (end, ended) = watch::channel(false);
    let is_in_simulator = host.is_in_simulator();
    let run = async move || {
        let actors = LocalSet::new();
        let work = async {
            while let Some(job) = to_do.recv().await {
                job();
            }
        };
        match host {
            Host::Turmoil(host) => {
                host.unless_frozen(host.taking_time(actors.run_until(work))).await
            }
            Host::Machine(_) => actors.run_until(work).await,
        }
        drop(actors);
        tasks.end();
        end.send_replace(true);
    };
    let spawn = move || drop(tokio::task::spawn_local(run()));
    if is_in_simulator {
        spawn();
    } else {
        // A test may start a nest from any task, or from a bird whose nest ends first.
        System::current().arbiter().spawn_fn(spawn);
    }
    Threads {
        executors,
        workers: vec![Worker::Here; workers.max(1)],
        data: Worker::Here,
        control: Control::Simulated(Jobs(Mutex::new(Some(jobs)))),
        worker_ended: None,
        ended,
    }
}
