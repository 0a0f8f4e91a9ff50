//! Lends the reading and writing of a socket to a runtime of the application.
//!
//! A caller whose own runtime reads its replies saves two handoffs between threads for each call.
//! But the nest doesn't control that runtime, which may block, stand still between two `block_on`,
//! or end. So the work stays with a task on the nest's data thread, which lends it only while the
//! socket is busy, and takes it back when the borrower doesn't run. The connection remains the same,
//! so no frame is lost or reordered.
//!
//! A runtime without an I/O driver never borrows. Deadlines are always checked on the data thread.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, TryLockError, Weak};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::time::{Instant, sleep, timeout};

use crate::runtime::sockets::tcp::Socket;
use crate::runtime::{callers, lock, tasks};

/// The work is lent after this many polls, so that a few calls don't move it.
const BUSY: u32 = 32;

/// How often the borrower is woken. If it hasn't run by the next time, it loses the work.
const CHECK_EVERY: Duration = Duration::from_millis(20);

/// A loan ends after this many checks in a row without traffic, so that an idle link needs no timer.
const IDLE_CHECKS: u32 = 50;

/// The pause before the next loan to a runtime that has stalled. It doubles, up to [`LAST_PAUSE`],
/// for each loan that lasts less than [`GOOD_LOAN`].
const FIRST_PAUSE: Duration = Duration::from_millis(100);
const LAST_PAUSE: Duration = Duration::from_secs(10);
const GOOD_LOAN: Duration = Duration::from_secs(1);

/// Runs `work` to its end, at times on the runtime with this [number](callers). `work` must use no
/// timer, and no socket but `socket`.
pub(crate) async fn run(work: impl Future<Output = ()> + Send + 'static, socket: Socket, to: u8) {
    let state = State { future: Some(Box::pin(work)), socket, turn: 0, borrower: None };
    let work = Arc::new(Work { state: Mutex::new(state), polls: AtomicU32::new(0) });
    let (mut turn, mut pause) = (0, Duration::ZERO);
    loop {
        let runtime = tokio::select! {
            biased;
            () = poll_fn(|cx| work.poll(turn, cx)) => return,
            runtime = work.next_borrower(to, pause) => runtime,
        };
        let begun = Instant::now();
        pause = match work.lend(&runtime, turn + 1).await {
            Returned::Unused => Duration::ZERO,
            Returned::Stalled if begun.elapsed() >= GOOD_LOAN => FIRST_PAUSE,
            Returned::Stalled => (pause * 2).clamp(FIRST_PAUSE, LAST_PAUSE),
        };
        turn += 2;
        // The borrower may be stuck in the middle of a poll, in the `Deserialize` of an answer.
        while !work.take_back(turn) {
            sleep(CHECK_EVERY).await;
        }
    }
}

struct Work {
    state: Mutex<State>,
    /// How often the work was polled since the lender has last looked.
    polls: AtomicU32,
}

struct State {
    /// `None` once it has ended.
    future: Option<Pin<Box<dyn Future<Output = ()> + Send>>>,
    socket: Socket,
    /// Who may poll. Each loan and each return begins a turn with a higher number.
    turn: u64,
    borrower: Option<Waker>,
}

/// Why a loan has ended.
enum Returned {
    /// There was no traffic, or the work or the runtime has ended.
    Unused,
    Stalled,
}

impl Work {
    /// Polls the work in this turn. Ready when the work or the turn is over.
    fn poll(&self, turn: u64, cx: &mut Context<'_>) -> Poll<()> {
        let mut state = lock(&self.state);
        if state.turn < turn {
            state.begin(turn);
            state.borrower = Some(cx.waker().clone());
        }
        if state.turn > turn {
            return Poll::Ready(());
        }
        self.polls.fetch_add(1, Ordering::Relaxed);
        if state.future.as_mut().is_some_and(|future| future.as_mut().poll(cx).is_pending()) {
            return Poll::Pending;
        }
        state.future = None;
        Poll::Ready(())
    }

    /// Waits until the socket is busy, and the runtime has shown that it runs tasks.
    async fn next_borrower(&self, number: u8, pause: Duration) -> Handle {
        sleep(pause).await;
        loop {
            self.polls.store(0, Ordering::Relaxed);
            // This needs no waker, because the same task makes the polls.
            let is_busy = || self.polls.load(Ordering::Relaxed) >= BUSY;
            poll_fn(|_| if is_busy() { Poll::Ready(()) } else { Poll::Pending }).await;
            if let Some(runtime) = callers::runtime(number)
                && runtime.spawn(tasks::erased(async {})).await.is_ok()
            {
                return runtime;
            }
        }
    }

    /// Lets a task on `runtime` do the work, and returns when it should no longer.
    async fn lend(self: &Arc<Self>, runtime: &Handle, turn: u64) -> Returned {
        // A weak reference, so that a blocked runtime can't keep the socket open.
        let work: Weak<Self> = Arc::downgrade(self);
        self.polls.store(0, Ordering::Relaxed);
        let mut borrower = runtime.spawn(poll_fn(move |cx| {
            work.upgrade().map_or(Poll::Ready(()), |work| work.poll(turn, cx))
        }));
        let mut idle = 0;
        while idle < IDLE_CHECKS && timeout(CHECK_EVERY, &mut borrower).await.is_err() {
            idle = match self.polls.swap(0, Ordering::Relaxed) {
                0 => return Returned::Stalled,
                1 => idle + 1,
                _ => 0,
            };
            if let Ok(state) = self.state.try_lock() {
                state.borrower.iter().for_each(Waker::wake_by_ref);
            }
        }
        Returned::Unused
    }

    /// Begins the lender's turn, unless the borrower is in the middle of a poll.
    fn take_back(&self, turn: u64) -> bool {
        match self.state.try_lock() {
            Ok(mut state) => state.begin(turn),
            Err(TryLockError::Poisoned(state)) => state.into_inner().begin(turn),
            Err(TryLockError::WouldBlock) => return false,
        }
        true
    }
}

impl State {
    /// Begins a turn on the current runtime.
    fn begin(&mut self, turn: u64) {
        self.turn = turn;
        self.socket.move_here();
        // Lets the task of the last loan end.
        self.borrower.take().into_iter().for_each(Waker::wake);
    }
}

impl Drop for State {
    fn drop(&mut self) {
        self.borrower.take().into_iter().for_each(Waker::wake);
    }
}
