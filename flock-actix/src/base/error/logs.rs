//! Why a page of a log can't be read.

use flock_proto::Shown;

use crate::base::error::store::StoreError;

/// Why a [`LogReader`](crate::logs::LogReader) has failed. A read changes nothing, so it is safe to retry.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum LogError {
    /// The species has no log of this name, or the bird has another species.
    #[error("there is no such log: {}", Shown(.0))]
    UnknownLog(String),
    /// An item doesn't have the reader's type, or this build can't read the bird's row.
    #[error("{}", Shown(.0))]
    Unreadable(String),
    /// This nest has no store.
    #[error("this nest has no store; set one with `Builder::store`")]
    NoStore,
    /// An operation of the store has failed. The source says why.
    #[error("the store fails")]
    Store(#[source] StoreError),
    /// This nest is shut down, or the `BirdRef` belongs to no flock.
    #[error("this nest is shut down")]
    Closed,
}
