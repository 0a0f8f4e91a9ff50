//! What the API takes for a restore.

use bytes::Bytes;
use data_encoding::BASE64;
use flock_proto::BirdName;
use serde::{Deserialize, Deserializer, de};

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

impl<'de> Deserialize<'de> for Base64 {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let bytes = BASE64.decode(String::deserialize(from)?.as_bytes());
        bytes.map(|bytes| Self(bytes.into())).map_err(de::Error::custom)
    }
}
