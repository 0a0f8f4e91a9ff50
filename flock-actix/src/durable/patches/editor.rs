//! [`Editor`] makes the patched value, unless the old one isn't as the patch expects it.

use std::sync::Arc;

use serde_json::Value as Json;

use crate::base::codec::{self, Slot, Value, ValueSlot};
use crate::base::documents::patches::Report;
use crate::cluster::delivery::DataPlane;
use crate::durable::inbox::arguments::exact_json;
use crate::durable::patches::target::Target;
use crate::durable::patches::wire::Patch;

/// The state and the maps hand their value to this, so that the work is compiled once for all types.
pub(crate) struct Editor<'a> {
    plane: &'a Arc<DataPlane>,
    patch: &'a Patch,
    changes: Json,
    expected: Option<Json>,
    is_preview: bool,
    pub(super) report: Report,
}

impl<'a> Editor<'a> {
    pub(super) fn new(
        plane: &'a Arc<DataPlane>,
        patch: &'a Patch,
        is_preview: bool,
    ) -> Result<Self, String> {
        let (changes, expected) = patch.parse()?;
        Ok(Self { plane, patch, changes, expected, is_preview, report: Report::default() })
    }

    /// Decodes the key of the entry. A key that is a text needs no quotes.
    pub(crate) fn read_key(&self, key: &mut dyn Slot) -> Result<(), String> {
        let text = self.patch.entry.as_deref().unwrap_or_default();
        let mut read = |json: Json| self.plane.decode_own_into(&codec::encode(&json)?, key);
        if exact_json(text).is_ok_and(|json| read(json).is_ok()) {
            return Ok(());
        }
        read(text.into()).map_err(|error| format!("{text} is no key of the map: {}", error.text()))
    }

    pub(crate) fn no_such_entry(&self) -> String {
        format!("there is no entry {}, and a patch adds none", self.place())
    }

    /// Returns whether `value` must be replaced. If so, `next` has the new value.
    pub(crate) fn edit(
        &mut self,
        value: &dyn Value,
        next: &mut dyn ValueSlot,
    ) -> Result<bool, String> {
        let mut target = Target::new(self.plane, self.place(), value, next)?;
        if let Some(expected) = self.expected.clone() {
            // The type reads them, so `5` equals `5.0`, and a time may have any spelling.
            let merged = target.merge(expected);
            let report = merged.map_err(|why| format!("the expected values don't fit: {why}"))?;
            if !report.differences.is_empty() {
                self.report.unexpected = report.differences;
                return Ok(false);
            }
        }
        let merged = target.merge(self.changes.clone());
        self.report = merged.map_err(|why| format!("the patch doesn't fit: {why}"))?;
        if self.patch.expect.as_ref().is_some_and(|digest| *digest != self.report.digest) {
            return Err("the fields have changed since they were shown".into());
        }
        Ok(!self.is_preview && !self.report.differences.is_empty())
    }

    fn place(&self) -> String {
        match self.patch {
            Patch { entry: Some(key), map, .. } => {
                format!("{}[{key}]", map.as_deref().unwrap_or("map"))
            }
            Patch { entry: None, .. } => "state".into(),
        }
    }
}
