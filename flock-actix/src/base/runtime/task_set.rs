//! Collects the tasks that a piece of user code spawns with `actix::spawn`. The actors that it starts are such tasks, too.
//!
//! tokio adds a task to the `LocalSet` that was entered last. Most code spawns nothing, so each thread has a spare
//! set, which gets an owner only when it gets a task.

use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::thread;

use tokio::task::{JoinHandle, LocalEnterGuard, LocalSet};

use crate::base::runtime::activity;
use crate::base::runtime::time_slice::IoYield;

thread_local! {
    static COLLECTOR: Collector = Collector::default();
    /// The hash of the name of the bird whose tasks are being polled.
    static BIRD: Cell<Option<u64>> = const { Cell::new(None) };
}

/// Whose code is running on this thread.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Running {
    /// Code whose tasks aren't collected.
    #[default]
    Other,
    /// A handler or a future of an actor, or a task in a [`TaskSet`].
    Work,
    /// Code whose tasks go to [`collect_apart`].
    SetUp,
    /// One of those tasks.
    SetUpTask,
}

type LocalFuture = Pin<Box<dyn Future<Output = ()>>>;

struct Collector {
    running: Cell<Running>,
    spare: RefCell<LocalSet>,
    /// Whether `collected` or `uncollected` may have something.
    has_tasks: Cell<bool>,
    /// The former spare sets, which have got a task.
    collected: RefCell<Vec<LocalSet>>,
    /// Keeps the sets entered that have replaced these during a set-up.
    entered: RefCell<Vec<LocalEnterGuard>>,
    /// The tasks that Flock itself has spawned meanwhile. tokio offers no way to leave the entered set.
    uncollected: RefCell<Vec<LocalFuture>>,
    /// A set whose tasks have finished, and which can be the next spare.
    used: Cell<Option<LocalSet>>,
}

/// The waker of a spare set. tokio calls it during the spawn.
struct OnSpawn;

/// Tasks that can be awaited or aborted together. They go on when this is dropped.
#[derive(Default)]
pub(crate) struct TaskSet(Option<Rc<Tasks>>);

struct Tasks {
    /// `None` once the tasks have finished or are aborted.
    set: RefCell<Option<LocalSet>>,
    /// Wakes the task that polls the set.
    driver: RefCell<Waker>,
    on_empty: Cell<Option<Waker>>,
    /// The hash of the name of the bird that has spawned the tasks.
    bird: Option<u64>,
}

impl TaskSet {
    /// Collects the tasks that `run` spawns. It must not panic.
    #[inline]
    pub(crate) fn collect<R>(&mut self, run: impl FnOnce() -> R) -> R {
        COLLECTOR.with(|collector| {
            let own = if self.0.is_some() { self.enter() } else { None };
            let entered = own.unwrap_or_else(|| collector.spare.borrow().enter());
            let outer = collector.running.replace(Running::Work);
            let result = run();
            collector.running.set(outer);
            drop(entered);
            if collector.has_tasks.get() {
                self.adopt(collector);
            }
            result
        })
    }

    #[inline(never)]
    fn enter(&mut self) -> Option<LocalEnterGuard> {
        self.0.take_if(|tasks| tasks.set.borrow().is_none());
        Some(self.0.as_ref()?.set.borrow().as_ref()?.enter())
    }

    #[inline(never)]
    fn adopt(&mut self, collector: &Collector) {
        let set = collector.collected.borrow_mut().pop();
        collector.spawn_uncollected();
        if let Some(set) = set {
            self.0 = Some(Tasks::start(set));
        }
    }

    /// Runs the tasks that are ready now. Returns whether all have finished.
    pub(crate) fn run_ready(&self) -> bool {
        self.0.as_ref().is_none_or(|tasks| tasks.poll())
    }

    /// Ready when all tasks have finished.
    pub(crate) fn poll_finished(&self, task: &Context<'_>) -> Poll<()> {
        match &self.0 {
            Some(tasks) if !tasks.poll() => {
                tasks.on_empty.set(Some(task.waker().clone()));
                Poll::Pending
            }
            _ => Poll::Ready(()),
        }
    }

    /// Drops the tasks, which runs the `stopped` of actors. tokio catches their panics.
    pub(crate) fn abort(&mut self) {
        if let Some(tasks) = self.0.take() {
            drop(tasks.set.take());
            tasks.driver.borrow().wake_by_ref();
        }
    }
}

/// Returns each task that `run` spawns in a set of its own. The result of `run` is an error if it has panicked.
pub(crate) fn collect_apart<R>(run: impl FnOnce() -> R) -> (thread::Result<R>, Vec<LocalSet>) {
    COLLECTOR.with(|collector| {
        let outer_sets = collector.collected.borrow().len();
        let outer_guards = collector.entered.borrow().len();
        let entered = collector.spare.borrow().enter();
        let outer = collector.running.replace(Running::SetUp);
        let result = catch_unwind(AssertUnwindSafe(run));
        collector.running.set(outer);
        collector.entered.borrow_mut().drain(outer_guards..).rev().for_each(drop);
        drop(entered);
        let sets = collector.collected.borrow_mut().split_off(outer_sets);
        if outer == Running::SetUp {
            // The set that the outer call has entered may be among those.
            collector.entered.borrow_mut().push(collector.spare.borrow().enter());
        }
        collector.spawn_uncollected();
        (result, sets)
    })
}

/// Runs the tasks of a bird's set that are ready. Returns whether all have finished.
pub(crate) fn poll_set(
    set: &mut LocalSet,
    running: Running,
    bird: Option<u64>,
    waker: &Waker,
) -> bool {
    activity::note_progress();
    COLLECTOR.with(|collector| {
        let outer = collector.running.replace(running);
        let outer_bird = BIRD.replace(bird);
        let polled = Pin::new(set).poll(&mut Context::from_waker(waker));
        BIRD.set(outer_bird);
        collector.running.set(outer);
        collector.spawn_uncollected();
        polled.is_ready()
    })
}

/// The hash of the name of the bird whose task is running.
pub(crate) fn bird() -> Option<u64> {
    BIRD.get()
}

pub(crate) fn running() -> Running {
    COLLECTOR.try_with(|collector| collector.running.get()).unwrap_or_default()
}

/// Spawns one of Flock's own tasks, which nothing may collect.
#[track_caller]
pub(super) fn detach(task: LocalFuture) {
    if running() == Running::Other {
        return drop(actix_rt::spawn(task));
    }
    COLLECTOR.with(|collector| {
        collector.uncollected.borrow_mut().push(task);
        collector.has_tasks.set(true);
    });
}

/// Like [`detach`], with a handle.
#[track_caller]
pub(super) fn spawn_outside<T: 'static>(task: impl Future<Output = T> + 'static) -> JoinHandle<T> {
    if running() == Running::Other {
        return actix_rt::spawn(task);
    }
    let set = LocalSet::new();
    let handle = set.spawn_local(task);
    detach(Box::pin(set));
    handle
}

impl Default for Collector {
    fn default() -> Self {
        Self {
            running: Cell::default(),
            spare: as_spare(LocalSet::new()).into(),
            has_tasks: Cell::default(),
            collected: RefCell::default(),
            entered: RefCell::default(),
            uncollected: RefCell::default(),
            used: Cell::default(),
        }
    }
}

impl Collector {
    fn spawn_uncollected(&self) {
        if self.running.get() == Running::Other && self.has_tasks.take() {
            self.uncollected.borrow_mut().drain(..).for_each(|task| drop(actix_rt::spawn(task)));
        }
    }
}

fn as_spare(mut set: LocalSet) -> LocalSet {
    // This registers the waker.
    let _ = Pin::new(&mut set).poll(&mut Context::from_waker(&Arc::new(OnSpawn).into()));
    set
}

impl Wake for OnSpawn {
    fn wake(self: Arc<Self>) {
        COLLECTOR.with(|collector| {
            let next = as_spare(collector.used.take().unwrap_or_default());
            if collector.running.get() == Running::SetUp {
                collector.entered.borrow_mut().push(next.enter());
            }
            collector.collected.borrow_mut().push(collector.spare.replace(next));
            collector.has_tasks.set(true);
        });
    }
}

impl Tasks {
    fn start(set: LocalSet) -> Rc<Self> {
        let driver = RefCell::new(Waker::noop().clone());
        let tasks = Rc::new(Self {
            set: Some(set).into(),
            driver,
            on_empty: Cell::default(),
            bird: activity::bird(),
        });
        let driven = tasks.clone();
        let mut io_yield = IoYield::default();
        detach(Box::pin(poll_fn(move |task| {
            driven.driver.borrow_mut().clone_from(task.waker());
            io_yield.poll(task, |_| if driven.poll() { Poll::Ready(()) } else { Poll::Pending })
        })));
        tasks
    }

    /// Runs the tasks that are ready. Returns whether all have finished.
    fn poll(&self) -> bool {
        let mut set = self.set.borrow_mut();
        let finished =
            set.take_if(|set| poll_set(set, Running::Work, self.bird, &self.driver.borrow()));
        if finished.is_some() {
            COLLECTOR.with(|collector| collector.used.set(finished));
            self.on_empty.take().into_iter().for_each(Waker::wake);
            // A driver that has just finished the set itself ignores this.
            self.driver.replace(Waker::noop().clone()).wake();
        }
        set.is_none()
    }
}
