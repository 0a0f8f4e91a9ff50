//! Why a nest refuses a restore, or another repair.

use flock_proto::Shown;

use crate::base::documents::repairs::Since;
use crate::base::error::RequestError;
use crate::base::error::store::StoreError;

/// Why a bird wasn't restored.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Refusal {
    #[error("the request is invalid: {}", Shown(.0))]
    Invalid(String),
    #[error("the bird has no such copy; copies expire, and a deletion removes them")]
    NoSuchCopy,
    #[error("{0} of its entries were added with this version, or their copies have expired")]
    EntriesWithoutCopy(usize),
    #[error("{}, which no restore changes", Shown(.0))]
    Stranded(String),
    #[error("the bird has changed since")]
    Changed,
    #[error("{}", match .0 {
        Since::Transaction => "a transaction has changed the bird since, and only this bird's part of it goes back",
        Since::Unknown => "it is unknown whether jobs or messages have begun or ended since",
        _ => "jobs or messages have begun or ended since",
    })]
    Effects(Since),
    #[error("the restore couldn't be undone, and so must be forced: {0}")]
    NoUndo(String),
    #[error("{}", Shown(.0))]
    Impossible(String),
    #[error(transparent)]
    Request(#[from] RequestError),
}

impl From<StoreError> for Refusal {
    fn from(error: StoreError) -> Self {
        RequestError::Store(error).into()
    }
}
