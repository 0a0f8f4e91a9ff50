//! Keeps the idle connections, and makes new ones: one at a time, and with pauses after failures.
//!
//! An attempt to connect runs in a task of its own. So it can take all of `connect_timeout`, while each operation
//! that waits for it keeps its own deadline.
//!
//! - `wait_queue`: which operation gets the next connection, and how many connections are needed.
//! - `limit`: how many connections the server can spare.

pub(super) mod limit;
pub(super) mod wait_queue;

use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use crate::base::runtime::{lock, tasks};
use crate::store::StoreError;
use crate::store::postgres::connection::{Connection, Dialer};
use crate::store::postgres::supply::limit::{ConnectionLimit, FreeConnections};
use crate::store::postgres::supply::wait_queue::{HoldTime, PERIOD, WaitQueue};
use crate::store::sql::OPERATION_LIMIT;

/// The pause after a failed attempt doubles from the first to the last.
const FIRST_PAUSE: Duration = Duration::from_millis(25);
const LAST_PAUSE: Duration = Duration::from_millis(500);

/// A refused login costs the server a process and a line in its log, and may lock the account.
const LAST_PAUSE_IF_REFUSED: Duration = Duration::from_secs(5);

/// An operation waits for the next attempt if that begins within this time. Otherwise a nest without connections
/// gives it the last attempt's error.
const SHORT_WAIT: Duration = Duration::from_millis(100);

/// A connection is closed after this many periods in which it wasn't needed.
const SPARE_PERIODS: usize = 2;

#[derive(Debug)]
pub(super) struct ConnectionSupply {
    pub(super) dialer: Dialer,
    runtime: Handle,
    state: Mutex<State>,
    changed: Notify,
}

#[derive(Debug, Default)]
struct State {
    idle: Vec<Connection>,
    wait_queue: WaitQueue,
    limit: ConnectionLimit,
    lost: u64,
    is_dialing: bool,
    /// The last attempt, if it has failed.
    failed_attempt: Option<FailedAttempt>,
}

#[derive(Debug)]
struct FailedAttempt {
    error: StoreError,
    at: Instant,
    pause: Duration,
}

/// An operation's entry in the wait queue. The operation keeps it for as long as it uses its connection.
pub(super) struct Ticket<'a> {
    supply: &'a ConnectionSupply,
    number: u64,
}

impl ConnectionSupply {
    pub(super) fn new(dialer: Dialer, runtime: Handle) -> Arc<Self> {
        let this =
            Arc::new(Self { dialer, runtime, state: Mutex::default(), changed: Notify::new() });
        this.runtime.spawn(tasks::erased(close_spare_connections(Arc::downgrade(&this))));
        this
    }

    /// Waits for a new connection, or for one that another operation gives back.
    pub(super) async fn take(
        self: &Arc<Self>,
        hold_time: HoldTime,
    ) -> Result<(Ticket<'_>, Connection), StoreError> {
        let asked = Instant::now();
        let ticket =
            Ticket { supply: self, number: lock(&self.state).wait_queue.enter(hold_time, asked) };
        loop {
            let changed = self.changed.notified();
            if let Some(result) = self.try_take(&ticket, asked) {
                return Ok((ticket, result?));
            }
            // The wait itself can be the reason to open a connection.
            let _ = timeout(SHORT_WAIT, changed).await;
        }
    }

    /// Counts a connection as lost, and closes the idle ones. They probably lead to the same lost
    /// server, and each would cost another timeout.
    pub(super) fn on_failure(&self) {
        let mut state = lock(&self.state);
        state.idle.clear();
        state.lost += 1;
    }

    /// Drops the connections that the server has closed, and returns how many were lost in all.
    pub(super) fn lost_connections(&self) -> u64 {
        let mut state = lock(&self.state);
        let closed = state.idle.extract_if(.., |connection| !connection.is_open()).count();
        state.lost += closed as u64;
        state.lost
    }

    fn try_take(
        self: &Arc<Self>,
        ticket: &Ticket<'_>,
        asked: Instant,
    ) -> Option<Result<Connection, StoreError>> {
        self.lost_connections();
        let mut state = lock(&self.state);
        let now = Instant::now();
        let idle = state.idle.len();
        if state.wait_queue.serve(ticket.number, idle, now) {
            return state.idle.pop().map(Ok);
        }
        let mut start = asked;
        if let Some(FailedAttempt { error, at, pause }) = &state.failed_attempt {
            start = *at + *pause;
            // Fail only if no connection is open. An open one still works after a change of the password, so the
            // operation can wait for it.
            if (*at > asked || start > asked + SHORT_WAIT) && self.dialer.connections() == 0 {
                return Some(Err(error.clone()));
            }
        }
        let open = self.dialer.connections();
        let wants_more =
            open < self.dialer.settings().max_connections && state.wait_queue.wants_more(open, now);
        if wants_more && open >= state.max_connections() {
            state.limit.on_shortage();
        } else if wants_more && !std::mem::replace(&mut state.is_dialing, true) {
            self.runtime.spawn(tasks::erased(self.clone().dial(start)));
        }
        None
    }

    async fn dial(self: Arc<Self>, start: Instant) {
        sleep_until(start).await;
        // In a task of its own, because the user's callback may panic.
        let this = self.clone();
        let result = tokio::spawn(async move { this.dialer.connect().await }).await;
        let result = result.unwrap_or_else(|_| {
            Err(StoreError::unavailable("the task that connects has panicked"))
        });
        if let Err(error) = &result
            && self.dialer.connections() > 0
            && lock(&self.state).failed_attempt.is_none()
        {
            tracing::warn!("{}: can't open another connection: {error}", self.dialer.settings());
        }
        lock(&self.state).on_attempt(result, &self.dialer);
        self.changed.notify_waiters();
    }

    fn end_period(&self, needs: &mut [usize; SPARE_PERIODS]) {
        // A connection that the server has closed must count as lost, and not as spare.
        self.lost_connections();
        let mut state = lock(&self.state);
        needs.rotate_right(1);
        needs[0] = state.wait_queue.end_period();
        state.close_beyond(needs.iter().copied().fold(0, usize::max), &self.dialer);
    }

    async fn refresh_limit(self: &Arc<Self>) {
        if !lock(&self.state).limit.needs_refresh(self.dialer.connections()) {
            return;
        }
        let Ok((ticket, connection)) = self.take(HoldTime::Brief).await else { return };
        let Ok(Ok(free_connections)) =
            timeout(OPERATION_LIMIT, FreeConnections::find(&connection.client())).await
        else {
            return self.on_failure();
        };
        lock(&self.state).limit = ConnectionLimit::new(self.dialer.connections(), free_connections);
        ticket.give_back(connection);
    }
}

impl Ticket<'_> {
    pub(super) fn give_back(self, connection: Connection) {
        lock(&self.supply.state).keep(connection, &self.supply.dialer);
    }
}

impl Drop for Ticket<'_> {
    fn drop(&mut self) {
        lock(&self.supply.state).wait_queue.leave(self.number, Instant::now());
        self.supply.changed.notify_waiters();
    }
}

async fn close_spare_connections(supply: Weak<ConnectionSupply>) {
    let mut needs = [usize::MAX; SPARE_PERIODS];
    loop {
        sleep(PERIOD).await;
        let Some(supply) = supply.upgrade() else { return };
        supply.end_period(&mut needs);
        supply.refresh_limit().await;
    }
}

impl State {
    fn max_connections(&self) -> usize {
        self.limit.max_connections(self.wait_queue.min_connections())
    }

    /// Makes the connection idle, and closes those that the server can't spare.
    fn keep(&mut self, connection: Connection, dialer: &Dialer) {
        self.idle.push(connection);
        self.close_beyond(self.max_connections(), dialer);
    }

    fn close_beyond(&mut self, max_connections: usize, dialer: &Dialer) {
        let spare = dialer.connections().saturating_sub(max_connections).min(self.idle.len());
        self.idle.drain(..spare);
    }

    fn on_attempt(&mut self, result: Result<Connection, StoreError>, dialer: &Dialer) {
        self.is_dialing = false;
        let pause = self.failed_attempt.take().map_or(FIRST_PAUSE, |last| last.pause * 2);
        match result {
            Ok(connection) => {
                self.limit =
                    ConnectionLimit::new(dialer.connections(), connection.free_connections);
                self.keep(connection, dialer);
                self.wait_queue.on_opened(Instant::now());
            }
            Err(error) => {
                let pause = pause.min(if error.is_transient() {
                    LAST_PAUSE
                } else {
                    LAST_PAUSE_IF_REFUSED
                });
                self.failed_attempt = Some(FailedAttempt { error, at: Instant::now(), pause });
            }
        }
    }
}
