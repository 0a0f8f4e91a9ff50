//! Shows an encoded value as JSON, without knowing its type.

use std::fmt;

use serde::de::{Deserialize, Deserializer, MapAccess, SeqAccess, Visitor};
use serde_json::{Map, Value};

use crate::base::codec;

/// Deeper values are left out, because JSON parsers limit the depth, too.
const MAX_DEPTH: usize = 64;

/// Integers beyond this become strings, because JavaScript would round them.
const MAX_EXACT: u128 = 1 << 53;

/// A longer value of a difference is cut after this many characters of JSON.
const MAX_EXCERPT: usize = 400;

/// How many characters an excerpt has before the first that differs.
const CONTEXT: usize = 40;

/// Shortens the two values of a difference. If one is long, both begin shortly before the place where they differ.
pub(crate) fn excerpts(values: [Option<Value>; 2]) -> [Option<Value>; 2] {
    let text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    let [one, other] = values.each_ref().map(|value| value.as_ref().map(text).unwrap_or_default());
    let shared = one.chars().zip(other.chars()).take_while(|(one, other)| one == other).count();
    let start = if shared > MAX_EXCERPT - CONTEXT { shared - CONTEXT } else { 0 };
    let is_long = [one, other].iter().any(|text| text.chars().count() > MAX_EXCERPT);
    let cut = |value: Value| {
        let text = text(&value);
        let mut rest = text.chars().skip(start);
        let shown: String = rest.by_ref().take(MAX_EXCERPT).collect();
        let marks = [start > 0, rest.next().is_some()].map(|is_cut| if is_cut { "…" } else { "" });
        if is_long && marks != ["", ""] { marks.join(&shown).into() } else { value }
    };
    values.map(|value| value.map(cut))
}

/// Like [`of`], with the reason in place of a value that can't be shown.
pub(crate) fn part(encoded: &[u8], limit: usize) -> Value {
    of(encoded, limit).unwrap_or_else(|why| format!("({why})").into())
}

/// Refuses a value of more than `limit` bytes.
pub(crate) fn of(encoded: &[u8], limit: usize) -> Result<Value, String> {
    if encoded.len() > limit {
        return Err(format!("it is larger than {} KiB", limit >> 10));
    }
    let mut value = whole(encoded)?;
    prune(&mut value, MAX_DEPTH);
    Ok(value)
}

/// Like [`of`], at any size and depth.
pub(crate) fn whole(encoded: &[u8]) -> Result<Value, String> {
    let decoded = codec::decode(codec::split_version(encoded).1);
    decoded.map(|Json(value)| value).map_err(|error| error.text().to_owned())
}

fn prune(value: &mut Value, depth: usize) {
    match value {
        Value::Array(_) | Value::Object(_) if depth == 0 => *value = "…".into(),
        Value::Array(items) => items.iter_mut().for_each(|item| prune(item, depth - 1)),
        Value::Object(fields) => fields.values_mut().for_each(|field| prune(field, depth - 1)),
        _ => {}
    }
}

/// Unlike [`Value`], it accepts everything that the codec can write.
struct Json(Value);

impl<'de> Deserialize<'de> for Json {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_any(AnyValue).map(Self)
    }
}

struct AnyValue;

impl<'de> Visitor<'de> for AnyValue {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("any value")
    }

    fn visit_bool<E>(self, value: bool) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_i64<E>(self, value: i64) -> Result<Value, E> {
        Ok(integer(value.into()))
    }

    fn visit_u64<E>(self, value: u64) -> Result<Value, E> {
        Ok(integer(value.into()))
    }

    fn visit_i128<E>(self, value: i128) -> Result<Value, E> {
        Ok(integer(value))
    }

    fn visit_u128<E>(self, value: u128) -> Result<Value, E> {
        Ok(i128::try_from(value).map_or_else(|_| value.to_string().into(), integer))
    }

    fn visit_f32<E>(self, value: f32) -> Result<Value, E> {
        // By way of its text, so that 0.1 doesn't become 0.10000000149011612.
        Ok(float(value.to_string().parse().unwrap_or(f64::NAN)))
    }

    fn visit_f64<E>(self, value: f64) -> Result<Value, E> {
        Ok(float(value))
    }

    fn visit_str<E>(self, value: &str) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_bytes<E>(self, value: &[u8]) -> Result<Value, E> {
        Ok(uuid(value).map_or_else(|| value.into(), Value::String))
    }

    fn visit_unit<E>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_none<E>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_some<D: Deserializer<'de>>(self, from: D) -> Result<Value, D::Error> {
        from.deserialize_any(self)
    }

    fn visit_newtype_struct<D: Deserializer<'de>>(self, from: D) -> Result<Value, D::Error> {
        from.deserialize_any(self)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut from: A) -> Result<Value, A::Error> {
        let mut items = Vec::new();
        while let Some(Json(item)) = from.next_element()? {
            items.push(item);
        }
        Ok(items.into())
    }

    /// A map whose keys aren't all strings or numbers becomes a list of pairs.
    fn visit_map<A: MapAccess<'de>>(self, mut from: A) -> Result<Value, A::Error> {
        let mut pairs = Vec::new();
        while let Some((Json(key), Json(value))) = from.next_entry()? {
            pairs.push([key, value]);
        }
        if !pairs.iter().all(|[key, _]| key.is_string() || key.is_number()) {
            return Ok(pairs.into());
        }
        let fields = pairs.into_iter().map(|[key, value]| match key {
            Value::String(key) => (key, value),
            number => (number.to_string(), value),
        });
        Ok(fields.collect::<Map<_, _>>().into())
    }
}

/// A `Uuid` is stored as 16 bytes, but so is a `u128`. Only the bits for the version and the variant
/// (RFC 9562) tell them apart.
fn uuid(bytes: &[u8]) -> Option<String> {
    let bytes: &[u8; 16] = bytes.try_into().ok()?;
    let is_uuid = matches!((bytes[6] >> 4, bytes[8] >> 6), (1..=8, 0b10)) || *bytes == [0; 16];
    let groups = [0..4, 4..6, 6..8, 8..10, 10..16];
    is_uuid.then(|| groups.map(|group| data_encoding::HEXLOWER.encode(&bytes[group])).join("-"))
}

fn integer(value: i128) -> Value {
    match i64::try_from(value) {
        Ok(small) if value.unsigned_abs() <= MAX_EXACT => small.into(),
        _ => value.to_string().into(),
    }
}

fn float(value: f64) -> Value {
    if value.is_finite() { value.into() } else { value.to_string().into() }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use serde::Serialize;
    use serde_json::json;

    use crate::base::codec::as_json::*;
    use crate::base::codec::encode;

    fn shown(value: impl Serialize) -> Value {
        of(&encode(&value).unwrap(), usize::MAX).unwrap()
    }

    #[test]
    fn values_that_json_lacks_are_shown_without_loss() {
        #[derive(Serialize)]
        enum Seat {
            Free,
            Taken { by: &'static str },
        }
        let seats = BTreeMap::from([((1, 2), Seat::Free), ((1, 3), Seat::Taken { by: "ann" })]);
        assert_eq!(shown(seats), json!([[[1, 2], "Free"], [[1, 3], { "Taken": { "by": "ann" } }]]));
        assert_eq!(shown(BTreeMap::from([(7, vec![1_u8, 2])])), json!({ "7": [1, 2] }));
        let numbers = (-5, u64::MAX, u128::MAX, 0.1_f32, f64::NAN, Some(None::<u8>));
        let (long, longer) = (u64::MAX.to_string(), u128::MAX.to_string());
        assert_eq!(shown(numbers), json!([-5, long, longer, 0.1, "NaN", null]));
    }

    #[test]
    fn a_deep_value_is_cut_short() {
        let deep = (0..100).fold(json!(1), |inner, _| json!([inner]));
        assert_eq!(shown(deep), (0..MAX_DEPTH).fold(json!("…"), |inner, _| json!([inner])));
    }
}
