//! Keeps the idle connections, and makes new ones: one at a time, and with pauses after failures.
//!
//! An attempt belongs to no operation. So it can take all of `connect_timeout`, while the operations
//! that wait for it end in their own time.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until, timeout};

use crate::runtime::lock;
use crate::store::StoreError;
use crate::store::postgres::connection::{Connection, Dialer};

/// The pause after a failed attempt doubles from the first to the last.
const FIRST_PAUSE: Duration = Duration::from_millis(25);
const LAST_PAUSE: Duration = Duration::from_millis(500);

/// A refused login costs the server a process and a line in its log, and may lock the account.
const LAST_PAUSE_IF_REFUSED: Duration = Duration::from_secs(5);

/// An operation sits out this much of a pause. If more is left, it gets the last attempt's error.
const SHORT_WAIT: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub(super) struct Supply {
    pub(super) dialer: Dialer,
    runtime: Handle,
    state: Mutex<State>,
    changed: Notify,
}

#[derive(Debug, Default)]
struct State {
    idle: Vec<Connection>,
    lost: u64,
    is_dialing: bool,
    /// The last attempt, if it has failed.
    setback: Option<Setback>,
}

#[derive(Debug)]
struct Setback {
    error: StoreError,
    at: Instant,
    pause: Duration,
}

impl Supply {
    pub(super) fn new(dialer: Dialer, runtime: Handle) -> Arc<Self> {
        Arc::new(Self { dialer, runtime, state: Mutex::default(), changed: Notify::new() })
    }

    /// Waits for a new connection, or for one that another operation gives back.
    pub(super) async fn take(self: &Arc<Self>) -> Result<Connection, StoreError> {
        let asked = Instant::now();
        loop {
            let changed = self.changed.notified();
            if let Some(result) = self.try_take(asked) {
                return result;
            }
            // Nobody announces that a lent connection was dropped.
            let _ = timeout(SHORT_WAIT, changed).await;
        }
    }

    pub(super) fn give_back(&self, connection: Connection) {
        lock(&self.state).idle.push(connection);
        self.changed.notify_waiters();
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

    fn try_take(self: &Arc<Self>, asked: Instant) -> Option<Result<Connection, StoreError>> {
        self.lost_connections();
        let mut state = lock(&self.state);
        if let Some(connection) = state.idle.pop() {
            return Some(Ok(connection));
        }
        let mut start = asked;
        if let Some(Setback { error, at, pause }) = &state.setback {
            start = *at + *pause;
            // Connections outlive their password, so the nest goes on with those that it has.
            if (*at > asked || start > asked + SHORT_WAIT) && !self.dialer.has_connections() {
                return Some(Err(error.clone()));
            }
        }
        if !std::mem::replace(&mut state.is_dialing, true) {
            self.runtime.spawn(self.clone().dial(start));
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
            && self.dialer.has_connections()
            && lock(&self.state).setback.is_none()
        {
            tracing::warn!("{}: can't open another connection: {error}", self.dialer.settings());
        }
        lock(&self.state).on_attempt(result);
        self.changed.notify_waiters();
    }
}

impl State {
    fn on_attempt(&mut self, result: Result<Connection, StoreError>) {
        self.is_dialing = false;
        let pause = self.setback.take().map_or(FIRST_PAUSE, |last| last.pause * 2);
        match result {
            Ok(connection) => self.idle.push(connection),
            Err(error) => {
                let pause =
                    pause.min(if error.may_pass() { LAST_PAUSE } else { LAST_PAUSE_IF_REFUSED });
                self.setback = Some(Setback { error, at: Instant::now(), pause });
            }
        }
    }
}
