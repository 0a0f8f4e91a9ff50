//! One task or child of an instance's set-up. Flock can't look into it, but sees who wakes it:
//!
//! | woken by | what that shows |
//! |---|---|
//! | its bird | It was sent something, and may need time for that. |
//! | the drop of its bird's actor | The actor held its last address or sender, and its mailbox is empty. |
//! | another bird | It may be a service. |
//! | a timer, a socket or other code | It acts by itself, and so would run beside the next instance's. |
//!
//! A task that may be shared isn't aborted with its instance. It stays for good if birds use it, and is aborted when it
//! would first act by itself.

use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::rc::Rc;
use std::sync::{Arc, Mutex};
use std::task::{Poll, Wake, Waker};

use tokio::task::LocalSet;
use tokio::time::{Instant, timeout_at};

use crate::base::runtime::task_set::{self, Running};
use crate::base::runtime::tasks::detach;
use crate::base::runtime::{activity, lock};
use crate::cluster::delivery::bird_entry::BirdEntry;
use crate::cluster::delivery::shutdown::LeaveDelay;

thread_local! {
    /// The instance whose set-up task is running.
    static RUNNING: Cell<Option<Owner>> = const { Cell::new(None) };
}

/// Identifies an instance on this thread.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Owner {
    /// The hash of the bird's name.
    pub(super) bird: u64,
    pub(super) instance: u64,
}

pub(super) struct SetUpTask {
    /// The task, with those that it has spawned. `None` once they have finished or are aborted.
    set: RefCell<Option<LocalSet>>,
    watcher: Arc<Watcher>,
    ends_unless_used: Cell<bool>,
    on_finish: Cell<Option<Waker>>,
}

/// The waker of the set.
struct Watcher {
    owner: Owner,
    wakes: Mutex<Wakes>,
}

#[derive(Default)]
struct Wakes {
    /// Wakes the task that polls the set.
    driver: Option<Waker>,
    parent: Parent,
    /// When its bird has last woken it.
    last_message: Option<Instant>,
    is_released: bool,
    is_shared: bool,
    /// Whether it has woken by itself since its last poll.
    acts_by_itself: bool,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Parent {
    #[default]
    Runs,
    IsDropped,
    HasEnded,
}

impl SetUpTask {
    pub(super) fn start(set: LocalSet, owner: Owner) -> Rc<Self> {
        let task = Rc::new(Self {
            set: Some(set).into(),
            watcher: Arc::new(Watcher { owner, wakes: Mutex::default() }),
            ends_unless_used: Cell::new(false),
            on_finish: Cell::default(),
        });
        let driven = task.clone();
        detach(poll_fn(move |driver| {
            lock(&driven.watcher.wakes).driver = Some(driver.waker().clone());
            if driven.run_ready() { Poll::Ready(()) } else { Poll::Pending }
        }));
        task
    }

    pub(super) fn is_finished(&self) -> bool {
        self.set.borrow().is_none()
    }

    pub(super) fn is_shared(&self) -> bool {
        lock(&self.watcher.wakes).is_shared
    }

    pub(super) fn is_unused(&self) -> bool {
        !self.is_finished() && lock(&self.watcher.wakes).last_message.is_none()
    }

    /// Returns whether the task has finished.
    pub(super) fn run_ready(&self) -> bool {
        let is_orphan = {
            let mut wakes = lock(&self.watcher.wakes);
            std::mem::take(&mut wakes.acts_by_itself) && !wakes.is_shared
        };
        let waker = self.watcher.clone().into();
        let poll = |set: &mut LocalSet| {
            let outer = RUNNING.replace(Some(self.watcher.owner));
            let is_finished =
                task_set::poll_set(set, Running::SetUpTask, Some(self.watcher.owner.bird), &waker);
            RUNNING.set(outer);
            is_finished
        };
        if (is_orphan && self.ends_unless_used.get())
            || self.set.borrow_mut().as_mut().is_some_and(poll)
        {
            self.abort();
        }
        self.is_finished()
    }

    /// Drops the task, which runs the `stopped` of an actor. tokio catches its panics.
    pub(super) fn abort(&self) {
        drop(self.set.take());
        let driver = lock(&self.watcher.wakes).driver.take();
        driver.into_iter().chain(self.on_finish.take()).for_each(Waker::wake);
    }

    /// Call this before the bird's actor is dropped, and [`Self::end`] afterwards.
    pub(super) fn expect_release(&self) {
        // A task that is woken already can't be woken again.
        self.run_ready();
        lock(&self.watcher.wakes).parent = Parent::IsDropped;
    }

    /// `is_own` says that the task surely isn't shared.
    pub(super) fn end(self: Rc<Self>, entry: &Arc<BirdEntry>, is_own: bool) {
        let (last_message, is_released, is_shared) = {
            let mut wakes = lock(&self.watcher.wakes);
            wakes.parent = Parent::HasEnded;
            (wakes.last_message, wakes.is_released, wakes.is_shared)
        };
        // A child without futures stops by itself now.
        if self.run_ready() || (is_shared && !is_own) {
            return;
        }
        let settings = &entry.home.settings;
        let until = match last_message {
            None if is_own => return self.abort(),
            None => return self.end_unless_used(),
            // Its mailbox is empty, but the future of its last message may still run.
            Some(sent) if is_released => sent + settings.drain_timeout,
            Some(_) if is_own => Instant::now() + settings.move_timeout(),
            Some(_) => Instant::now() + settings.drain_timeout,
        };
        let (entry, delay) = (entry.clone(), LeaveDelay::new(&entry.home));
        detach(async move {
            let finished = poll_fn(|task| {
                self.on_finish.set(Some(task.waker().clone()));
                if self.is_finished() { Poll::Ready(()) } else { Poll::Pending }
            });
            let is_overdue = timeout_at(until, finished).await.is_err();
            if is_own {
                self.abort();
            } else if is_released {
                self.end_unless_used();
            }
            if is_overdue && is_own && !is_released {
                entry.lose_work(
                    "has ended, and a child or a task from its `hatch` or `started` may not have handled all that \
                     it was sent",
                );
            }
            drop(delay);
        });
    }

    /// Aborts the task when it would next act by itself, unless a bird uses it first.
    pub(super) fn end_unless_used(&self) {
        lock(&self.watcher.wakes).parent = Parent::HasEnded;
        self.ends_unless_used.set(true);
    }
}

impl Wake for Watcher {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        let (bird, running) = (activity::bird(), task_set::running());
        let is_by_bird = match running {
            Running::SetUpTask => RUNNING.get() != Some(self.owner),
            Running::Work | Running::SetUp => true,
            Running::Other => bird.is_some(),
        };
        // A handler's task counts as this bird's, because its bird is unknown.
        let is_by_own_bird =
            running != Running::SetUpTask && bird.is_none_or(|bird| bird == self.owner.bird);
        let mut wakes = lock(&self.wakes);
        match wakes.parent {
            Parent::IsDropped => wakes.is_released = true,
            _ if !is_by_bird => wakes.acts_by_itself = true,
            Parent::Runs if is_by_own_bird => wakes.last_message = Some(Instant::now()),
            Parent::Runs | Parent::HasEnded => wakes.is_shared = true,
        }
        let driver = wakes.driver.clone();
        drop(wakes);
        driver.into_iter().for_each(Waker::wake);
    }
}
