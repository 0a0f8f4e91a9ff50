//! Keeps a busy nest from taking the connections that another needs to start.
//!
//! A nest has more than [`KEPT`] connections only while the server would accept that many again.

use crate::store::postgres::failure::Failure;
use crate::store::postgres::session::Session;
use crate::store::postgres::supply::line::KEPT;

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
pub(in crate::store::postgres) struct Vacancies(Option<i32>);

/// How many connections a nest may have, by its last look at the server.
#[derive(Debug, Default)]
pub(super) struct Room {
    most: Option<usize>,
    /// Whether the nest has wanted more since then.
    is_tight: bool,
}

impl Vacancies {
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

impl Room {
    pub(super) fn new(open: usize, Vacancies(free): Vacancies) -> Self {
        let most = free.map(|free| open.saturating_add_signed(free as isize).saturating_sub(KEPT));
        Self { most, is_tight: false }
    }

    /// A nest may always have the `fewest` that it needs.
    pub(super) fn most(&self, fewest: usize) -> usize {
        self.most.unwrap_or(usize::MAX).max(fewest)
    }

    pub(super) const fn on_shortage(&mut self) {
        self.is_tight = true;
    }

    /// Whether another look could make the nest close or open a connection.
    pub(super) const fn is_worth_a_look(&self, open: usize) -> bool {
        self.most.is_some() && (self.is_tight || open > KEPT)
    }
}
