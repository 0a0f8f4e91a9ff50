//! Decodes a species' values by its rules for fields that a type drops or seems to have renamed.
//!
//! Each value that one build stores and another reads must be decoded here. `Bird::REFUSES_RENAMES`
//! says what a refusal does to each. Events of feeds and snapshots of birds in memory aren't examined.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::base::codec::{
    self, HintCollector, Loss, LossHints, Rename, Slot, SuspectPayload, Unknown, Value, ValueSlot,
    filled,
};
use crate::base::error::CallError;
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::decode::BindingPurpose;

/// What a species has declared: see the constants of `Bird`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FieldRules {
    pub(crate) species: &'static str,
    pub(crate) refuses_renames: bool,
    pub(crate) dropped: &'static [&'static str],
    pub(crate) shows_state: bool,
}

/// Decodes the stored values of one species.
#[derive(Clone)]
pub(crate) struct Decoder {
    pub(crate) rules: FieldRules,
    /// The nest to which bird references are bound.
    plane: Option<Arc<DataPlane>>,
}

/// Why a stored value can't be used.
#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum RejectedValue {
    #[error("{0}")]
    Unreadable(String),
    /// A field seems to have been renamed. The text says how to fix that.
    #[error("{0}")]
    Renamed(String),
}

impl FieldRules {
    pub(crate) fn allowing(self, species: &[String]) -> Self {
        let is_allowed = species.iter().any(|name| name == self.species);
        Self { refuses_renames: self.refuses_renames && !is_allowed, ..self }
    }

    /// Returns `loss` unchanged, or an error if it suggests a renamed field and the species refuses renames.
    pub(super) fn check_rename(&self, loss: Loss) -> Result<Loss, RejectedValue> {
        let Some(Rename { from, to }) = loss.rename.as_ref().filter(|_| self.refuses_renames)
        else {
            return Ok(loss);
        };
        let list = |names: &BTreeSet<String>| {
            names.iter().take(4).map(|name| format!("`{name}`")).collect::<Vec<_>>().join(", ")
        };
        let first = from.first().map_or("", String::as_str);
        Err(RejectedValue::Renamed(format!(
            "it has {}, which this build would drop, and lacks {}, which would get a default. If a \
             field was renamed, give it `#[serde(rename = {first:?})]`. If not, add {first:?} to the \
             species' `DROPPED_FIELDS`. FLOCK_ALLOW_RENAMES={} lifts this refusal",
            list(from),
            list(to),
            self.species
        )))
    }
}

impl Decoder {
    /// A stored value for operators: as JSON, or else its bytes.
    pub(crate) fn show(&self, value: &[u8], max_bytes: usize) -> String {
        if !self.rules.shows_state {
            return "(hidden)".into();
        }
        let json = codec::decode::<serde_json::Value>(value).map(|json| json.to_string());
        let text = json.unwrap_or_else(|_| format!("0x{}", data_encoding::HEXLOWER.encode(value)));
        match text.floor_char_boundary(max_bytes) {
            end if end < text.len() => format!("{}…", &text[..end]),
            _ => text,
        }
    }

    pub(crate) const fn unbound(rules: FieldRules) -> Self {
        Self { rules, plane: None }
    }

    /// Decodes a value. The `Loss` says which of the encoded fields the value's type has dropped.
    pub(crate) fn read<T: Serialize + DeserializeOwned>(
        &self,
        bytes: &[u8],
    ) -> Result<(T, Loss), RejectedValue> {
        let mut slot = None;
        let loss = self.read_into(bytes, &mut slot)?;
        Ok((filled(slot), loss))
    }

    /// Like [`Self::read`], but not generic: the value is put into `slot`.
    pub(crate) fn read_into(
        &self,
        bytes: &[u8],
        slot: &mut dyn ValueSlot,
    ) -> Result<Loss, RejectedValue> {
        let suspect = self.decode(bytes, slot)?;
        self.rules.check_rename(
            suspect.map(|suspect| suspect.loss(filled(slot.value()))).unwrap_or_default(),
        )
    }

    /// Finds the unknown fields of a value that [`Self::read`] has decoded from `bytes`, and takes them out
    /// of its `loss`.
    #[inline]
    pub(crate) fn unknown_fields(
        &self,
        bytes: &[u8],
        value: &dyn Value,
        loss: &mut Loss,
    ) -> Option<Unknown> {
        loss.may_have_unknown.then(|| Unknown::find(bytes, value, self.rules.dropped, loss))?
    }

    /// Decodes a view's row. It may have the column of a withdrawn build and lack a new one, so only a
    /// rename within a column is refused.
    pub(crate) fn read_row<T: Serialize + DeserializeOwned>(
        &self,
        bytes: &[u8],
    ) -> Result<T, RejectedValue> {
        let mut slot = None::<T>;
        if let Some(suspect) = self.decode(bytes, &mut slot)? {
            self.rules.check_rename(
                SuspectPayload { is_row: true, ..suspect }.loss(filled(slot.value())),
            )?;
        }
        Ok(filled(slot))
    }

    /// Like [`Self::read`], for a part of a reminder, a job or an outbox message. Nothing upgrades these,
    /// so a type with a version is refused.
    pub(crate) fn read_work<T: Serialize + DeserializeOwned>(
        &self,
        bytes: &[u8],
    ) -> Result<(T, Loss), RejectedValue> {
        let (value, loss) = self.read(bytes)?;
        codec::refuse_versions(&value).map_err(RejectedValue::Unreadable)?;
        Ok((value, loss))
    }

    /// Like [`Self::read`], for a type without `Serialize`. It can't notice the fields that `flatten`, `tag` and
    /// `untagged` drop.
    pub(crate) fn read_unencodable<T: DeserializeOwned>(
        &self,
        bytes: &[u8],
    ) -> Result<(T, Loss), RejectedValue> {
        let mut slot = None;
        let suspect = self.decode(bytes, &mut slot)?;
        let loss = suspect.map(|suspect| suspect.visible_loss(&mut None::<T>)).unwrap_or_default();
        Ok((filled(slot), self.rules.check_rename(loss)?))
    }

    fn decode<'a>(
        &self,
        bytes: &'a [u8],
        slot: &mut dyn Slot,
    ) -> Result<Option<SuspectPayload<'a>>, RejectedValue> {
        let collector = HintCollector::begin();
        let decoded = match &self.plane {
            Some(plane) => plane.decode_into(bytes, slot),
            None => codec::decode_into(bytes, slot),
        };
        let hints = collector.end();
        decoded.map_err(|error| RejectedValue::Unreadable(error.text().to_owned()))?;
        Ok(hints.map(|hints| SuspectPayload {
            bytes,
            hints,
            declared: self.rules.dropped,
            is_row: false,
        }))
    }
}

impl fmt::Debug for Decoder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Decoder").field("rules", &self.rules).finish_non_exhaustive()
    }
}

impl DataPlane {
    pub(crate) fn decoder(self: &Arc<Self>, rules: FieldRules) -> Decoder {
        Decoder { rules: rules.allowing(&self.settings.allow_renames), plane: Some(self.clone()) }
    }

    /// Decodes a value that is never written back, so that only a rename matters. `refusal` begins the
    /// error for that.
    #[inline]
    pub(crate) fn decode_by<T: Serialize + DeserializeOwned>(
        self: &Arc<Self>,
        rules: &FieldRules,
        refusal: &str,
        bytes: &[u8],
    ) -> Result<T, CallError> {
        let mut slot = None;
        let decoded = if rules.refuses_renames {
            self.decode_unless_renamed(rules, refusal, bytes, &mut slot)
        } else {
            self.decode_into(bytes, &mut slot)
        };
        match decoded {
            Ok(()) => Ok(filled(slot)),
            Err(error) => Err(error),
        }
    }

    fn decode_unless_renamed(
        self: &Arc<Self>,
        rules: &FieldRules,
        refusal: &str,
        bytes: &[u8],
        slot: &mut dyn ValueSlot,
    ) -> Result<(), CallError> {
        let collector = HintCollector::begin();
        let decoded = self.decode_into(bytes, slot);
        if let Some(hints) = collector.end()
            && let Some(value) = slot.value()
        {
            self.refuse_rename(rules, bytes, hints, value)
                .map_err(|why| CallError::NotDecodable(format!("{refusal}: {why}")))?;
        }
        decoded
    }

    #[cold]
    #[inline(never)]
    fn refuse_rename(
        self: &Arc<Self>,
        rules: &FieldRules,
        bytes: &[u8],
        hints: LossHints,
        value: &dyn Value,
    ) -> Result<(), RejectedValue> {
        let rules = rules.allowing(&self.settings.allow_renames);
        if rules.refuses_renames {
            let suspect = SuspectPayload { bytes, hints, declared: rules.dropped, is_row: false };
            rules.check_rename(self.bound(BindingPurpose::Encoding, || suspect.loss(value)))?;
        }
        Ok(())
    }
}
