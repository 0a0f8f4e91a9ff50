//! The value that a patch changes.
//!
//! Nothing here knows its type. What a `null` or a key means to that type shows only if a result is decoded. So this
//! tries patches, and parts of them, on the encoded value.

use std::sync::Arc;

use serde_json::Value as Json;

use crate::base::codec::{self, Merge, Value, ValueSlot, as_json, filled};
use crate::cluster::delivery::DataPlane;

pub(super) struct Target<'a> {
    plane: &'a Arc<DataPlane>,
    /// Names the whole value.
    pub(super) place: String,
    pub(super) encoded: Vec<u8>,
    pub(super) now: Json,
    /// Has the result of the last trial that has succeeded.
    slot: &'a mut dyn ValueSlot,
}

impl<'a> Target<'a> {
    pub(super) fn new(
        plane: &'a Arc<DataPlane>,
        place: String,
        value: &dyn Value,
        slot: &'a mut dyn ValueSlot,
    ) -> Result<Self, String> {
        let encoded = encode(value)?;
        Ok(Self { plane, place, now: as_json::whole(&encoded)?, encoded, slot })
    }

    /// Returns the type's error if it refuses the result.
    pub(super) fn try_merge(&mut self, merge: &Merge<'_>, patch: &Json) -> Result<(), String> {
        self.decode(&merge.apply(&self.encoded, patch))
    }

    pub(super) fn decode(&mut self, payload: &[u8]) -> Result<(), String> {
        self.plane.decode_own_into(payload, self.slot).map_err(|error| error.text().to_owned())
    }

    /// The result of the last trial, as its type writes it. That trial must have succeeded.
    pub(super) fn result(&self) -> Result<Json, String> {
        as_json::whole(&encode(filled(self.slot.value()))?)
    }

    pub(super) fn place_of(&self, path: &[String]) -> String {
        path.iter().fold(self.place.clone(), |place, name| format!("{place}.{name}"))
    }
}

/// The field at the end of this path.
pub(super) fn at<'j>(json: &'j Json, path: &[String]) -> Option<&'j Json> {
    path.iter().try_fold(json, |json, name| json.get(name))
}

fn encode(value: &dyn Value) -> Result<Vec<u8>, String> {
    codec::encode(value).map_err(|error| error.text().to_owned())
}
