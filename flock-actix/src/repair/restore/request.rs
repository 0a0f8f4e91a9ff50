//! What the API takes for a restore, and why it refuses one.

use bytes::Bytes;
use data_encoding::BASE64;
use flock_proto::{BirdName, Shown};
use serde::{Deserialize, Deserializer, de};

use crate::documents::repairs::Since;
use crate::error::RequestError;
use crate::store::StoreError;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Request {
    pub(crate) name: BirdName,
    /// The id of a kept copy.
    pub(crate) copy: Option<String>,
    pub(super) export: Option<Exported>,
    /// Without this, nothing is written.
    #[serde(default)]
    pub(crate) apply: bool,
    #[serde(default)]
    pub(crate) force: bool,
    /// The `digest` of an earlier report. The restore is refused if the bird has changed since.
    pub(super) expect: Option<String>,
}

/// A bird as an export has it.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Exported {
    pub(super) species: String,
    pub(super) is_stopped: bool,
    pub(super) record: Base64,
    pub(super) entries: Vec<(Base64, Base64)>,
    /// The keys of the bird's receipts. Each other keyed call counts as discarded.
    #[serde(default)]
    pub(super) receipts: Vec<Base64>,
}

pub(super) struct Base64(pub(super) Bytes);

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

impl<'de> Deserialize<'de> for Base64 {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let bytes = BASE64.decode(String::deserialize(from)?.as_bytes());
        bytes.map(|bytes| Self(bytes.into())).map_err(de::Error::custom)
    }
}
