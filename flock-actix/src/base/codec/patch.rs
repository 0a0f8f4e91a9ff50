//! Merges JSON into an encoded value, as RFC 7396 merges it into other JSON.
//!
//! All that the patch doesn't name keeps its bytes. A detour through JSON would damage what JSON can't show, such as
//! a map with tuples as keys, or a NaN.

use serde_json::{Map, Value};

use crate::base::codec::format::{ESCAPE, EXTENDED, Format};
use crate::base::codec::read::raw::RawValue;
use crate::base::codec::{as_json, encode};

/// A value of MessagePack's type `ext`. A type can skip it, but can't read it.
const UNREADABLE: [u8; 3] = [0xd4, 0, 0];

const SHORT_MAP: u8 = 0x80;
const LONG_MAP: u8 = 0xdf;
const LONG_LIST: u8 = 0xdd;

/// One way to read a patch. Only the value's type knows which is right, so the caller tries them in turn.
#[derive(Clone, Copy)]
pub(crate) struct Merge<'a> {
    /// Whether `null` removes a key, as a map needs. Otherwise it is a value, as an `Option` needs.
    pub(crate) null_removes: bool,
    /// Whether `"7"` is a number if it is the first key of a map. In other maps, the keys that are there decide.
    has_number_keys: bool,
    /// The part of the patch that is written as [`UNREADABLE`].
    probe: Option<&'a Value>,
}

impl<'a> Merge<'a> {
    pub(crate) const ALL: [Self; 4] = [
        Self { null_removes: false, has_number_keys: false, probe: None },
        Self { null_removes: true, has_number_keys: false, probe: None },
        Self { null_removes: false, has_number_keys: true, probe: None },
        Self { null_removes: true, has_number_keys: true, probe: None },
    ];

    /// Makes this part of the patch unreadable. If the result can still be decoded, the type ignores that part.
    pub(crate) const fn probing(self, part: &'a Value) -> Self {
        Self { probe: Some(part), ..self }
    }

    /// `payload` must have the extended format, in which types such as `Uuid` have the same form as in JSON.
    pub(crate) fn apply(self, payload: &[u8], patch: &Value) -> Vec<u8> {
        let mut merged = vec![ESCAPE, EXTENDED];
        self.write(&mut merged, Some(RawValue::root(payload)), patch);
        merged
    }

    fn is_probe(self, part: &Value) -> bool {
        self.probe.is_some_and(|probe| std::ptr::eq(probe, part))
    }

    fn write(self, out: &mut Vec<u8>, old: Option<RawValue<'_>>, patch: &Value) {
        match patch {
            _ if self.is_probe(patch) => out.extend(UNREADABLE),
            Value::Object(fields) => self.write_map(out, old, fields),
            Value::Array(items) => {
                out.push(LONG_LIST);
                out.extend((items.len() as u32).to_be_bytes());
                items.iter().for_each(|item| self.write(out, None, item));
            }
            scalar => out.extend(scalar_bytes(scalar)),
        }
    }

    fn write_map(self, out: &mut Vec<u8>, old: Option<RawValue<'_>>, fields: &Map<String, Value>) {
        let mut entries = Vec::new();
        let mut count = 0_u32;
        let mut put = |key: &[u8], old: Option<RawValue<'_>>, patch: Option<&Value>| {
            if patch.is_some_and(|new| self.null_removes && new.is_null() && !self.is_probe(new)) {
                return;
            }
            count += 1;
            entries.extend(key);
            match patch {
                Some(patch) => self.write(&mut entries, old, patch),
                None => entries.extend(old.map_or(&[][..], RawValue::bytes)),
            }
        };
        let mut added: Vec<_> = fields.iter().collect();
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
    let payload = encode(Format::Extended, scalar).expect("a patch is too small to be refused");
    RawValue::root(&payload).bytes().into()
}
