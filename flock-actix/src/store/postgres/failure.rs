//! Says what an error of PostgreSQL means. The codes are in appendix A of its manual.

use std::error::Error as _;
use std::io;

use tokio_postgres::error::{DbError, Severity, SqlState};

use crate::store::sql::damaged;
use crate::store::{StoreError, StoreErrorKind};

/// The code that `flock_check_groups` raises.
const SPLIT_GROUPS: &str = "ZF001";

/// An error whose meaning depends on what was being done.
#[derive(Debug, thiserror::Error)]
pub(super) enum Failure {
    #[error(transparent)]
    Postgres(#[from] tokio_postgres::Error),
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error("the server didn't answer in time")]
    TimedOut,
}

impl Failure {
    /// Whether the server has rolled the statement back because of a concurrent one.
    pub(super) fn is_conflict(&self) -> bool {
        matches!(
            self.code(),
            Some(&SqlState::T_R_SERIALIZATION_FAILURE | &SqlState::T_R_DEADLOCK_DETECTED)
        )
    }

    pub(super) fn is_lock_timeout(&self) -> bool {
        self.code() == Some(&SqlState::LOCK_NOT_AVAILABLE)
    }

    /// The groups that were only partly accepted, if the server has rolled a commit back for that reason.
    pub(super) fn split_groups(&self) -> Option<Vec<u64>> {
        let error = self.server_error().filter(|error| error.code().code() == SPLIT_GROUPS)?;
        error.detail()?.split(',').map(|group| group.parse().ok().map(i64::cast_unsigned)).collect()
    }

    /// Whether the handshake has failed, or `pg_hba.conf` has refused the connection.
    pub(super) fn may_be_due_to_tls(&self) -> bool {
        self.tls_error().is_some()
            || self.code() == Some(&SqlState::INVALID_AUTHORIZATION_SPECIFICATION)
    }

    /// Whether a pooler has refused the settings for the session.
    pub(super) fn is_due_to_options(&self) -> bool {
        self.server_error().is_some_and(|error| error.message().contains("unsupported startup"))
    }

    /// Whether the server has refused the name or the parameters of a prepared statement, which then had no effect.
    pub(super) fn may_be_due_to_shared_session(&self) -> bool {
        const CODES: [&str; 6] = ["26000", "42P05", "08P01", "42804", "22", "54000"];
        // A pooler's own errors name no source file.
        self.server_error().is_some_and(|error| {
            error.parsed_severity() == Some(Severity::Error)
                && error.file().is_some()
                && CODES.iter().any(|prefix| error.code().code().starts_with(prefix))
        })
    }

    /// Converts a failure to connect.
    pub(super) fn in_connect(self) -> StoreError {
        if let Some(error) = self.tls_error() {
            return StoreError::misconfigured(format!(
                "TLS failed: {error}. Check the server's certificate, and the URL's host, \
                 `sslmode` and `sslrootcert`"
            ));
        }
        let is_refusal = match (&self, self.server_error()) {
            // PgBouncer has one code for all its errors.
            (_, Some(error)) => {
                error.code() == &SqlState::PROTOCOL_VIOLATION
                    && ["authentication failed", "no such", "unsupported startup", "SSL required"]
                        .iter()
                        .any(|words| error.message().contains(words))
            }
            // The client's own objections: a missing password, a server without TLS.
            (Self::Postgres(error), None) => !error.is_closed() && self.io_error().is_none(),
            _ => false,
        };
        if is_refusal {
            return StoreError::misconfigured(format!("{}. Correct the URL", self.text()));
        }
        self.without_effect()
    }

    /// Only the server's `ERROR` proves that a statement was rolled back: a session can
    /// end after its commit, and a pooler reports a lost server with an error of class 08.
    pub(super) fn is_rolled_back(&self) -> bool {
        self.server_error().is_some_and(|error| {
            error.parsed_severity() == Some(Severity::Error)
                && !error.code().code().starts_with("08")
                && error.code() != &SqlState::T_R_STATEMENT_COMPLETION_UNKNOWN
        })
    }

    /// Converts the failure of a write that was sent, and so may have been applied.
    pub(super) fn in_write(self) -> StoreError {
        let has_culprits = matches!(&self, Self::Store(error) if error.culprits().is_some());
        if self.is_rolled_back() || has_culprits {
            return self.without_effect();
        }
        StoreError::new(StoreErrorKind::OutcomeUnknown, self.text())
    }

    /// Converts a failure after which nothing was written.
    pub(super) fn without_effect(self) -> StoreError {
        if let Self::Store(error) = self {
            return error;
        }
        let (text, code) = (self.text(), self.code().map_or("", SqlState::code));
        let remedy = match (code, code.get(..2).unwrap_or_default()) {
            ("XX001" | "XX002", _) => return damaged(text),
            ("53100", _) => return StoreError::unavailable(format!("{text}. Free some space")),
            ("53300", _) => {
                return StoreError::unavailable(format!(
                    "{text}. Allow two connections for each nest"
                ));
            }
            ("57014", _) => {
                let text = format!("{text}. If one bird causes this, raise `statement_timeout`");
                return StoreError::unavailable(text).due_to([]);
            }
            // A trigger has refused a row.
            (_, "P0") => return StoreError::unavailable(text).due_to([]),
            ("26000" | "42P05" | "2201X", _) => "Behind this pooler, the URL needs `prepare=never`",
            (_, "28") => "Check the URL's user and password, and the server's pg_hba.conf",
            (_, "3D") => "Create the database, or correct the URL",
            (_, "3F") => "Create the schema and grant USAGE on it, or correct `search_path`",
            ("42501", _) => "Grant that permission to the URL's user",
            (_, "42") => "Check that the URL leads to Flock's tables, and that they are unchanged",
            (_, "0A" | "22" | "23" | "54") => "Check the database's settings and Flock's tables",
            _ => return StoreError::unavailable(text),
        };
        let error = StoreError::misconfigured(format!("{text}. {remedy}"));
        let is_due_to_values = ["22", "23", "54"].iter().any(|class| code.starts_with(class));
        if is_due_to_values { error.due_to([]) } else { error }
    }

    pub(super) fn code(&self) -> Option<&SqlState> {
        self.server_error().map(DbError::code)
    }

    /// Leaves out the server's details, which may quote a row.
    pub(super) fn text(&self) -> String {
        match (self.server_error(), self.source()) {
            (Some(error), _) => error.message().into(),
            (None, Some(cause)) => format!("{self}: {cause}"),
            (None, None) => self.to_string(),
        }
    }

    /// `source` skips the error of tokio-postgres, because the variant is transparent.
    fn server_error(&self) -> Option<&DbError> {
        self.source()?.downcast_ref()
    }

    fn io_error(&self) -> Option<&io::Error> {
        self.source()?.downcast_ref()
    }

    fn tls_error(&self) -> Option<&rustls::Error> {
        self.io_error()?.get_ref()?.downcast_ref()
    }
}
