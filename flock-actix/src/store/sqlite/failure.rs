//! Says what an error of SQLite means.

use rusqlite::ErrorCode;

use crate::store::sql::damaged;
use crate::store::{StoreError, StoreErrorKind};

/// An error whose meaning may depend on how far the transaction had come.
#[derive(Debug, thiserror::Error)]
pub(super) enum Failure {
    #[error(transparent)]
    Sqlite(#[from] rusqlite::Error),
    #[error(transparent)]
    Store(#[from] StoreError),
}

impl Failure {
    /// Converts a failure before `COMMIT`, after which nothing was written.
    pub(super) fn before_commit(self) -> StoreError {
        let error = match self {
            Self::Sqlite(error) => error,
            Self::Store(error) => return error,
        };
        match error.sqlite_error_code() {
            Some(ErrorCode::DiskFull) => {
                StoreError::unavailable("the disk is full. Free some space")
            }
            Some(ErrorCode::DatabaseBusy | ErrorCode::DatabaseLocked) => StoreError::unavailable(
                "another program holds its lock. End that program's transaction",
            ),
            Some(ErrorCode::NotADatabase) => StoreError::misconfigured(
                "it isn't an SQLite database. Correct the path, or restore the file from a backup",
            ),
            Some(ErrorCode::ReadOnly | ErrorCode::PermissionDenied | ErrorCode::CannotOpen) => {
                StoreError::misconfigured(format!(
                    "{error}. The file and its folder must not be read-only for this user"
                ))
            }
            Some(ErrorCode::TooBig) => {
                StoreError::misconfigured("a row exceeds SQLite's 1 GB").due_to([])
            }
            // `Unknown` is SQLite's general error, here for a missing table or index. An error
            // without a code is a missing column, or a value of the wrong type.
            Some(ErrorCode::DatabaseCorrupt | ErrorCode::Unknown) | None => damaged(error),
            Some(_) => {
                StoreError::unavailable(format!("{error}. Check the disk and its free space"))
            }
        }
    }

    /// `COMMIT` has failed. If the disk was full, the log lacks the end of the transaction. After
    /// other errors, such as a failed sync, the log may be complete, and count after a restart.
    pub(super) fn in_commit(self) -> StoreError {
        match &self {
            Self::Sqlite(error) if error.sqlite_error_code() != Some(ErrorCode::DiskFull) => {
                let text = format!("a commit failed: {error}. Check the disk");
                StoreError::new(StoreErrorKind::OutcomeUnknown, text)
            }
            _ => self.before_commit(),
        }
    }
}
