//! Merges JSON into an encoded value, as RFC 7396 merges it into other JSON.
//!
//! All that the patch doesn't name keeps its bytes. A detour through JSON would damage what JSON can't show, such as
//! a map with tuples as keys, or a NaN.

use std::ptr;

use serde_json::{Map, Value};

use crate::base::codec::format::{ESCAPE, EXTENDED};
use crate::base::codec::read::raw::RawValue;
use crate::base::codec::{as_json, encode};

/// A value of MessagePack's type `ext`. A type can skip it, but can't read it.
const UNREADABLE: [u8; 3] = [0xd4, 0, 0];

/// No decoder gets past these bytes.
const INVALID: [u8; 2] = [ESCAPE, 0xff];

const SHORT_MAP: u8 = 0x80;
const LONG_MAP: u8 = 0xdf;
const LONG_LIST: u8 = 0xdd;

/// One way to read a patch. Only the value's type knows which is right, so the caller tries several.
///
/// Its references point into the patch, and are compared by their addresses.
#[derive(Clone, Default)]
pub(crate) struct Merge<'a> {
    /// Each `null` that is written as a value. Any other removes its key, unless it is inside a list.
    kept_nulls: Vec<&'a Value>,
    /// Whether `"7"` is a number if it is the first key of a map. In other maps, the keys that are there decide.
    has_number_keys: bool,
    /// Leaves out the fields beside this part of the patch, and beside the objects around it.
    only: Option<&'a Value>,
    probe: Option<(Probe, &'a Value)>,
}

/// Damages the result at one part of the patch, to learn what the type does there.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Probe {
    /// Makes the part unreadable. If the result can still be decoded, the type ignores that part.
    Unreadable,
    /// Adds an invalid entry or item after the part. If an error stays the same, its cause comes before that.
    InvalidAfter,
}

impl<'a> Merge<'a> {
    pub(crate) fn new(has_number_keys: bool) -> Self {
        Self { has_number_keys, ..Self::default() }
    }

    pub(crate) fn keeps(&self, null: &Value) -> bool {
        self.kept_nulls.iter().any(|kept| ptr::eq(*kept, null))
    }

    /// Reads this `null` as a value, or as the removal of its key.
    pub(crate) fn keeping(&self, null: &'a Value, is_kept: bool) -> Self {
        let others = self.kept_nulls.iter().copied().filter(|kept| !ptr::eq(*kept, null));
        Self { kept_nulls: others.chain(is_kept.then_some(null)).collect(), ..self.clone() }
    }

    pub(crate) fn only(&self, part: &'a Value) -> Self {
        Self { only: Some(part), ..self.clone() }
    }

    pub(crate) fn probing(&self, probe: Probe, part: &'a Value) -> Self {
        Self { probe: Some((probe, part)), ..self.clone() }
    }

    /// `payload` must have the extended format, in which types such as `Uuid` have the same form as in JSON.
    pub(crate) fn apply(&self, payload: &[u8], patch: &Value) -> Vec<u8> {
        let mut merged = vec![ESCAPE, EXTENDED];
        self.write(&mut merged, Some(RawValue::root(payload)), patch, false);
        merged
    }

    fn probes(&self, probe: Probe, part: &Value) -> bool {
        self.probe.is_some_and(|(own, at)| own == probe && ptr::eq(at, part))
    }

    fn write(&self, out: &mut Vec<u8>, old: Option<RawValue<'_>>, patch: &Value, is_in_list: bool) {
        match patch {
            _ if self.probes(Probe::Unreadable, patch) => out.extend(UNREADABLE),
            Value::Object(fields) => self.write_map(out, old, fields, is_in_list),
            Value::Array(items) => {
                let has_probe = items.iter().any(|item| self.probes(Probe::InvalidAfter, item));
                out.push(LONG_LIST);
                out.extend((items.len() as u32 + u32::from(has_probe)).to_be_bytes());
                for item in items {
                    self.write(out, None, item, true);
                    if self.probes(Probe::InvalidAfter, item) {
                        out.extend(INVALID);
                    }
                }
            }
            scalar => out.extend(scalar_bytes(scalar)),
        }
    }

    fn write_map(
        &self,
        out: &mut Vec<u8>,
        old: Option<RawValue<'_>>,
        fields: &Map<String, Value>,
        is_in_list: bool,
    ) {
        let mut entries = Vec::new();
        let mut count = 0_u32;
        let mut put = |key: &[u8], old: Option<RawValue<'_>>, patch: Option<&Value>| {
            if is_in_list || !patch.is_some_and(|new| self.removes(new)) {
                count += 1;
                entries.extend(key);
                match patch {
                    Some(patch) => self.write(&mut entries, old, patch, is_in_list),
                    None => entries.extend(old.map_or(&[][..], RawValue::bytes)),
                }
            }
            if patch.is_some_and(|new| self.probes(Probe::InvalidAfter, new)) {
                count += 1;
                entries.extend(INVALID);
            }
        };
        let only =
            self.only.and_then(|part| fields.iter().find(|(_, field)| contains(field, part)));
        let mut added: Vec<_> = only.map_or_else(|| fields.iter().collect(), |field| vec![field]);
        let mut has_number_keys = self.has_number_keys;
        for (key, value) in old.into_iter().flat_map(RawValue::entries) {
            has_number_keys = key.text().is_none();
            let name = key_as_shown(key);
            let position = added.iter().position(|(patched, _)| **patched == name);
            put(key.bytes(), Some(value), position.map(|position| added.remove(position).1));
        }
        for (name, patch) in added {
            let number = name.parse().ok().filter(|_| has_number_keys).map(Value::Number);
            put(&scalar_bytes(&number.unwrap_or_else(|| name.as_str().into())), None, Some(patch));
        }
        // The decoder recognises an enum's variant only in the short form.
        if let Ok(count @ ..16) = u8::try_from(count) {
            out.push(SHORT_MAP | count);
        } else {
            out.push(LONG_MAP);
            out.extend(count.to_be_bytes());
        }
        out.extend(entries);
    }

    fn removes(&self, field: &Value) -> bool {
        field.is_null() && !self.keeps(field) && !self.probes(Probe::Unreadable, field)
    }
}

/// Replaces the map at this path by one that has only these keys, each with the first of the old values. Returns
/// `None` unless the old map has a text as its first key.
pub(crate) fn with_only_keys(payload: &[u8], path: &[String], keys: &[&str]) -> Option<Vec<u8>> {
    let map = path.iter().try_fold(RawValue::root(payload), |map, name| {
        Some(map.entries().find(|(key, _)| key_as_shown(*key) == *name)?.1)
    })?;
    let (_, value) = map.entries().next().filter(|(key, _)| key.text().is_some())?;
    let (before, rest) = payload.split_at(payload.len() - map.offset_from_end());
    let mut changed = [before, &[LONG_MAP], &(keys.len() as u32).to_be_bytes()].concat();
    for &key in keys {
        changed.extend(scalar_bytes(&key.into()).iter().chain(value.bytes()));
    }
    changed.extend(&rest[map.bytes().len()..]);
    Some(changed)
}

fn contains(whole: &Value, part: &Value) -> bool {
    ptr::eq(whole, part)
        || whole
            .as_object()
            .is_some_and(|fields| fields.values().any(|field| contains(field, part)))
}

fn key_as_shown(key: RawValue<'_>) -> String {
    if let Some(text) = key.text() {
        return text.into();
    }
    match as_json::whole(&[&[ESCAPE, EXTENDED], key.bytes()].concat()).unwrap_or_default() {
        Value::String(text) => text,
        other => other.to_string(),
    }
}

fn scalar_bytes(scalar: &Value) -> Vec<u8> {
    let payload = encode(scalar).expect("a patch is too small to be refused");
    RawValue::root(&payload).bytes().into()
}
