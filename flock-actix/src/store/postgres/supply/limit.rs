//! Keeps a busy nest from taking the connections that another needs to start.
//!
//! A nest has more than [`MIN_CONNECTIONS`] connections only while the server would accept that many again.

use crate::store::postgres::failure::Failure;
use crate::store::postgres::session::Session;
use crate::store::postgres::supply::wait_queue::MIN_CONNECTIONS;

/// The type of another user's session is hidden. The limits of a role and a database don't bind a superuser.
const FREE: &str = "
    SELECT least(
        current_setting('max_connections')::integer - current_setting('superuser_reserved_connections')::integer
            - coalesce(current_setting('reserved_connections', true)::integer, 0) - count(*),
        (SELECT nullif(rolconnlimit, -1) FROM pg_roles WHERE rolname = session_user AND NOT rolsuper)
            - count(*) FILTER (WHERE usename = session_user),
        (SELECT nullif(datconnlimit, -1) FROM pg_database, pg_roles
         WHERE datname = current_database() AND rolname = session_user AND NOT rolsuper)
            - count(*) FILTER (WHERE datname = current_database()))::integer
    FROM pg_stat_activity
    WHERE datid IS NOT NULL AND usesysid IS NOT NULL AND (backend_type = 'client backend') IS NOT FALSE";

/// How many further connections the server would accept from this user. `None` if it doesn't tell.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::store::postgres) struct FreeConnections(Option<i32>);

/// How many connections a nest may have, according to its last query of the server.
#[derive(Debug, Default)]
pub(super) struct ConnectionLimit {
    max_connections: Option<usize>,
    /// Whether the nest has wanted more since then.
    has_wanted_more: bool,
}

impl FreeConnections {
    pub(in crate::store::postgres) async fn find(db: &Session) -> Result<Self, Failure> {
        // A pooler's sessions say nothing about the clients that it accepts.
        if !db.is_direct() {
            return Ok(Self(None));
        }
        match db.query_typed_one(FREE, &[]).await.map_err(Failure::from) {
            // A server may close its statistics to this user.
            Err(failure) if failure.is_rolled_back() => Ok(Self(None)),
            row => Ok(Self(row?.try_get(0)?)),
        }
    }
}

impl ConnectionLimit {
    pub(super) fn new(open: usize, FreeConnections(free): FreeConnections) -> Self {
        let max_connections = free
            .map(|free| open.saturating_add_signed(free as isize).saturating_sub(MIN_CONNECTIONS));
        Self { max_connections, has_wanted_more: false }
    }

    /// A nest may always have `min_connections`, however few the server can spare.
    pub(super) fn max_connections(&self, min_connections: usize) -> usize {
        self.max_connections.unwrap_or(usize::MAX).max(min_connections)
    }

    pub(super) const fn on_shortage(&mut self) {
        self.has_wanted_more = true;
    }

    /// Whether querying the server again could make the nest close or open a connection.
    pub(super) const fn needs_refresh(&self, open: usize) -> bool {
        self.max_connections.is_some() && (self.has_wanted_more || open > MIN_CONNECTIONS)
    }
}
