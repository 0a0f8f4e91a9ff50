//! What a stored value means for a deploy and its rollback, as the check before a deploy reports it.

use anyhow::{Error, ensure};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::base::codec::{self, Loss, Supplied, Unknown};
use crate::base::error::amounts::check_size;
use crate::engine::versions::downgrade::{Downgrader, RoundTrip};
use crate::engine::versions::state::State;
use crate::engine::versions::{OldState, versioned};

/// The result of reading a stored value with this build.
pub(crate) struct Reading {
    /// The version of this build.
    pub(crate) version: u32,
    pub(crate) loss: Loss,
    /// The fields that this build doesn't know, and keeps.
    pub(crate) unknown: Option<Unknown>,
    pub(crate) rollback: Rollback,
    pub(crate) supplied: Supplied,
}

/// What a stored value means for a rollback to the previous build.
#[derive(Clone, Copy)]
pub(crate) enum Rollback {
    Harmless,
    /// The value is stored in the current version although its type has a `downgrade`, so the previous build can't read
    /// it.
    Stranded,
    /// The value will be upgraded, and its type has no `downgrade`.
    OneWay,
    /// `downgrade` gives another value than the stored one, or none.
    Faulty(RoundTrip),
}

impl Reading {
    pub(crate) fn of<T: Serialize + 'static>(value: &T, stored: &[u8], loss: Loss) -> Self {
        let version = codec::own_version::<T>().unwrap_or(1);
        Self { loss, ..Self::of_version(value, codec::split_version(stored), version) }
    }

    /// For a reminder, a job or an outbox message, which has no version.
    pub(crate) fn of_work(value: &impl Serialize, stored: &[u8], loss: Loss) -> Self {
        let supplied = Supplied::by_defaults(value, stored);
        Self { version: 1, loss, unknown: None, rollback: Rollback::Harmless, supplied }
    }

    /// `value` was read from `stored` by a build with this `version`.
    fn of_version<T: Serialize + 'static>(value: &T, stored: (u32, &[u8]), version: u32) -> Self {
        let supplied = if stored.0 == version {
            Supplied::by_defaults(value, stored.1)
        } else {
            Supplied::by_upgrade(value)
        };
        let rollback = Rollback::of(value, stored, version);
        Self { version, loss: Loss::default(), unknown: None, rollback, supplied }
    }
}

impl Rollback {
    fn of<T: Serialize + 'static>(value: &T, stored: (u32, &[u8]), version: u32) -> Self {
        let Some(downgrader) = Downgrader::of::<T>() else {
            return if stored.0 < version { Self::OneWay } else { Self::Harmless };
        };
        match downgrader.round_trip(value, stored) {
            None if downgrader.strands(stored.0) => Self::Stranded,
            None if downgrader.encode(value).is_none() => Self::Faulty(RoundTrip::NoDowngrade),
            None | Some(RoundTrip::Same) => Self::Harmless,
            Some(fault) => Self::Faulty(fault),
        }
    }
}

/// Also fails if the upgraded state couldn't be committed. An upgrade's loss is left to [`OldState::loss`].
pub(crate) fn read_state<T: Serialize + DeserializeOwned + 'static>(
    old: OldState,
    version: u32,
    upgrade: impl FnOnce(OldState) -> anyhow::Result<T>,
    limit: usize,
) -> anyhow::Result<(Reading, Option<State>)> {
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
        let mut loss = old.loss().take();
        let unknown = old.decoder().unknown_fields(&bytes, &state, &mut loss);
        let reading = Reading::of_version(&state, (stored, &bytes), version);
        return Ok((Reading { loss, unknown, ..reading }, None));
    }
    let state = versioned::upgrade(old, upgrade)?;
    let encoded = codec::encode_versioned("the upgraded state", &state);
    let encoded = encoded.map_err(Error::msg)?;
    let value = encoded.slice_ref(codec::split_version(&encoded).1);
    check_size("the upgraded state", value.len(), limit)
        .map_err(|why| Error::msg(format!("{why}; raise `snapshot_bytes`")))?;
    Ok((Reading::of_version(&state, (stored, &bytes), version), Some(State { version, value })))
}
