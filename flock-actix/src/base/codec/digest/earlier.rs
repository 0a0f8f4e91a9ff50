//! The digests that a message had in builds that lacked some of its fields.
//!
//! A stored digest can't be taken apart, so the only way to recognise such a message is to leave out fields that may
//! be new, and compare the digests. A field may be new if it is nil, or if it is one of the message's own and has an
//! empty value, such as 0.

use std::fmt;

use serde::de::{Deserialize, Deserializer, Error, MapAccess, SeqAccess, Visitor};

use crate::base::codec::digest::{Digest, digest};
use crate::base::codec::read::decode;

/// A larger message is compared only as it is, because each try hashes it again.
const MAX_BYTES: usize = 256 << 10;

/// With up to this many fields that may be new, each set of them is tried. With more, only each single field and each
/// suffix of their list is tried.
const EACH_SET_UP_TO: usize = 6;
const MAX_FIELDS: usize = 64;

/// The digest that the payload would have without these fields of its own.
pub(crate) fn digest_without(payload: &[u8], skipped: &[&str]) -> u64 {
    let root = (!skipped.is_empty()).then(|| Node::read(payload, skipped)).flatten();
    root.map_or_else(|| digest(payload), |root| root.digest_without(0, &[]).0)
}

/// Whether `is_wanted` accepts the digest of this payload without the `skipped` fields, and without some of
/// its empty ones.
pub(crate) fn had_digest(
    payload: &[u8],
    skipped: &[&str],
    is_wanted: impl Fn(u64) -> bool,
) -> bool {
    let Some(root) = (payload.len() <= MAX_BYTES).then(|| Node::read(payload, skipped)).flatten()
    else {
        return false;
    };
    let mut fields = Vec::new();
    root.find_empty(0, &mut fields);
    let sets: Vec<Vec<Field>> = match fields.len() {
        count @ ..=EACH_SET_UP_TO => (0..1_u32 << count)
            .map(|set| (0..count).filter(|at| set >> at & 1 == 1).map(|at| fields[at]).collect())
            .collect(),
        count => (0..count).flat_map(|at| [vec![fields[at]], fields[at..].to_vec()]).collect(),
    };
    sets.iter().map(|set| root.digest_without(0, set)).any(|digest| {
        // A message without fields is nil.
        is_wanted(digest.0) || (digest == Digest::of_map([]) && is_wanted(Digest::NIL.0))
    })
}

/// A payload whose type can't be decoded, split into the fields that may be new and the rest.
pub(crate) struct ShortForm {
    /// The digest without those fields.
    pub(crate) rest: u64,
    /// A hash of the depth, the name and the value of each.
    pub(crate) empty_fields: Vec<u64>,
}

impl ShortForm {
    /// `None` if the payload is too large to be compared in this way.
    pub(crate) fn of(payload: &[u8]) -> Option<Self> {
        let root = (payload.len() <= MAX_BYTES).then(|| Node::read(payload, &[]))??;
        let mut fields = Vec::new();
        root.find_empty(0, &mut fields);
        let hash = |&(depth, name): &Field| {
            let value = match &root {
                Node::Map(own) if depth == 0 => own.iter().find(|(key, _)| *key == name),
                _ => None,
            };
            let value = value.map_or(Digest::NIL, |(_, value)| value.digest_without(1, &[]));
            Digest::of(depth, &[]).then(name).then(value).0
        };
        // A request without fields is nil.
        let rest = Some(root.digest_without(0, &fields)).filter(|rest| *rest != Digest::of_map([]));
        Some(Self {
            rest: rest.unwrap_or(Digest::NIL).0,
            empty_fields: fields.iter().map(hash).collect(),
        })
    }

    /// Whether `later` differs from this payload only by further empty fields.
    pub(crate) fn precedes(&self, later: &Self) -> bool {
        self.rest == later.rest
            && self.empty_fields.iter().all(|field| later.empty_fields.contains(field))
    }
}

/// The depth of a field, and the digest of its name. It stands for that field in all items of a list.
type Field = (u8, Digest);

/// A decoded value, in which each part that contains no map is reduced to its digest.
enum Node {
    Leaf(Digest),
    /// A list or a `Some`: its kind, and its items.
    Items(u8, Vec<Self>),
    Map(Vec<(Digest, Self)>),
}

impl Node {
    fn read(payload: &[u8], skipped: &[&str]) -> Option<Self> {
        let mut root = decode::<Self>(payload).ok()?;
        if let Self::Map(fields) = &mut root {
            fields.retain(|(name, _)| {
                skipped.iter().all(|field| Digest::of(b's', field.as_bytes()) != *name)
            });
        }
        Some(root)
    }

    fn of_items(kind: u8, items: Vec<Self>) -> Self {
        if items.iter().all(|item| matches!(item, Self::Leaf(_))) {
            Self::Leaf(Self::Items(kind, items).digest_without(0, &[]))
        } else {
            Self::Items(kind, items)
        }
    }

    fn is_empty(&self, depth: u8) -> bool {
        let defaults: [(u8, &[u8]); 6] = [
            (b'b', &[0]),
            (b'i', &[0; 16]),
            (b'f', &[0; 8]),
            (b's', &[]),
            (b'y', &[]),
            (b'l', &[]),
        ];
        match self {
            Self::Leaf(Digest::NIL) => true,
            _ if depth > 0 => false,
            Self::Leaf(own) => {
                defaults.iter().any(|(kind, bytes)| Digest::of(*kind, bytes) == *own)
            }
            Self::Map(entries) => entries.is_empty(),
            Self::Items(..) => false,
        }
    }

    fn find_empty(&self, depth: u8, found: &mut Vec<Field>) {
        let deeper = depth.saturating_add(1);
        match self {
            Self::Leaf(_) => {}
            Self::Items(_, items) => items.iter().for_each(|item| item.find_empty(deeper, found)),
            Self::Map(entries) => {
                for (name, value) in entries {
                    let field = (depth, *name);
                    if found.len() < MAX_FIELDS && value.is_empty(depth) && !found.contains(&field)
                    {
                        found.push(field);
                    }
                    value.find_empty(deeper, found);
                }
            }
        }
    }

    fn digest_without(&self, depth: u8, fields: &[Field]) -> Digest {
        let inner = |node: &Self| node.digest_without(depth.saturating_add(1), fields);
        match self {
            Self::Leaf(digest) => *digest,
            Self::Items(kind, items) => {
                items.iter().map(inner).fold(Digest::of(*kind, &[]), Digest::then)
            }
            Self::Map(entries) => Digest::of_map(
                entries
                    .iter()
                    .filter(|(name, value)| {
                        !(fields.contains(&(depth, *name)) && value.is_empty(depth))
                    })
                    .map(|(name, value)| name.then(inner(value))),
            ),
        }
    }
}

impl<'de> Deserialize<'de> for Node {
    fn deserialize<D: Deserializer<'de>>(value: D) -> Result<Self, D::Error> {
        value.deserialize_any(Self::Leaf(Digest::NIL))
    }
}

macro_rules! leaves {
    ($($method:ident: $type:ty),*) => {
        $(fn $method<E: Error>(self, value: $type) -> Result<Self, E> {
            Digest::NIL.$method(value).map(Self::Leaf)
        })*
    };
}

impl<'de> Visitor<'de> for Node {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        Digest::NIL.expecting(f)
    }

    leaves! {
        visit_bool: bool, visit_i64: i64, visit_u64: u64, visit_i128: i128, visit_u128: u128,
        visit_f64: f64, visit_str: &str, visit_bytes: &[u8]
    }

    fn visit_unit<E: Error>(self) -> Result<Self, E> {
        Ok(Self::Leaf(Digest::NIL))
    }

    fn visit_some<D: Deserializer<'de>>(self, value: D) -> Result<Self, D::Error> {
        Ok(Self::of_items(b'o', vec![Self::deserialize(value)?]))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Self, A::Error> {
        let items = std::iter::from_fn(|| list.next_element().transpose());
        Ok(Self::of_items(b'l', items.collect::<Result<_, _>>()?))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self, A::Error> {
        std::iter::from_fn(|| map.next_entry().transpose()).collect::<Result<_, _>>().map(Self::Map)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use crate::base::codec;

    fn was(now: Value, before: Value) -> bool {
        let [now, before] = [now, before].map(|value| codec::encode(&value).unwrap());
        codec::had_digest(&now, &[], |digest| digest == codec::digest(&before))
    }

    #[test]
    fn a_message_is_recognised_without_any_of_its_empty_fields() {
        assert!(was(json!({"a": 1, "b": null, "c": null}), json!({"a": 1, "c": null})));
        assert!(was(json!({"a": 1.5, "b": 0, "c": "", "d": [], "e": false}), json!({"a": 1.5})));
        assert!(was(json!({"a": null}), json!(null)));
        assert!(was(
            json!({"note": null, "lines": [{"n": 1, "note": null}, {"n": 2, "note": null}]}),
            json!({"note": null, "lines": [{"n": 1}, {"n": 2}]})
        ));
    }

    #[test]
    fn among_many_empty_fields_one_or_the_last_ones_may_be_new() {
        let nils = |names: &str| {
            names.chars().map(|name| (name.to_string(), Value::Null)).collect::<Value>()
        };
        assert!(was(nils("abcdefghij"), nils("abcefghij")));
        assert!(was(nils("abcdefghij"), nils("abcdefg")));
    }

    #[test]
    fn a_field_with_a_value_makes_another_message() {
        assert!(!was(json!({"a": 1, "b": 2}), json!({"a": 1})));
        assert!(!was(json!({"a": 1, "b": null}), json!({"a": 2})));
        assert!(!was(json!({"stock": {"pens": 0}}), json!({"stock": {}})));
        assert!(!was(json!([{"n": null}, {"n": 1}]), json!([{}, {}])));
    }
}
