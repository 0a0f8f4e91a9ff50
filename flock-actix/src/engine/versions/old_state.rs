//! [`OldState`], a state as the store has it.

use std::fmt;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::base::codec::Loss;
use crate::base::runtime::lock;
use crate::cluster::delivery::field_rules::{Decoder, RejectedValue};
use crate::cluster::delivery::payloads::DecodeAs;
use crate::engine::versions::state::State;

/// A stored state that has a lower version than the bird's code: see [`Versioned`](crate::state::Versioned).
pub struct OldState {
    version: u32,
    value: Bytes,
    decoder: Decoder,
    loss: StateLoss,
}

/// What the decodings of one [`OldState`] have dropped. An upgrade may read the state as several types,
/// so a field counts only if each of them drops it.
#[derive(Clone, Default)]
pub(crate) struct StateLoss(Arc<Mutex<Option<Loss>>>);

impl OldState {
    pub(crate) fn new(State { version, value }: State, decoder: Decoder) -> Self {
        Self { version, value, decoder, loss: StateLoss::default() }
    }

    /// Returns the version with which the state was stored.
    pub const fn version(&self) -> u32 {
        self.version
    }

    /// Decodes the state as the type that it had in its version. A stored field that `T` lacks counts as
    /// [dropped](crate::Bird::DROPPED_FIELDS).
    ///
    /// # Errors
    /// The state isn't a `T`, or `T` seems to have [renamed](crate::Bird::REFUSES_RENAMES) a field.
    pub fn decode<T: DeserializeOwned>(&self) -> anyhow::Result<T> {
        let kind = DecodeAs::Stored(&self.decoder.rules);
        self.finish_decoding(self.decoder.read_unencodable(kind, &self.value))
    }

    /// Like [`Self::decode`], but also sees what `flatten`, `tag` and `untagged` drop.
    pub(crate) fn decode_encodable<T: Serialize + DeserializeOwned>(&self) -> anyhow::Result<T> {
        self.finish_decoding(self.decoder.read(&self.value))
    }

    pub(crate) const fn bytes(&self) -> &Bytes {
        &self.value
    }

    pub(crate) const fn decoder(&self) -> &Decoder {
        &self.decoder
    }

    pub(crate) fn loss(&self) -> StateLoss {
        self.loss.clone()
    }

    /// The error can be downcast to [`RejectedValue`].
    fn finish_decoding<T>(&self, read: Result<(T, Loss), RejectedValue>) -> anyhow::Result<T> {
        let state = format_args!("its stored state of version {}", self.version);
        let (value, loss) = read.map_err(|rejected| match rejected {
            RejectedValue::Renamed(why) => {
                RejectedValue::Renamed(format!("{state} is refused, and stays untouched: {why}"))
            }
            RejectedValue::Unreadable(why) => RejectedValue::Unreadable(format!(
                "{state} can't be read, and stays untouched: {why}; give a new field \
                 `#[serde(default)]` and a renamed one `#[serde(rename = \"its old name\")]`, or \
                 upgrade the state with `Versioned`. After a rollback, deploy the newer build again"
            )),
        })?;
        self.loss.narrow(loss);
        Ok(value)
    }
}

impl StateLoss {
    pub(crate) fn take(self) -> Loss {
        lock(&self.0).take().unwrap_or_default()
    }

    fn narrow(&self, next: Loss) {
        match &mut *lock(&self.0) {
            Some(loss) => loss.fields.retain(|field| next.fields.contains(field)),
            first => *first = Some(next),
        }
    }
}

impl fmt::Debug for OldState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("OldState").field("version", &self.version).finish_non_exhaustive()
    }
}
