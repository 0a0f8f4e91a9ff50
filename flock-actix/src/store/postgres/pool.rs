//! Lends connections, and ends an operation that makes no progress.
//!
//! The connections run on a thread of their own. So a commit is sent whole, and the connections are polled, even
//! while a bird blocks the caller's runtime.

use std::sync::{Arc, Mutex};
use std::time::Duration;
use std::{io, thread};

use tokio::runtime::{self, Handle};
use tokio::sync::{Semaphore, oneshot};
use tokio::time::{Instant, timeout_at};

use crate::base::runtime::lock;
use crate::base::runtime::tasks::BoxFuture;
use crate::store::postgres::access;
use crate::store::postgres::connection::Dialer;
use crate::store::postgres::failure::Failure;
use crate::store::postgres::holders::{self, Blocker};
use crate::store::postgres::session::Db;
use crate::store::postgres::supply::ConnectionSupply;
use crate::store::postgres::supply::wait_queue::HoldTime;
use crate::store::sql::OPERATION_LIMIT;
use crate::store::views::sql::QUERIES_AT_ONCE;
use crate::store::{StoreError, StoreFuture};

/// How many reads, and how many ordinary writes, run at a time, each on a connection.
const LANE_WIDTH: usize = 2;

type Attempt<'a> = BoxFuture<'a, Result<(), Failure>>;

/// Reads and writes wait separately, so that no read queues behind a backlog of commits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Lane {
    Read,
    Write,
    /// Commits with a huge write, one at a time.
    HugeWrite,
    /// Queries of views, and operators' searches.
    Query,
    /// Fills of views, and changes to their list.
    Upkeep,
    /// Builds of the views' indexes, which can take hours.
    Index,
}

impl Lane {
    const fn hold_time(self) -> HoldTime {
        match self {
            Self::Read | Self::Write | Self::Upkeep => HoldTime::Brief,
            Self::HugeWrite | Self::Query => HoldTime::Seconds,
            Self::Index => HoldTime::Hours,
        }
    }
}

#[derive(Debug)]
pub(super) struct Pool {
    pub(super) supply: Arc<ConnectionSupply>,
    /// Limits how many operations of each lane run at a time. Indexed by [`Lane`].
    permits: [Semaphore; 6],
    /// Dropping this ends the thread, and with it all connections.
    _keep_running: oneshot::Sender<()>,
}

impl Pool {
    pub(super) fn new(dialer: Dialer) -> Result<Self, StoreError> {
        let (runtime, keep_running) = spawn_runtime().map_err(|why| {
            StoreError::unavailable(format!("cannot start a thread for PostgreSQL: {why}"))
        })?;
        Ok(Self {
            supply: ConnectionSupply::new(dialer, runtime),
            permits: [LANE_WIDTH, LANE_WIDTH, 1, QUERIES_AT_ONCE, 1, 1].map(Semaphore::new),
            _keep_running: keep_running,
        })
    }

    /// Runs `query`, and retries it if the server has rolled it back because of a deadlock or a serialization
    /// failure.
    pub(super) fn run<'a, T: Send, F>(
        &'a self,
        lane: Lane,
        query: impl Fn(Db) -> F + Send + Sync + 'a,
    ) -> StoreFuture<'a, T>
    where
        F: Future<Output = Result<T, Failure>> + Send,
    {
        self.run_longer(lane, Duration::ZERO, query)
    }

    /// Like [`Self::run`], for a statement during which the connection may be silent for longer.
    pub(super) fn run_longer<'a, T: Send, F>(
        &'a self,
        lane: Lane,
        longer: Duration,
        query: impl Fn(Db) -> F + Send + Sync + 'a,
    ) -> StoreFuture<'a, T>
    where
        F: Future<Output = Result<T, Failure>> + Send,
    {
        Box::pin(async move {
            let answer = Mutex::new(None);
            let attempt = |db| -> Attempt<'_> {
                Box::pin(async { query(db).await.map(|value| *lock(&answer) = Some(value)) })
            };
            let result = self.run_in_time(lane, OPERATION_LIMIT + longer, &attempt).await;
            result.map_err(|error| error.of(self.supply.dialer.settings()))?;
            Ok(lock(&answer).take().expect("a successful attempt has left its answer"))
        })
    }

    /// Isn't generic, so that it is compiled once and not for each query.
    async fn run_in_time<'a>(
        &self,
        lane: Lane,
        silence: Duration,
        query: &(dyn Fn(Db) -> Attempt<'a> + Sync),
    ) -> Result<(), StoreError> {
        // A query may wait behind others that take long.
        let deadline = Instant::now() + if lane == Lane::Query { silence } else { OPERATION_LIMIT };
        let ready = async {
            (self.permits[lane as usize].acquire().await, self.supply.take(lane.hold_time()).await)
        };
        let Ok((_permit, connection)) = timeout_at(deadline, ready).await else {
            return Err(Failure::TimedOut.without_effect());
        };
        // Until the statement has ended, only this future has the connection. So a future that is
        // dropped or runs out of time closes it, and nobody gets it with a statement in progress.
        let (ticket, connection) = connection?;
        let failure = loop {
            let result = connection.activity.unless_silent(silence, query(connection.client()));
            match result.await.unwrap_or(Err(Failure::TimedOut)) {
                Ok(()) => {
                    ticket.give_back(connection);
                    return Ok(());
                }
                Err(failure) if failure.is_conflict() && Instant::now() < deadline => {}
                Err(failure) => break failure,
            }
        };
        let db = connection.client();
        let is_for_views = matches!(lane, Lane::Query | Lane::Upkeep | Lane::Index);
        let is_usable =
            is_for_views && (failure.is_rolled_back() || matches!(failure, Failure::Store(_)));
        let blockers: &[Blocker<'_>] = match lane {
            _ if !failure.is_lock_timeout() => &[],
            Lane::Read | Lane::Query => &[Blocker::TableLock],
            _ => &[Blocker::TableLock, Blocker::Writers],
        };
        let error = match timeout_at(deadline, access::explain(&db, &failure)).await {
            Ok(Some(error)) => error,
            _ if lane == Lane::Read || is_for_views => failure.without_effect(),
            _ => failure.in_write(),
        };
        let error = match timeout_at(deadline, holders::find(&db, blockers)).await {
            Ok(Some(holders)) => error.and(holders),
            _ => error,
        };
        if is_usable || error.culprits().is_some() {
            ticket.give_back(connection);
        } else {
            self.supply.on_failure();
        }
        Err(error)
    }
}

fn spawn_runtime() -> io::Result<(Handle, oneshot::Sender<()>)> {
    let (keep_running, dropped) = oneshot::channel();
    let (send_handle, handle) = std::sync::mpsc::channel();
    // The thread builds the runtime, because dropping one in the caller's async code would panic.
    thread::Builder::new().name("flock-db".into()).spawn(move || {
        match runtime::Builder::new_current_thread().enable_all().build() {
            Ok(runtime) => {
                let _ = send_handle.send(Ok(runtime.handle().clone()));
                let _ = runtime.block_on(dropped);
                // Doesn't wait for the look-up of a host's name.
                runtime.shutdown_background();
            }
            Err(why) => drop(send_handle.send(Err(why))),
        }
    })?;
    Ok((handle.recv().map_err(io::Error::other)??, keep_running))
}
