//! Tracks this nest's outgoing calls until they complete. Each call's outcome is set at most once,
//! and setting it wakes the caller.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use flock_proto::{CallId, Pending, Time, Timeout};

use crate::base::error::CallError;
use crate::base::runtime::panics::caught;
use crate::base::runtime::{lock, threads};
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::call_info::CallInfo;
use crate::cluster::transport::interface::LinkId;

/// Number of tables for pending calls. Each thread uses one of them, so threads rarely contend for
/// a lock.
const TABLES: u32 = super::stats::SHARDS;

/// Latency is measured for this many calls after each periodic deadline check, and only for a
/// sample of the calls after that. So a lightly loaded nest measures every call.
const TIMED_FIRST: u8 = 4;

/// A busy nest measures the latency of only one in this many calls, because reading the clock is
/// expensive. The number is prime, so that a periodic pattern of calls doesn't distort the sample.
const TIMED_ONE_IN: u8 = 251;

const MAX_PENDING: usize = 1 << 18;

pub(crate) struct PendingCalls(Vec<Mutex<Table>>);

#[derive(Default)]
struct Table {
    calls: Pending<PendingCall>,
    /// How many more calls have their latency measured before sampling starts.
    timed: u8,
    /// How many calls were skipped since the last sample.
    skipped: u8,
}

impl Table {
    /// Decides whether to measure the next call's latency. Returns the value for
    /// [`CallInfo::weight`].
    #[inline]
    const fn sample(&mut self) -> u8 {
        if self.timed > 0 {
            self.timed -= 1;
            return 1;
        }
        self.skipped += 1;
        if self.skipped < TIMED_ONE_IN { 0 } else { std::mem::replace(&mut self.skipped, 0) }
    }
}

struct PendingCall {
    caller: Arc<dyn PendingCaller>,
    /// The link that the call was sent over, or `None` if it wasn't sent over a link. If the link
    /// ends, the call fails.
    link: Option<LinkId>,
    /// How many times the call has been forwarded, as reported by the nests that forwarded it.
    forwards: u8,
}

impl PendingCalls {
    pub(super) fn new() -> Self {
        Self((0..TABLES).map(|_| Mutex::default()).collect())
    }

    /// Adds a call, and sets its id in `info`. From now on its deadline is enforced. Returns `None`
    /// if too many calls are pending.
    ///
    /// `link` is the link that the call will use. It is recorded before the call is sent, because
    /// the link may end at once. `waker` wakes the caller's task, if a task is already waiting.
    #[inline(always)]
    pub(crate) fn add<R: Send + 'static>(
        &self,
        info: &mut CallInfo,
        decode: DecodeAnswer<R>,
        timeout: impl Into<Timeout>,
        waker: Option<&Waker>,
        link: Option<LinkId>,
    ) -> Option<Arc<Completion<R>>> {
        let completion = Completion::new(waker, decode);
        self.insert(info, timeout.into(), link, completion.clone())?;
        Some(completion)
    }

    /// Like [`Self::add`], for a completion that exists.
    #[inline(always)]
    pub(crate) fn insert(
        &self,
        info: &mut CallInfo,
        timeout: Timeout,
        link: Option<LinkId>,
        caller: Arc<dyn PendingCaller>,
    ) -> Option<()> {
        let number = threads::thread_number() % TABLES;
        let mut table = lock(self.0.get(number as usize)?);
        info.weight = table.sample();
        let table = &mut table.calls;
        if table.len() >= MAX_PENDING {
            return None;
        }
        let id = table.insert(timeout, PendingCall { caller, link, forwards: 0 });
        // The slot number in the id also encodes which table holds the call.
        info.id = CallId { slot: id.slot * TABLES + number, ..id };
        info.calls_in_flight = u32::try_from(table.len()).unwrap_or(u32::MAX);
        info.is_call = true;
        Some(())
    }

    /// Calls `then` with the table that holds this call, and with the id of the call within that
    /// table.
    #[inline(always)]
    fn with_table<R>(
        &self,
        id: CallId,
        then: impl FnOnce(&mut Pending<PendingCall>, CallId) -> R,
    ) -> Option<R> {
        let table = self.0.get((id.slot % TABLES) as usize)?;
        Some(then(&mut lock(table).calls, CallId { slot: id.slot / TABLES, ..id }))
    }

    #[inline]
    fn take(&self, id: CallId) -> Option<PendingCall> {
        self.with_table(id, |table, id| table.take(id)).flatten()
    }

    /// Removes a completed or abandoned call. Returns whether the call had been sent over a link.
    #[inline]
    pub(crate) fn remove(&self, id: CallId) -> bool {
        self.take(id).is_some_and(|call| call.link.is_some())
    }

    pub(crate) fn len(&self) -> usize {
        self.0.iter().map(|table| lock(table).calls.len()).sum()
    }

    pub(super) fn remaining(&self, id: CallId, now: Time) -> Duration {
        self.with_table(id, |table, id| table.remaining(id, now)).flatten().unwrap_or_default()
    }

    /// Records the link that a call was sent over, so that the call fails with `OutcomeUnknown` if
    /// that link ends. Returns `false` if the call is no longer pending.
    pub(super) fn sent_over(&self, id: CallId, link: Option<LinkId>) -> bool {
        let sent = self.with_table(id, |table, id| {
            table.call_mut(id).map(|call| (call.link, call.forwards) = (link, 0))
        });
        sent.flatten().is_some()
    }

    /// Records that a call has been forwarded `forwards` times. `link` leads to its new
    /// destination.
    pub(super) fn forwarded(&self, id: CallId, forwards: u8, link: Option<LinkId>) {
        self.with_table(id, |table, id| {
            if let Some(call) = table.call_mut(id)
                && forwards > call.forwards
            {
                call.forwards = forwards;
                call.link = link;
            }
        });
    }

    /// Fails a call that another nest has reported as lost. `forwards` is the call's forward count
    /// in that report. A report with a lower count than the one recorded here is stale, and is
    /// ignored.
    pub(super) fn lost(&self, id: CallId, forwards: u8) {
        let call = self.with_table(id, |table, id| {
            let is_lost = table.call_mut(id).is_some_and(|call| forwards >= call.forwards);
            if is_lost { table.take(id) } else { None }
        });
        if let Some(call) = call.flatten() {
            call.caller.end(Err(CallError::OutcomeUnknown));
        }
    }

    pub(super) fn fail_expired(&self, now: Time) {
        for table in &self.0 {
            let mut table = lock(table);
            table.timed = TIMED_FIRST;
            let expired = table.calls.expired(now);
            drop(table);
            for call in expired {
                call.caller.end(Err(CallError::TimedOut));
            }
        }
    }

    /// Fails the calls that were sent over an ended link.
    pub(super) fn fail_sent_over(&self, link: LinkId) {
        self.fail_if(&CallError::OutcomeUnknown, |call| call.link == Some(link));
    }

    pub(super) fn fail_all(&self, error: &CallError) {
        self.fail_if(error, |_| true);
    }

    fn fail_if(&self, error: &CallError, which: impl Fn(&PendingCall) -> bool) {
        for table in &self.0 {
            let failed = lock(table).calls.take_where(|_, call| which(call));
            for (_, call) in failed {
                call.caller.end(Err(error.clone()));
            }
        }
    }
}

impl DataPlane {
    pub(super) fn settle(self: &Arc<Self>, id: CallId, outcome: Result<&[u8], CallError>) {
        if let Some(call) = self.pending.take(id) {
            // If the caller has just stopped waiting, the answer is dropped here. Its `drop` is
            // user code and may panic.
            let _ = caught(|| call.caller.end(outcome.map(|bytes| (self, bytes))));
        }
    }
}

/// A pending call with its result type erased.
pub(crate) trait PendingCaller: Send + Sync {
    /// Ends the call with an encoded answer or an error, unless it has ended already. The call must
    /// have been removed from the table of pending calls.
    fn end(&self, outcome: Result<(&Arc<DataPlane>, &[u8]), CallError>);
}

pub(crate) type DecodeAnswer<R> = fn(&Arc<DataPlane>, &[u8]) -> Result<R, CallError>;

/// The outcome of one call, shared by the caller and the code that ends the call.
pub(crate) struct Completion<R> {
    /// Whether the call has completed or been abandoned. Atomic so that a bird can check it before
    /// each message without locking.
    is_over: AtomicBool,
    /// Whether the call was removed from the table of pending calls before it got its outcome.
    was_removed: AtomicBool,
    state: Mutex<State<R>>,
    decode: DecodeAnswer<R>,
}

struct State<R> {
    waker: Option<Waker>,
    /// `None` before the call ends and after the caller has taken the outcome. The error is boxed
    /// because it is large and rare.
    outcome: Option<Result<R, Box<CallError>>>,
}

impl<R> Completion<R> {
    /// Creates a completion with no outcome yet. `waker` belongs to the task awaiting the outcome,
    /// if there is one.
    #[inline]
    pub(crate) fn new(waker: Option<&Waker>, decode: DecodeAnswer<R>) -> Arc<Self> {
        let state = Mutex::new(State { waker: waker.cloned(), outcome: None });
        let is_over = AtomicBool::new(false);
        let was_removed = AtomicBool::new(false);
        Arc::new(Self { is_over, was_removed, state, decode })
    }

    /// The outcome of a call that couldn't be sent.
    pub(crate) fn failed(error: CallError) -> Arc<Self> {
        let failed = Self::new(None, |_, _| Err(CallError::Interrupted));
        failed.put(Err(error), true);
        failed
    }

    /// Sets the outcome of a call to a local bird, if the caller is still waiting.
    #[inline]
    pub(crate) fn settle(&self, outcome: Result<R, CallError>) {
        self.put(outcome, false);
    }

    #[inline(always)]
    fn put(&self, outcome: Result<R, CallError>, was_removed: bool) {
        let mut state = lock(&self.state);
        if self.is_waiting() {
            state.outcome = Some(outcome.map_err(Box::new));
            self.was_removed.store(was_removed, Ordering::Relaxed);
            self.is_over.store(true, Ordering::Release);
            let waker = state.waker.take();
            drop(state);
            if let Some(waker) = waker {
                waker.wake();
            }
        }
    }

    pub(crate) fn is_waiting(&self) -> bool {
        !self.is_over.load(Ordering::Acquire)
    }

    pub(crate) fn has_failed(&self) -> bool {
        matches!(lock(&self.state).outcome, Some(Err(_)))
    }

    /// Like [`Self::poll`], but leaves the outcome in place.
    #[inline(always)]
    pub(crate) fn poll_end(&self, cx: &Context<'_>) -> Poll<()> {
        if self.is_waiting() {
            // Cloned and dropped outside the lock, because a waker may run user code.
            let mut waker = Some(cx.waker().clone());
            let mut state = lock(&self.state);
            if self.is_waiting() {
                std::mem::swap(&mut state.waker, &mut waker);
                return Poll::Pending;
            }
        }
        Poll::Ready(())
    }

    #[inline]
    pub(crate) fn poll(&self, cx: &Context<'_>) -> Poll<Result<R, CallError>> {
        ready!(self.poll_end(cx));
        let outcome = lock(&self.state).outcome.take();
        Poll::Ready(
            outcome.map_or(Err(CallError::Interrupted), |result| result.map_err(|error| *error)),
        )
    }

    /// Marks the call as abandoned by its caller. The bird skips the message unless it has already
    /// started handling it.
    #[cold]
    pub(crate) fn abandon(&self) {
        self.is_over.store(true, Ordering::Release);
        let outcome = lock(&self.state).outcome.take();
        // Dropped outside the lock, because dropping an answer may run users' code.
        drop(outcome);
    }

    /// Whether the call is still in the table of pending calls and must be removed from there.
    pub(crate) fn is_pending_call(&self) -> bool {
        !self.was_removed.load(Ordering::Relaxed)
    }
}

impl<R: Send + 'static> PendingCaller for Completion<R> {
    fn end(&self, outcome: Result<(&Arc<DataPlane>, &[u8]), CallError>) {
        // Decode the answer without checking whether the caller still waits for it. The call was
        // pending a moment ago, so the work is rarely wasted.
        self.put(outcome.and_then(|(plane, bytes)| (self.decode)(plane, bytes)), true);
    }
}
