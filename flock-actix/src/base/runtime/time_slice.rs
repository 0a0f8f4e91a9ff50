//! Shares a worker thread by time between its busy birds, its other birds and its sockets.
//!
//! tokio counts polls, and not time. It runs up to 61 tasks before it polls its sockets and timers, however long these
//! tasks take. So a task that only wakes itself doesn't give the thread away. Two mechanisms do:
//!
//! - **A bird with a backlog has a [`TimeSlice`].** When that is used up, the bird joins its thread's *run queue*.
//!   [`serve_run_queue`] resumes the birds in order, and lets the sockets and all other ready tasks run in between. So
//!   an idle bird waits for one busy bird, however many there are.
//! - **A bird with one message reads no clock.** Another thread calls [`tick`] regularly, and a task that was running
//!   at that moment [yields to the sockets](IoYield) afterwards. The more time a task takes, the more often that
//!   happens.
//!
//! Both apply only to the worker threads of real nests, so that simulations don't depend on the machine's speed.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::Relaxed};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use tokio::task::yield_now;

use crate::base::runtime::clock::{coarse_nanos, exact_nanos};

/// A slice can be longer by one message, and by the resolution of the coarse clock.
const SLICE: Duration = Duration::from_millis(2);

/// The run queue gets as much time as the other tasks have just had, but at most this much in one piece.
const MAX_QUEUE_TIME: Duration = Duration::from_millis(100);

/// At most this many messages of one bird count as [`queued_work`]. A huge backlog of quick messages delays no other
/// bird, so it mustn't make the nest refuse their calls.
const MAX_COUNTED_MESSAGES: usize = 1024;

static TICKS: AtomicU32 = AtomicU32::new(0);

thread_local! {
    /// `None` unless this thread is a worker.
    static RUN_QUEUE: RefCell<Option<RunQueue>> = const { RefCell::new(None) };
    /// When the current poll began to count towards its bird's slice, in nanoseconds.
    static TIMED_SINCE: Cell<u64> = const { Cell::new(0) };
    /// The last reading of the coarse clock. The exact one is read only when that has changed.
    static COARSE_TIME: Cell<u64> = const { Cell::new(0) };
    /// Whether messages waited behind the last one that the bird of that poll has taken.
    static HAS_BACKLOG: Cell<bool> = const { Cell::new(false) };
}

struct RunQueue {
    birds: VecDeque<QueuedBird>,
    /// Wakes [`serve_run_queue`].
    server: Waker,
}

struct QueuedBird {
    signal: Arc<Signal>,
    last_slice: Duration,
    /// Its part of [`queued_work`].
    work: Duration,
}

/// The messages that wait for a bird.
pub(crate) struct Backlog {
    pub(crate) messages: usize,
    /// Whether they count as [`queued_work`].
    pub(crate) is_load: bool,
}

/// Wakes a task, and tells it that its wait is over. Something else may wake the task earlier.
struct Signal {
    is_set: AtomicBool,
    task: Waker,
}

/// How long one bird may go on with its backlog.
#[derive(Default)]
pub(crate) struct TimeSlice {
    phase: Cell<Phase>,
    /// How many messages the bird has taken in this slice.
    messages: Cell<u16>,
    /// The part of the slice that earlier polls have used, in microseconds.
    used: Cell<u32>,
    /// The binary logarithm of [`Self::futures_per_batch`].
    batch_doublings: Cell<u8>,
    /// Set while the bird is in the run queue.
    queued: Cell<Option<Arc<Signal>>>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Phase {
    /// The bird has no backlog, and has taken no message in this poll.
    #[default]
    Idle,
    /// It has taken its only message.
    OneMessage,
    /// The current poll counts towards the slice.
    Timed,
    /// The last poll has left a backlog.
    Interrupted,
    Queued,
}

/// Whether a bird may take its next message.
pub(crate) enum Verdict {
    GoOn,
    /// It may, but so much time has passed that it must read the clock again to check a deadline.
    GoOnLater,
    /// Its task is woken when it may.
    Wait,
}

/// Makes a task wait for the thread's sockets and timers if its last poll was running at a [`tick`].
#[derive(Default)]
pub(crate) struct IoYield(Option<Arc<Signal>>);

/// Call this every few milliseconds, from a thread that runs no birds.
pub(crate) fn tick() {
    TICKS.fetch_add(1, Relaxed);
}

/// Makes the current thread a worker, and resumes the birds in its run queue for ever.
pub(crate) async fn serve_run_queue() {
    RUN_QUEUE.set(Some(RunQueue { birds: VecDeque::new(), server: Waker::noop().clone() }));
    loop {
        poll_fn(|task| with_run_queue(|queue| queue.poll_any(task)).unwrap_or(Poll::Pending)).await;
        // During the first yield, the birds that were just resumed run, and tokio then polls the sockets. During the
        // second, the tasks that this has woken run, and so do those that they wake.
        yield_now().await;
        let began = exact_nanos();
        yield_now().await;
        with_run_queue(|queue| queue.resume(elapsed_since(began).min(MAX_QUEUE_TIME)));
    }
}

/// Estimates how long this thread needs for the backlogs in its run queue. Load shedding adds this to the wait of a new
/// task, which overtakes these backlogs.
pub(crate) fn queued_work() -> Duration {
    with_run_queue(|queue| queue.birds.iter().map(|bird| bird.work).sum()).unwrap_or_default()
}

/// `None` unless this thread is a worker.
fn with_run_queue<R>(then: impl FnOnce(&mut RunQueue) -> R) -> Option<R> {
    RUN_QUEUE.with_borrow_mut(|queue| queue.as_mut().map(then))
}

fn is_worker() -> bool {
    RUN_QUEUE.with_borrow(Option::is_some)
}

fn elapsed_since(nanos: u64) -> Duration {
    Duration::from_nanos(exact_nanos().saturating_sub(nanos))
}

impl RunQueue {
    fn poll_any(&mut self, task: &Context<'_>) -> Poll<()> {
        self.server.clone_from(task.waker());
        if self.birds.is_empty() { Poll::Pending } else { Poll::Ready(()) }
    }

    fn push(&mut self, bird: QueuedBird) {
        if self.birds.is_empty() {
            self.server.wake_by_ref();
        }
        self.birds.push_back(bird);
    }

    /// Resumes as many birds as are likely to take this time, and at least one.
    fn resume(&mut self, time: Duration) {
        let mut expected = Duration::ZERO;
        while expected <= time
            && let Some(bird) = self.birds.pop_front()
        {
            bird.signal.wake();
            expected += bird.last_slice;
        }
    }
}

impl Signal {
    fn new(task: &Context<'_>) -> Arc<Self> {
        Arc::new(Self { is_set: AtomicBool::new(false), task: task.waker().clone() })
    }

    fn is_set(&self) -> bool {
        self.is_set.load(Relaxed)
    }
}

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        self.is_set.store(true, Relaxed);
        self.task.wake_by_ref();
    }
}

impl TimeSlice {
    /// Call this before the bird takes a message.
    #[inline]
    pub(crate) fn check(&self, task: &Context<'_>, backlog: impl FnOnce() -> Backlog) -> Verdict {
        match self.phase.get() {
            Phase::Idle | Phase::OneMessage => Verdict::GoOn,
            Phase::Timed if COARSE_TIME.get() == coarse_nanos() => Verdict::GoOn,
            _ => self.check_exactly(task, backlog),
        }
    }

    #[cold]
    fn check_exactly(&self, task: &Context<'_>, backlog: impl FnOnce() -> Backlog) -> Verdict {
        if self.phase.get() == Phase::Queued {
            if let Some(signal) = self.queued.take().filter(|signal| !signal.is_set()) {
                self.queued.set(Some(signal));
                return Verdict::Wait;
            }
            self.phase.set(Phase::Idle);
        }
        let used = self.used();
        if used < SLICE {
            COARSE_TIME.set(coarse_nanos());
            return Verdict::GoOnLater;
        }
        let Backlog { messages, is_load } = backlog();
        if messages == 0 {
            self.reset(Phase::Idle);
            return Verdict::GoOnLater;
        }
        let counted = if is_load { messages.min(MAX_COUNTED_MESSAGES) as u32 } else { 0 };
        let work = used * counted / u32::from(self.messages.get().max(1));
        let signal = Signal::new(task);
        self.queued.set(Some(signal.clone()));
        with_run_queue(|queue| queue.push(QueuedBird { signal, last_slice: used, work }));
        self.reset(Phase::Queued);
        self.batch_doublings.set(0);
        Verdict::Wait
    }

    fn reset(&self, phase: Phase) {
        self.phase.set(phase);
        self.used.set(0);
        self.messages.set(0);
    }

    /// Call this before the bird handles a message.
    #[inline]
    pub(crate) fn on_message(&self, has_backlog: bool) {
        match self.phase.get() {
            Phase::Idle if !has_backlog => return self.phase.set(Phase::OneMessage),
            Phase::Timed => {}
            _ => self.begin_timing(),
        }
        HAS_BACKLOG.set(has_backlog);
        self.messages.update(|messages| messages.saturating_add(1));
    }

    #[inline(never)]
    fn begin_timing(&self) {
        if is_worker() {
            TIMED_SINCE.set(exact_nanos());
            COARSE_TIME.set(coarse_nanos());
            self.phase.set(Phase::Timed);
        }
    }

    /// Whether the current poll counts towards the slice.
    #[inline]
    pub(crate) fn is_timed(&self) -> bool {
        self.phase.get() == Phase::Timed
    }

    /// Call this after each poll of the bird. If the poll counts towards the slice, so does `finish`, which runs only
    /// then.
    #[inline]
    pub(crate) fn end_poll(&self, finish: impl FnOnce()) {
        if self.phase.get() <= Phase::OneMessage {
            self.phase.set(Phase::Idle);
        } else if self.is_timed() {
            self.end_timing(finish);
        }
    }

    #[inline(never)]
    fn end_timing(&self, finish: impl FnOnce()) {
        if HAS_BACKLOG.get() {
            finish();
            self.used.set(self.used().as_micros().try_into().unwrap_or(u32::MAX));
            self.phase.set(Phase::Interrupted);
        } else {
            self.reset(Phase::Idle);
        }
    }

    fn used(&self) -> Duration {
        let earlier = Duration::from_micros(self.used.get().into());
        if self.is_timed() { earlier + elapsed_since(TIMED_SINCE.get()) } else { earlier }
    }

    /// How many handlers may return a future before the bird must run these futures. Their time isn't known beforehand,
    /// so this number begins at 1 in each slice, and doubles with each full batch.
    pub(crate) fn futures_per_batch(&self) -> u32 {
        1 << self.batch_doublings.get()
    }

    pub(crate) fn on_full_batch(&self) {
        self.batch_doublings.update(|doublings| (doublings + 1).min(8));
    }
}

impl IoYield {
    /// Runs `poll`, unless the task still has to wait. It is then woken later.
    #[inline]
    pub(crate) fn poll<R>(
        &mut self,
        task: &mut Context<'_>,
        poll: impl FnOnce(&mut Context<'_>) -> Poll<R>,
    ) -> Poll<R> {
        if self.0.is_some() && self.must_wait() {
            return Poll::Pending;
        }
        let ticks = TICKS.load(Relaxed);
        let polled = poll(task);
        if ticks != TICKS.load(Relaxed) {
            self.begin(task);
        }
        polled
    }

    #[cold]
    fn must_wait(&mut self) -> bool {
        self.0.take_if(|signal| signal.is_set()).is_none()
    }

    #[cold]
    fn begin(&mut self, task: &Context<'_>) {
        if is_worker() {
            let waker = Waker::from(self.0.insert(Signal::new(task)).clone());
            // tokio calls the waker of a task that yields after it has polled the sockets.
            let _ = pin!(yield_now()).poll(&mut Context::from_waker(&waker));
        }
    }
}
