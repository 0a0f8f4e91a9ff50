//! Finds the fields of a payload that a type drops, and tells a drop from what looks like a rename.
//!
//! The ordinary decoding only sets [`LossHints`], which is cheap. If it has set any, the payload is decoded again to
//! find the fields, also with single keys added or changed.
//!
//! - `trial`: one of these trial decodings.
//! - `ignored`: the fields that a struct skips.
//! - `buffered`: the fields that vanish in `flatten`, `tag` and `untagged`.
//! - `variants`: the variants that `#[serde(other)]` takes.

mod buffered;
mod ignored;
#[cfg(test)]
mod tests;
mod trial;
mod variants;

use std::collections::BTreeSet;

use crate::base::codec::format::Format;
pub(crate) use crate::base::codec::loss::trial::decode_embedded;
use crate::base::codec::loss::trial::{Payload, Run, Trials};
use crate::base::codec::read::notes::LossHints;
use crate::base::codec::read::raw::RawValue;

use crate::base::codec::write::value::{Value, with_slot_like};
use crate::base::codec::write::{Encoded, write_any_size};

/// The most names in each list of a [`Loss`].
const MAX_NAMES: usize = 16;

const MAX_NAME_BYTES: usize = 64;

/// Stands for a key that doesn't look like the name of a field, and so may be data.
const NO_NAME: &str = "(not a name)";

/// What a type drops of a payload. Nil and empty collections don't count.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Loss {
    /// The dropped fields that the program hasn't declared, and the variants that have become another.
    pub(crate) fields: BTreeSet<String>,
    /// Whether a field is dropped that the program has declared.
    pub(crate) has_declared: bool,
    pub(crate) rename: Option<Rename>,
    /// Whether the payload may have fields that the type doesn't know, if only nil or empty ones.
    pub(crate) may_have_unknown: bool,
}

impl Loss {
    /// Whether any field is dropped, declared or not.
    pub(crate) fn drops_a_field(&self) -> bool {
        self.has_declared || !self.fields.is_empty()
    }
}

/// A likely rename: one struct drops the undeclared fields `from`, and gives the fields `to` their defaults.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Rename {
    pub(crate) from: BTreeSet<String>,
    pub(crate) to: BTreeSet<String>,
}

/// A payload whose decoding may have dropped fields.
pub(crate) struct SuspectPayload<'a> {
    pub(crate) bytes: &'a [u8],
    pub(crate) hints: LossHints,
    /// The fields that the program drops on purpose.
    pub(crate) declared: &'a [&'a str],
    /// Whether this is a view's row, whose own fields may differ without a rename.
    pub(crate) is_row: bool,
}

/// The state of the search for one payload's dropped fields.
struct Search<'a> {
    trials: Trials<'a>,
    declared: &'a [&'a str],
    is_row: bool,
    loss: Loss,
}

impl SuspectPayload<'_> {
    /// Returns what `value`, which was decoded from the payload, lacks of it.
    #[cold]
    pub(crate) fn loss(&self, value: &dyn Value) -> Loss {
        let format = Format::of(self.bytes);
        let encode = |value: &dyn Value| {
            let mut encoded = Encoded::empty();
            write_any_size(&mut encoded.0, format, value).ok().map(|_| encoded)
        };
        if !self.hints.has_ignored() && encode(value).is_some_and(|encoded| encoded.0 == self.bytes)
        {
            return Loss::default();
        }
        self.search(&|bytes, mut replacement| {
            with_slot_like(value, |slot| {
                let mut trial = trial::run(bytes, replacement.take(), slot)?;
                trial.encoded = slot.value().and_then(encode).map(|encoded| encoded.0.clone());
                Ok(trial)
            })
        })
    }

    fn search(&self, run: Run<'_>) -> Loss {
        let Ok(first) = run(self.bytes, None) else { return Loss::default() };
        let trials = Trials::new(self.bytes, run);
        let loss = Loss { may_have_unknown: true, ..Loss::default() };
        let mut search = Search { trials, declared: self.declared, is_row: self.is_row, loss };
        let rewritten = search.trials.rewritten(&first);
        for payload in &first.payloads {
            ignored::search(&mut search, payload, rewritten.get(payload.index));
        }
        if self.hints.has_buffered() {
            buffered::search(&mut search, &first);
        }
        for payload in &first.payloads {
            search.trials = Trials::new(self.bytes, run);
            variants::search(&mut search, payload, rewritten.get(payload.index));
        }
        search.loss
    }
}

impl Search<'_> {
    /// Whether this map is a row with only its own fields. With `flatten`, serde names no fields.
    fn has_columns(&self, payload: &Payload, map: RawValue<'_>) -> bool {
        let is_root = payload.index == 0
            && map.offset_from_end() == RawValue::root(&payload.bytes).offset_from_end();
        self.is_row && is_root && payload.notes.fields(map.offset_from_end()).is_some()
    }

    /// Notes that the field with this key is dropped. Unless it is declared, adds it to `siblings`.
    fn note_drop(&mut self, key: RawValue<'_>, siblings: &mut BTreeSet<String>) {
        if key.text().is_some_and(|name| self.declared.contains(&name)) {
            self.loss.has_declared = true;
        } else {
            add_name(&mut self.loss.fields, key.text());
            add_name(siblings, key.text());
        }
    }

    fn note_rename(&mut self, from: BTreeSet<String>, to: BTreeSet<String>) {
        if !from.is_empty() && !to.is_empty() {
            self.loss.rename.get_or_insert(Rename { from, to });
        }
    }
}

fn add_name(names: &mut BTreeSet<String>, key: Option<&str>) {
    let name = shown_name(key);
    if names.len() < MAX_NAMES && !names.contains(name) {
        names.insert(name.into());
    }
}

/// What reports call the field with this key.
pub(super) fn shown_name(key: Option<&str>) -> &str {
    let is_name = |key: &&str| {
        key.len() <= MAX_NAME_BYTES
            && key.starts_with(|c: char| c.is_alphabetic() || c == '_')
            && key.chars().all(|c| c.is_alphanumeric() || c == '_' || c == '-')
    };
    key.filter(is_name).unwrap_or(NO_NAME)
}
