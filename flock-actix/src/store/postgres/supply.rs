//! Keeps the idle connections, and makes new ones: one at a time, and with pauses after failures.
//!
//! An attempt belongs to no operation. So it can take all of `connect_timeout`, while the operations
//! that wait for it end in their own time.
//!
//! - `line`: whose turn it is, and how many connections are needed.
//! - `room`: how many the server can spare.

pub(super) mod line;
pub(super) mod room;

use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use crate::runtime::{lock, tasks};
use crate::store::StoreError;
use crate::store::postgres::connection::{Connection, Dialer};
use crate::store::postgres::supply::line::{Hold, Line, PERIOD};
use crate::store::postgres::supply::room::{Room, Vacancies};
use crate::store::sql::OPERATION_LIMIT;

/// The pause after a failed attempt doubles from the first to the last.
const FIRST_PAUSE: Duration = Duration::from_millis(25);
const LAST_PAUSE: Duration = Duration::from_millis(500);

/// A refused login costs the server a process and a line in its log, and may lock the account.
const LAST_PAUSE_IF_REFUSED: Duration = Duration::from_secs(5);

/// An operation sits out this much of a pause. If more is left, it gets the last attempt's error.
const SHORT_WAIT: Duration = Duration::from_millis(100);

/// A connection is closed after this many periods in which it wasn't needed.
const SPARE_PERIODS: usize = 2;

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
    line: Line,
    room: Room,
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

/// An operation's place in the line, and then its claim on a connection.
pub(super) struct Ticket<'a> {
    supply: &'a Supply,
    number: u64,
}

impl Supply {
    pub(super) fn new(dialer: Dialer, runtime: Handle) -> Arc<Self> {
        let this =
            Arc::new(Self { dialer, runtime, state: Mutex::default(), changed: Notify::new() });
        this.runtime.spawn(tasks::erased(close_spare_connections(Arc::downgrade(&this))));
        this
    }

    /// Waits for a new connection, or for one that another operation gives back.
    pub(super) async fn take(
        self: &Arc<Self>,
        hold: Hold,
    ) -> Result<(Ticket<'_>, Connection), StoreError> {
        let asked = Instant::now();
        let ticket = Ticket { supply: self, number: lock(&self.state).line.enter(hold, asked) };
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
        if state.line.serve(ticket.number, idle, now) {
            return state.idle.pop().map(Ok);
        }
        let mut start = asked;
        if let Some(Setback { error, at, pause }) = &state.setback {
            start = *at + *pause;
            // Connections outlive their password, so the nest goes on with those that it has.
            if (*at > asked || start > asked + SHORT_WAIT) && self.dialer.connections() == 0 {
                return Some(Err(error.clone()));
            }
        }
        let open = self.dialer.connections();
        let wants_more =
            open < self.dialer.settings().max_connections && state.line.wants_more(open, now);
        if wants_more && open >= state.most() {
            state.room.on_shortage();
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
            && lock(&self.state).setback.is_none()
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
        needs[0] = state.line.end_period();
        state.close_beyond(needs.iter().copied().fold(0, usize::max), &self.dialer);
    }

    async fn look_for_room(self: &Arc<Self>) {
        if !lock(&self.state).room.is_worth_a_look(self.dialer.connections()) {
            return;
        }
        let Ok((ticket, connection)) = self.take(Hold::Brief).await else { return };
        let Ok(Ok(vacancies)) =
            timeout(OPERATION_LIMIT, Vacancies::find(&connection.client())).await
        else {
            return self.on_failure();
        };
        lock(&self.state).room = Room::new(self.dialer.connections(), vacancies);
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
        lock(&self.supply.state).line.leave(self.number, Instant::now());
        self.supply.changed.notify_waiters();
    }
}

async fn close_spare_connections(supply: Weak<Supply>) {
    let mut needs = [usize::MAX; SPARE_PERIODS];
    loop {
        sleep(PERIOD).await;
        let Some(supply) = supply.upgrade() else { return };
        supply.end_period(&mut needs);
        supply.look_for_room().await;
    }
}

impl State {
    fn most(&self) -> usize {
        self.room.most(self.line.fewest())
    }

    /// Makes the connection idle, and closes those that the server can't spare.
    fn keep(&mut self, connection: Connection, dialer: &Dialer) {
        self.idle.push(connection);
        self.close_beyond(self.most(), dialer);
    }

    fn close_beyond(&mut self, most: usize, dialer: &Dialer) {
        let spare = dialer.connections().saturating_sub(most).min(self.idle.len());
        self.idle.drain(..spare);
    }

    fn on_attempt(&mut self, result: Result<Connection, StoreError>, dialer: &Dialer) {
        self.is_dialing = false;
        let pause = self.setback.take().map_or(FIRST_PAUSE, |last| last.pause * 2);
        match result {
            Ok(connection) => {
                self.room = Room::new(dialer.connections(), connection.vacancies);
                self.keep(connection, dialer);
                self.line.on_opened(Instant::now());
            }
            Err(error) => {
                let pause =
                    pause.min(if error.may_pass() { LAST_PAUSE } else { LAST_PAUSE_IF_REFUSED });
                self.setback = Some(Setback { error, at: Instant::now(), pause });
            }
        }
    }
}
