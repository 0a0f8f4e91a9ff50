//! Finds the fields that serde buffers and then drops: those that are gone when the value is encoded
//! again, and without which it comes out the same.
//!
//! A set is encoded in any order. So the elements of a list aren't compared in pairs, but all at once.

use std::collections::BTreeSet;

use crate::base::codec::loss::trial::{Payload, Replacement, TrialDecoding};
use crate::base::codec::loss::{Search, add_name};
use crate::base::codec::read::raw::RawValue;
use crate::base::collections::{SortedMap, SortedSet};

/// The entries of some maps that have the same key.
#[derive(Default)]
struct Field<'p> {
    keys: Vec<RawValue<'p>>,
    values: Vec<RawValue<'p>>,
}

/// By the encoded key.
type Fields<'p> = SortedMap<&'p [u8], Field<'p>>;

struct Comparison<'c, 'a> {
    search: &'c mut Search<'a>,
    payload: &'c Payload,
    /// The fingerprint of the payload after it was decoded and encoded again.
    fingerprint: u64,
    /// Whether two decodings give the same value, which a default such as the time prevents. `None` until
    /// that matters.
    is_repeatable: Option<bool>,
}

pub(super) fn search(search: &mut Search<'_>, first: &TrialDecoding) {
    for (payload, encoded) in first.payloads.iter().zip(search.trials.encoded(first)) {
        let (old, new) = (RawValue::root(&payload.bytes), RawValue::root(&encoded));
        let fingerprint = new.fingerprint();
        if fingerprint != old.fingerprint() {
            Comparison { search, payload, fingerprint, is_repeatable: None }.visit(&[old], &[new]);
        }
    }
}

impl Comparison<'_, '_> {
    fn visit(&mut self, old: &[RawValue<'_>], new: &[RawValue<'_>]) {
        let has_columns = matches!(old, [map] if self.search.has_columns(self.payload, *map));
        let (old, new) = (fields_of(old), fields_of(new));
        let count =
            |fields: &Fields<'_>, key: &[u8]| fields.get(key).map_or(0, |field| field.values.len());
        let added = new.iter().filter(|(key, field)| field.values.len() > count(&old, key));
        let added: Vec<_> = added.map(|(_, field)| field).collect();
        let added_values: Vec<_> = added.iter().flat_map(|field| &field.values).copied().collect();
        let added_bytes: SortedSet<_> = added_values.iter().map(|value| value.bytes()).collect();
        let (mut dropped, mut aliases) = (BTreeSet::new(), 0);
        for (key, field) in &old {
            let mut kept = new.get(key).map_or(&[][..], |field| &field.values);
            if kept.len() < field.values.len() {
                if self.is_dropped(field, kept, &added_bytes) {
                    self.search.note_drop(field.keys[0], &mut dropped);
                    continue;
                }
                aliases += 1;
                // An alias or a conversion has moved the values to one of the new keys.
                if kept.is_empty() && aliases <= added.len() {
                    kept = &added_values;
                }
            }
            self.visit(&field.values, kept);
        }
        if added.len() > aliases && !has_columns {
            let mut defaulted = BTreeSet::new();
            added.iter().for_each(|field| add_name(&mut defaulted, field.keys[0].text()));
            self.search.note_rename(dropped, defaulted);
        }
    }

    /// Judges a field that has fewer values in the new encoding.
    fn is_dropped(
        &mut self,
        field: &Field<'_>,
        kept: &[RawValue<'_>],
        added: &SortedSet<&[u8]>,
    ) -> bool {
        let notes = &self.payload.notes;
        // A zero may be left out by `skip_serializing_if`, and an alias has the same value.
        let is_filled = |value: &RawValue<'_>| !value.is_zero() && !added.contains(value.bytes());
        let is_at_risk = |value: &RawValue<'_>| match value.offset_from_end() {
            // `ignored` has found it, but knows the fields only of some structs.
            offset_from_end if notes.is_ignored(offset_from_end) => {
                !value.is_empty() && !added.is_empty()
            }
            offset_from_end => notes.is_buffered(offset_from_end) && is_filled(value),
        };
        let at_risk = field.values.iter().filter(|value| is_at_risk(value)).count();
        // If some variants of an enum keep the field, a trial decoding without it would tell nothing.
        if at_risk == 0 || !kept.is_empty() {
            return at_risk > kept.iter().filter(|value| is_filled(value)).count();
        }
        match self.is_same_without(&field.keys) {
            Some(false) => !self.is_repeatable(),
            is_same => is_same.is_some(),
        }
    }

    fn is_repeatable(&mut self) -> bool {
        let known = self.is_repeatable.or_else(|| self.is_same_without(&[]));
        *self.is_repeatable.insert(known != Some(false))
    }

    /// Whether the value comes out the same if these keys are unknown. `None` if the limit of trial decodings is
    /// reached.
    fn is_same_without(&mut self, keys: &[RawValue<'_>]) -> Option<bool> {
        let Payload { index, bytes, .. } = self.payload;
        let trial = self.search.trials.run(|| {
            let mut copy = bytes.clone();
            keys.iter().for_each(|key| key.mask(&mut copy));
            Replacement(*index, copy)
        })?;
        let encoded = trial.map(|trial| self.search.trials.encoded(&trial)).unwrap_or_default();
        Some(
            encoded
                .get(*index)
                .is_some_and(|bytes| RawValue::root(bytes).fingerprint() == self.fingerprint),
        )
    }
}

/// Collects the entries of these maps, and of the maps in these lists.
fn fields_of<'p>(values: &[RawValue<'p>]) -> Fields<'p> {
    fn collect<'p>(value: RawValue<'p>, fields: &mut Fields<'p>) {
        value.elements().for_each(|element| collect(element, fields));
        for (key, value) in value.entries() {
            let field = fields.entry(key.bytes()).or_default();
            field.keys.push(key);
            field.values.push(value);
        }
    }
    let mut fields = Fields::new();
    values.iter().for_each(|value| collect(*value, &mut fields));
    fields
}
