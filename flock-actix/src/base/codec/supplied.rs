//! Finds the parts of a decoded value that didn't come from its bytes, but from a default or an upgrade.
//!
//! Two decodings can't simply be compared: the order of a `HashSet` differs, and so does what an encrypting
//! `Serialize` writes. So order never counts, and a part is left out if two encodings of one value differ in it.

use bytes::Bytes;
use serde::de::IgnoredAny;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::base::codec::format::Format;
use crate::base::codec::read::decode;
use crate::base::codec::read::raw::RawValue;
use crate::base::codec::write::value::Writable;
use crate::base::codec::write::write_value;
use crate::base::collections::SortedMap;

/// A hash of the supplied values of each field. Empty values and zeros have none.
#[derive(Default)]
pub(crate) struct Supplied(SortedMap<Field, u64>);

/// Outer fields sort first.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Field {
    depth: usize,
    /// Empty for the whole value.
    name: String,
}

/// The values in some payloads, by a hash of the keys that lead to them. A list's items share a path.
#[derive(Default)]
struct Parts(SortedMap<u64, Part>);

#[derive(Default)]
struct Part {
    field: Field,
    count: usize,
    hash: u64,
}

/// Where a value is in its payload.
#[derive(Clone, Copy, Default)]
struct Location<'a> {
    path: u64,
    depth: usize,
    name: &'a str,
    is_embedded: bool,
}

impl Supplied {
    /// The fields of `value` that `stored` lacks. The value must have been decoded from these bytes.
    pub(crate) fn by_defaults(value: &dyn Writable, stored: &[u8]) -> Self {
        let encode = || encoded(value, Format::of(stored));
        let Some(first) = encode().filter(|first| first != stored) else { return Self::default() };
        Self::beyond(&Parts::of(&[stored]), &Parts::of(&[first]), &Parts::of(encode().as_slice()))
    }

    /// All fields of `value`.
    pub(crate) fn by_upgrade(value: &dyn Writable) -> Self {
        let encode = || encoded(value, Format::Extended);
        Self::all_of(encode().as_slice(), encode().as_slice())
    }

    /// All fields of some values, which have been encoded twice.
    pub(crate) fn all_of(first: &[Bytes], again: &[Bytes]) -> Self {
        Self::beyond(&Parts::default(), &Parts::of(first), &Parts::of(again))
    }

    fn beyond(stored: &Parts, first: &Parts, again: &Parts) -> Self {
        let mut fields = SortedMap::<Field, u64>::new();
        for (path, part) in first.0.iter().filter(|(_, part)| part.hash != 0) {
            let is_supplied = stored.0.get(path).is_none_or(|stored| stored.count < part.count);
            if is_supplied && again.0.get(path).is_some_and(|again| again.hash == part.hash) {
                let sum = fields.entry(part.field.clone()).or_default();
                *sum = sum.wrapping_add(part.hash);
            }
        }
        Self(fields)
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn has_same_fields(&self, other: &Self) -> bool {
        self.0.keys().eq(other.0.keys())
    }

    /// The name of the outermost field that differs in another decoding. It is empty for the whole value.
    pub(crate) fn difference<'a>(&'a self, other: &'a Self) -> Option<&'a str> {
        let fields = self.0.keys().chain(other.0.keys());
        let differing = fields.filter(|field| self.0.get(*field) != other.0.get(*field));
        differing.min().map(|field| field.name.as_str())
    }
}

impl Parts {
    fn of(payloads: &[impl AsRef<[u8]>]) -> Self {
        let mut parts = Self::default();
        for payload in payloads {
            parts.add(RawValue::root(payload.as_ref()), Location::default());
        }
        parts
    }

    fn add<'a>(&mut self, value: RawValue<'a>, location: Location<'a>) {
        let Location { path, depth, name, is_embedded } = location;
        let part = self.0.entry(path).or_default();
        if part.count == 0 {
            part.field = Field { depth, name: name.into() };
        }
        part.count += 1;
        if !value.is_zero() {
            part.hash = part.hash.wrapping_add(value.fingerprint());
        }
        let inside = Location { path: xxh3_64_with_seed(&[], path), depth: depth + 1, ..location };
        value.elements().for_each(|element| self.add(element, inside));
        for (key, value) in value.entries() {
            let path = xxh3_64_with_seed(key.bytes(), path);
            self.add(value, Location { path, name: key.text().unwrap_or(name), ..inside });
        }
        // A job and the value of a reminder are payloads within their messages.
        if let Some(payload) = value.binary().filter(|_| !is_embedded)
            && decode::<IgnoredAny>(payload).is_ok()
        {
            self.add(RawValue::root(payload), Location { is_embedded: true, ..inside });
        }
    }
}

fn encoded(value: &dyn Writable, format: Format) -> Option<Bytes> {
    let mut bytes = Vec::new();
    match write_value(&mut bytes, format, value) {
        Ok(_) => Some(bytes.into()),
        Err(_) if format == Format::Plain => encoded(value, Format::Extended),
        Err(_) => None,
    }
}
