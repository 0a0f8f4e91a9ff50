//! Reads a state, an entry or a message as its bird would, but without the bird.

use anyhow::{Error, ensure};
use flock_proto::BirdName;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::bird::{OldState, versioned};
use crate::codec::{self, Format, Loss};
use crate::delivery::field_rules::{Decoder, Unfit};
use crate::durable::format::key_space::KeySpace;
use crate::durable::format::record::State;
use crate::durable::state::stored_map;

/// The name of a field's map, and what the field keeps in the store.
pub type StoredField = (Option<&'static str>, Option<StoredPart>);

/// A state or a map with its types erased.
#[derive(Clone, Copy, Debug)]
pub struct StoredPart(pub(crate) Read);

#[derive(Clone, Copy, Debug)]
pub(crate) enum Read {
    /// Takes the size limit, and returns the upgraded state, if it is of an older version.
    State(fn(OldState, usize) -> anyhow::Result<Option<State>>),
    Map(ReadEntry),
}

/// Takes a key and a value, and also returns the version of this build.
pub(crate) type ReadEntry =
    fn(&Decoder, &BirdName, &KeySpace, &[u8], &[u8]) -> Result<(u32, Loss), Unfit>;

pub(crate) type ReadMessage = fn(&Decoder, &[u8]) -> Result<Loss, String>;

impl StoredPart {
    pub(crate) const fn state<T: Serialize + DeserializeOwned + 'static>() -> Self {
        Self(Read::State(|old, limit| {
            let migrated = |old: OldState| old.decode_encodable::<T>();
            read_state(old, versioned::version_of::<T>()?, migrated, limit)
        }))
    }

    pub(crate) const fn map<K, V>() -> Self
    where
        K: Serialize + DeserializeOwned + 'static,
        V: Serialize + DeserializeOwned + 'static,
    {
        Self(Read::Map(|decoder, bird, map, key, value| {
            let (_, loss) = stored_map::read_entry::<K, V>(decoder, bird, map, key, value)?;
            Ok((codec::own_version::<V>().unwrap_or(1), loss))
        }))
    }
}

/// Also fails if the upgraded state couldn't be committed.
pub(crate) fn read_state<T: Serialize + DeserializeOwned + 'static>(
    old: OldState,
    version: u32,
    upgrade: impl FnOnce(OldState) -> anyhow::Result<T>,
    limit: usize,
) -> anyhow::Result<Option<State>> {
    versioned::check_version::<T>(version)?;
    let stored = old.version();
    ensure!(
        stored <= version,
        "it has version {stored}, but this build knows only version {version}; deploy the newer \
         build, or undo the upgrade"
    );
    if stored == version {
        codec::refuse_inner_versions(&old.decode_encodable::<T>()?).map_err(Error::msg)?;
        return Ok(None);
    }
    let state = versioned::upgrade(old, upgrade)?;
    let encoded = codec::encode_versioned("the upgraded state", Format::Extended, &state);
    let encoded = encoded.map_err(Error::msg)?;
    let value = encoded.slice_ref(codec::split_version(&encoded).1);
    let size = value.len();
    ensure!(
        size <= limit,
        "the upgraded state has {size} bytes, more than the limit of {limit}; raise `snapshot_bytes`"
    );
    Ok(Some(State { version, value }))
}

pub(super) fn read_message<M: Serialize + DeserializeOwned>(
    decoder: &Decoder,
    bytes: &[u8],
) -> Result<Loss, String> {
    let (message, loss) = decoder.read::<M>(bytes).map_err(|why| why.to_string())?;
    codec::refuse_versions(&message).map(|()| loss)
}

/// Encodes a message again, with the fields that it has in this build.
pub(super) fn rewrite_message<M: Serialize + DeserializeOwned>(payload: &[u8]) -> Option<Vec<u8>> {
    let message = codec::decode::<M>(payload).ok()?;
    Some(codec::encode_for("", Format::Extended, &message).ok()?.0.clone())
}
