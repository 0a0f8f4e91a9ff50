//! Reads a state, an entry or a message as its bird would, but without the bird.

use anyhow::{Error, ensure};
use flock_proto::BirdName;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::bird::way_back::{RoundTrip, WayBack};
use crate::bird::{OldState, versioned};
use crate::codec::{self, Format, Loss};
use crate::delivery::field_rules::{Decoder, Unfit};
use crate::durable::format::key_space::KeySpace;
use crate::durable::format::record::State;
use crate::durable::logs::handle::read_item;
use crate::durable::logs::stored::position_of;
use crate::durable::state::stored_map;
use crate::error::amounts::check_size;

/// The name of a field's map or log, and what the field keeps in the store.
pub type StoredField = (Option<&'static str>, Option<StoredPart>);

/// A state, a map or a log with its types erased.
#[derive(Clone, Copy, Debug)]
pub struct StoredPart(pub(crate) Read);

#[derive(Clone, Copy, Debug)]
pub(crate) enum Read {
    /// Takes the size limit. Also returns the upgraded state, if it is of an older version.
    State(ReadState),
    Map(ReadEntry),
    Log(ReadEntry),
}

type ReadState = fn(OldState, usize) -> anyhow::Result<(Rollback, Option<State>)>;

/// Takes a key and a value.
pub(crate) type ReadEntry =
    fn(&Decoder, &BirdName, &KeySpace, &[u8], &[u8]) -> Result<Reading, Unfit>;

/// What this build makes of a map's value or of a bird's arguments.
pub(crate) struct Reading {
    /// The version of this build.
    pub(crate) version: u32,
    pub(crate) loss: Loss,
    pub(crate) rollback: Rollback,
}

/// What a stored value means for a rollback to the previous build.
#[derive(Clone, Copy)]
pub(crate) enum Rollback {
    Harmless,
    /// The value is stored in this version, although its type has a way back.
    Stranded,
    /// The value will be upgraded, and its type has no way back.
    OneWay,
    /// The way back gives another value, or none.
    Faulty(RoundTrip),
}

impl Reading {
    pub(crate) fn of<T: Serialize + 'static>(value: &T, stored: &[u8], loss: Loss) -> Self {
        let version = codec::own_version::<T>().unwrap_or(1);
        Self { version, loss, rollback: Rollback::of(value, codec::split_version(stored), version) }
    }
}

impl Rollback {
    /// `value` was read from `stored` by a build with this `version`.
    fn of<T: Serialize + 'static>(value: &T, stored: (u32, &[u8]), version: u32) -> Self {
        let Some(way_back) = WayBack::of::<T>() else {
            return if stored.0 < version { Self::OneWay } else { Self::Harmless };
        };
        match way_back.round_trip(value, stored) {
            None if way_back.strands(stored.0) => Self::Stranded,
            None if way_back.encode(value, Format::Extended).is_none() => {
                Self::Faulty(RoundTrip::NoWayBack)
            }
            None | Some(RoundTrip::Same) => Self::Harmless,
            Some(fault) => Self::Faulty(fault),
        }
    }
}

pub(crate) type ReadMessage = fn(&Decoder, &[u8]) -> Result<Loss, String>;

impl StoredPart {
    pub(crate) const fn state<T: Serialize + DeserializeOwned + 'static>() -> Self {
        Self(Read::State(|old, limit| {
            let migrated = |old: OldState| old.decode_encodable::<T>();
            read_state(old, versioned::version_of::<T>()?, migrated, limit)
        }))
    }

    pub(crate) const fn log<T: Serialize + DeserializeOwned + 'static>() -> Self {
        Self(Read::Log(|decoder, bird, log, key, value| {
            let (item, _) = read_item::<T>(decoder, bird, log, position_of(key), value)?;
            // An item is never written again, so it loses no field.
            Ok(Reading::of(&item, value, Loss::default()))
        }))
    }

    pub(crate) const fn map<K, V>() -> Self
    where
        K: Serialize + DeserializeOwned + 'static,
        V: Serialize + DeserializeOwned + 'static,
    {
        Self(Read::Map(|decoder, bird, map, key, value| {
            let (entry, loss) = stored_map::read_entry::<K, V>(decoder, bird, map, key, value)?;
            Ok(Reading::of(&entry.1, value, loss))
        }))
    }
}

/// Also fails if the upgraded state couldn't be committed.
pub(crate) fn read_state<T: Serialize + DeserializeOwned + 'static>(
    old: OldState,
    version: u32,
    upgrade: impl FnOnce(OldState) -> anyhow::Result<T>,
    limit: usize,
) -> anyhow::Result<(Rollback, Option<State>)> {
    versioned::check_version::<T>(version)?;
    let bytes = old.bytes().clone();
    let stored = old.version();
    ensure!(
        stored <= version,
        "it has version {stored}, but this build knows only version {version}; deploy the newer \
         build, or undo the upgrade"
    );
    if stored == version {
        let state = old.decode_encodable::<T>()?;
        codec::refuse_inner_versions(&state).map_err(Error::msg)?;
        return Ok((Rollback::of(&state, (stored, &bytes), version), None));
    }
    let state = versioned::upgrade(old, upgrade)?;
    let encoded = codec::encode_versioned("the upgraded state", Format::Extended, &state);
    let encoded = encoded.map_err(Error::msg)?;
    let value = encoded.slice_ref(codec::split_version(&encoded).1);
    check_size("the upgraded state", value.len(), limit)
        .map_err(|why| Error::msg(format!("{why}; raise `snapshot_bytes`")))?;
    Ok((Rollback::of(&state, (stored, &bytes), version), Some(State { version, value })))
}

pub(super) fn read_message<M: Serialize + DeserializeOwned>(
    decoder: &Decoder,
    bytes: &[u8],
) -> Result<Loss, String> {
    decoder.read_work::<M>(bytes).map(|(_, loss)| loss).map_err(|why| why.to_string())
}

/// Encodes a message again, with the fields that it has in this build.
pub(super) fn rewrite_message<M: Serialize + DeserializeOwned>(payload: &[u8]) -> Option<Vec<u8>> {
    let message = codec::decode::<M>(payload).ok()?;
    Some(codec::encode_for("", Format::Extended, &message).ok()?.0.clone())
}
