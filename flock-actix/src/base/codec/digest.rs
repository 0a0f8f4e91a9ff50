//! A hash of an encoded value, which tells whether two messages are the same.
//!
//! It doesn't hash the raw bytes, because equal `HashMap`s encode their entries in different orders.
//! Digests are stored, so they must never change.
//!
//! - `defaults`: a message without the fields that have their defaults.
//! - `earlier`: the digests that a message had before it gained fields.

pub(super) mod defaults;
pub(super) mod earlier;

use std::collections::BTreeMap;
use std::fmt;

use serde::de::{Deserialize, Deserializer, Error, MapAccess, SeqAccess, Visitor};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::base::codec::read::decode;

pub(crate) fn digest(payload: &[u8]) -> u64 {
    decode::<Digest>(payload).unwrap_or_else(|_| Digest::of(b'?', payload)).0
}

/// Like [`digest`], but the order within lists doesn't count.
pub(super) fn digest_without_order(payload: &[u8]) -> u64 {
    decode::<Hashed<false>>(payload).unwrap_or_else(|_| Hashed::of(b'?', payload)).0
}

/// The digest of each field of a struct, or `None` for a field that is `None`. Empty for other values.
pub(crate) fn field_digests(payload: &[u8]) -> BTreeMap<String, Option<u64>> {
    let fields = decode::<BTreeMap<String, Digest>>(payload).unwrap_or_default();
    fields
        .into_iter()
        .map(|(name, digest)| (name, (digest != Digest::NIL).then_some(digest.0)))
        .collect()
}

type Digest = Hashed<true>;

/// `ORDERED` says whether the order within lists counts.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Hashed<const ORDERED: bool>(u64);

impl<const ORDERED: bool> Hashed<ORDERED> {
    const NIL: Self = Self(0);

    fn of(kind: u8, bytes: &[u8]) -> Self {
        Self(xxh3_64_with_seed(bytes, kind.into()))
    }

    fn then(self, next: Self) -> Self {
        Self(xxh3_64_with_seed(&next.0.to_le_bytes(), self.0))
    }

    /// Each entry is the digest of a key, [`then`](Self::then) that of its value.
    fn of_map(entries: impl IntoIterator<Item = Self>) -> Self {
        let sum = entries.into_iter().fold(0_u64, |sum, entry| sum.wrapping_add(entry.0));
        Self::of(b'm', &sum.to_le_bytes())
    }
}

impl<'de, const ORDERED: bool> Deserialize<'de> for Hashed<ORDERED> {
    fn deserialize<D: Deserializer<'de>>(value: D) -> Result<Self, D::Error> {
        value.deserialize_any(Self::NIL)
    }
}

macro_rules! scalars {
    ($($method:ident($value:ident: $type:ty) => $kind:literal, $bytes:expr;)*) => {
        $(fn $method<E: Error>(self, $value: $type) -> Result<Self, E> {
            Ok(Self::of($kind, $bytes))
        })*
    };
}

impl<'de, const ORDERED: bool> Visitor<'de> for Hashed<ORDERED> {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("any value")
    }

    scalars! {
        visit_bool(value: bool) => b'b', &[value.into()];
        visit_i64(value: i64) => b'i', &i128::from(value).to_le_bytes();
        visit_u64(value: u64) => b'i', &i128::from(value).to_le_bytes();
        visit_i128(value: i128) => b'i', &value.to_le_bytes();
        visit_u128(value: u128) => b'u', &value.to_le_bytes();
        visit_f64(value: f64) => b'f', &value.to_le_bytes();
        visit_str(value: &str) => b's', value.as_bytes();
        visit_bytes(value: &[u8]) => b'y', value;
    }

    fn visit_unit<E: Error>(self) -> Result<Self, E> {
        Ok(Self::NIL)
    }

    fn visit_some<D: Deserializer<'de>>(self, value: D) -> Result<Self, D::Error> {
        Ok(Self::of(b'o', &[]).then(Self::deserialize(value)?))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Self, A::Error> {
        let mut all = Self::of(b'l', &[]);
        while let Some(next) = list.next_element()? {
            all = if ORDERED {
                all.then(next)
            } else {
                Self(all.0.wrapping_add(Self::NIL.then(next).0))
            };
        }
        Ok(all)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self, A::Error> {
        let mut sum = 0_u64;
        while let Some((key, value)) = map.next_entry::<Self, Self>()? {
            sum = sum.wrapping_add(key.then(value).0);
        }
        Ok(Self::of_map([Self(sum)]))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeSet, HashMap};

    use serde::Serialize;
    use serde_json::json;

    use crate::base::codec;

    fn digest(value: &impl Serialize) -> u64 {
        codec::digest(&codec::encode(value).unwrap())
    }

    #[test]
    fn the_order_of_a_map_does_not_count() {
        let map = || (0..50).map(|n| (n, n)).collect::<HashMap<u8, u8>>();
        assert_eq!(digest(&map()), digest(&map()));
    }

    #[test]
    fn other_values_have_other_digests() {
        let values = json!([
            null, false, 0, 1, -1, 1.0, "", "1", [], [null], [1, 2], [2, 1], [[1], 2], [[1, 2]], {},
            {"a": 1}, {"b": 1}, {"a": 1, "b": 2}, {"a": 2, "b": 1}, {"a": {"b": 1}},
            {"a": null}, {"b": null}
        ]);
        let values = values.as_array().unwrap();
        assert_eq!(values.iter().map(digest).collect::<BTreeSet<_>>().len(), values.len());
        assert_ne!(digest(&Some(None::<u8>)), digest(&None::<u8>));
    }
}
