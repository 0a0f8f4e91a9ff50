//! Delegates the reading and writing of a socket to a runtime of the application.
//!
//! A caller whose own runtime reads its replies saves two handoffs between threads for each call. But the nest
//! doesn't control that runtime, which may block, stand still between two `block_on`, or end. So the work stays with
//! a task on the nest's data thread, which delegates it only while the socket is busy, and takes it back when the
//! delegate (the task on the application's runtime) doesn't run. The connection remains the same, so no frame is lost
//! or reordered.
//!
//! The router's links are delegated only while all its messages come from one runtime.
//!
//! A runtime without an I/O driver never gets the work. Deadlines are always checked on the data thread.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, TryLockError, Weak};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::time::{Instant, sleep, timeout};

use crate::base::runtime::sockets::tcp::Socket;
use crate::base::runtime::threads::{Executors, Lane, SendingRuntime};
use crate::base::runtime::{lock, tasks};

/// The work is delegated after this many polls, so that a few calls don't move it.
const BUSY: u32 = 32;

/// How often the delegate is woken. If it hasn't run by the next time, it loses the work.
const CHECK_EVERY: Duration = Duration::from_millis(20);

/// A delegation ends after this many checks in a row without traffic, so that an idle link needs no timer.
const IDLE_CHECKS: u32 = 50;

/// The pause before the next delegation to a runtime that has stalled. It doubles, up to [`LAST_PAUSE`], for each
/// delegation that lasts less than [`GOOD_DELEGATION`].
const FIRST_PAUSE: Duration = Duration::from_millis(100);
const LAST_PAUSE: Duration = Duration::from_secs(10);
const GOOD_DELEGATION: Duration = Duration::from_secs(1);

/// Runs `work` to its end, at times on the runtime that makes the calls of `lane`. `work` must use no
/// timer, and no socket but `socket`.
pub(crate) async fn run(
    work: impl Future<Output = ()> + Send + 'static,
    socket: Socket,
    executors: Executors,
    lane: Lane,
) {
    let state = State { future: Some(Box::pin(work)), socket, generation: 0, delegate: None };
    let work = Arc::new(SocketWork { state: Mutex::new(state), polls: AtomicU32::new(0) });
    let (mut generation, mut pause) = (0, Duration::ZERO);
    loop {
        let (sender, runtime) = tokio::select! {
            biased;
            () = poll_fn(|cx| work.poll(generation, cx)) => return,
            next = work.next_delegate(&executors, lane, pause) => next,
        };
        let begun = Instant::now();
        let is_only_sender = || executors.sender_in(lane) == sender;
        pause = match work.delegate_to(&runtime, generation + 1, is_only_sender).await {
            EndReason::Unused => Duration::ZERO,
            EndReason::Stalled if begun.elapsed() >= GOOD_DELEGATION => FIRST_PAUSE,
            EndReason::Stalled => (pause * 2).clamp(FIRST_PAUSE, LAST_PAUSE),
        };
        generation += 2;
        // The delegate may be stuck in the middle of a poll, in the `Deserialize` of an answer.
        while !work.revoke(generation) {
            sleep(CHECK_EVERY).await;
        }
    }
}

struct SocketWork {
    state: Mutex<State>,
    /// How often the work was polled since the data thread last reset this counter.
    polls: AtomicU32,
}

struct State {
    /// `None` once it has ended.
    future: Option<Pin<Box<dyn Future<Output = ()> + Send>>>,
    socket: Socket,
    /// Only the task with this number may poll. It grows each time the work is delegated or taken back.
    generation: u64,
    delegate: Option<Waker>,
}

/// Why a delegation has ended.
enum EndReason {
    /// There was no traffic, another runtime has made calls, or the work or the runtime has ended.
    Unused,
    Stalled,
}

impl SocketWork {
    /// Polls the work for the task of this generation. Ready when the work has ended, or a later generation has
    /// begun.
    fn poll(&self, generation: u64, cx: &mut Context<'_>) -> Poll<()> {
        let mut state = lock(&self.state);
        if state.generation < generation {
            state.begin(generation);
            state.delegate = Some(cx.waker().clone());
        }
        if state.generation > generation {
            return Poll::Ready(());
        }
        self.polls.fetch_add(1, Ordering::Relaxed);
        if state.future.as_mut().is_some_and(|future| future.as_mut().poll(cx).is_pending()) {
            return Poll::Pending;
        }
        state.future = None;
        Poll::Ready(())
    }

    /// Waits until the socket is busy with the calls of one runtime, and that has shown that it runs tasks.
    async fn next_delegate(
        &self,
        executors: &Executors,
        lane: Lane,
        pause: Duration,
    ) -> (SendingRuntime, Handle) {
        sleep(pause).await;
        loop {
            self.polls.store(0, Ordering::Relaxed);
            let sender = executors.sender_in(lane);
            // This needs no waker, because the same task makes the polls.
            let is_busy = || self.polls.load(Ordering::Relaxed) >= BUSY;
            poll_fn(|_| if is_busy() { Poll::Ready(()) } else { Poll::Pending }).await;
            if executors.sender_in(lane) == sender
                && let Some(runtime) = executors.runtime_of(sender)
                && runtime.spawn(tasks::erased(async {})).await.is_ok()
            {
                return (sender, runtime);
            }
        }
    }

    /// Lets a task on `runtime` do the work, and returns when it should no longer.
    async fn delegate_to(
        self: &Arc<Self>,
        runtime: &Handle,
        generation: u64,
        is_only_sender: impl Fn() -> bool,
    ) -> EndReason {
        // A weak reference, so that a blocked runtime can't keep the socket open.
        let work: Weak<Self> = Arc::downgrade(self);
        self.polls.store(0, Ordering::Relaxed);
        let mut delegate = runtime.spawn(poll_fn(move |cx| {
            work.upgrade().map_or(Poll::Ready(()), |work| work.poll(generation, cx))
        }));
        let mut idle = 0;
        while idle < IDLE_CHECKS
            && is_only_sender()
            && timeout(CHECK_EVERY, &mut delegate).await.is_err()
        {
            idle = match self.polls.swap(0, Ordering::Relaxed) {
                0 => return EndReason::Stalled,
                1 => idle + 1,
                _ => 0,
            };
            if let Ok(state) = self.state.try_lock() {
                state.delegate.iter().for_each(Waker::wake_by_ref);
            }
        }
        EndReason::Unused
    }

    /// Takes the work back to the data thread. Returns false if the delegate is in the middle of a poll.
    fn revoke(&self, generation: u64) -> bool {
        match self.state.try_lock() {
            Ok(mut state) => state.begin(generation),
            Err(TryLockError::Poisoned(state)) => state.into_inner().begin(generation),
            Err(TryLockError::WouldBlock) => return false,
        }
        true
    }
}

impl State {
    /// Begins a generation on the current runtime.
    fn begin(&mut self, generation: u64) {
        self.generation = generation;
        self.socket.move_here();
        // Lets the previous delegate end.
        self.delegate.take().into_iter().for_each(Waker::wake);
    }
}

impl Drop for State {
    fn drop(&mut self) {
        self.delegate.take().into_iter().for_each(Waker::wake);
    }
}
