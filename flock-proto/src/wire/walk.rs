//! Checks MessagePack values before they are decoded. A decoder allocates memory for as many
//! elements as a list claims to have, so a few bytes could exhaust the memory.

use crate::wire::decode::{Decoder, Value};

/// Maximum nesting depth of a control frame, and of a payload in the plain format.
/// rmp-serde's own limit of 1024 is too high: a few kilobytes of input could make the decoder
/// allocate a gigabyte.
pub const MAX_DEPTH: usize = 32;

/// The most values in a payload in the plain format. Each element of a list counts as a value.
pub const MAX_VALUES: usize = 4 << 20;

/// A control frame's body may contain `FEW + length / BYTES_EACH` values, not counting field names.
/// Valid frames stay far below this limit, because most of their values are numbers that take nine
/// bytes each.
const FEW: usize = 2048;
const BYTES_EACH: usize = 5;

/// Checks whether a payload is within the limits of the plain format. They decide in which format a
/// value is stored, so they must not change.
///
/// # Errors
///
/// Returns a description of the problem if the payload breaks one of these rules:
///
/// - The bytes are exactly one complete MessagePack value.
/// - The value isn't nested too deeply, and contains at most 4 Mi values.
/// - No list or map claims more elements than there are bytes.
pub fn check_payload(bytes: &[u8]) -> Result<(), &'static str> {
    walk(bytes, MAX_VALUES, false)
}

/// Like [`check_payload`], but for the body of a control frame. The limit on the number of values
/// is stricter, because a one-byte number in the frame can take eight bytes in memory.
pub(super) fn check_body(bytes: &[u8]) -> Result<(), &'static str> {
    walk(bytes, FEW + bytes.len() / BYTES_EACH, true)
}

fn walk(bytes: &[u8], most: usize, free_keys: bool) -> Result<(), &'static str> {
    let mut walk = Walk { rest: Decoder(bytes), most, free_keys };
    walk.value(0, false)?;
    if walk.rest.0.is_empty() { Ok(()) } else { Err("bytes follow the payload") }
}

struct Walk<'a> {
    rest: Decoder<'a>,
    /// How many more values are allowed.
    most: usize,
    /// Whether string keys of maps are exempt from the limit `most`.
    free_keys: bool,
}

impl Walk<'_> {
    /// Checks one value with all values that it contains.
    fn value(&mut self, depth: usize, is_key: bool) -> Result<(), &'static str> {
        let value = self.rest.value().map_err(|_| "the payload is truncated or malformed")?;
        if !(self.free_keys && is_key && matches!(value, Value::Text(_))) {
            self.most = self.most.checked_sub(1).ok_or("the payload contains too many values")?;
        }
        if value.elements() > self.rest.0.len() {
            return Err("the payload claims more elements than it has bytes");
        }
        if value.elements() > 0 && depth == MAX_DEPTH {
            return Err("the payload is nested too deeply");
        }
        let is_map = matches!(value, Value::Map(_));
        (0..value.elements()).try_for_each(|n| self.value(depth + 1, is_map && n % 2 == 0))
    }
}

/// Deserialises a list without trusting its declared length. Use it with
/// `#[serde(deserialize_with = "without_preallocation")]`. By default, serde preallocates up to a
/// megabyte based on that length. This function allocates only as it reads elements.
pub(super) fn without_preallocation<'de, T, D>(from: D) -> Result<Vec<T>, D::Error>
where
    T: serde::Deserialize<'de>,
    D: serde::Deserializer<'de>,
{
    from.deserialize_seq(ListVisitor(std::marker::PhantomData))
}

struct ListVisitor<T>(std::marker::PhantomData<T>);

impl<'de, T: serde::Deserialize<'de>> serde::de::Visitor<'de> for ListVisitor<T> {
    type Value = Vec<T>;

    fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("a sequence")
    }

    fn visit_seq<A: serde::de::SeqAccess<'de>>(self, mut seq: A) -> Result<Vec<T>, A::Error> {
        let mut all = Vec::new();
        while let Some(next) = seq.next_element()? {
            if all.len() == all.capacity() {
                // Grow by a quarter instead of doubling, to limit the wasted memory if the list has
                // fewer elements than it claims.
                let more = seq.size_hint().map_or(usize::MAX, |more| more + 1);
                all.reserve_exact(more.min((all.len() / 4).max(8)));
            }
            all.push(next);
        }
        Ok(all)
    }
}

#[cfg(test)]
mod tests {
    use crate::wire::walk::*;

    #[test]
    fn invalid_payloads_are_errors() {
        let whole = rmp_serde::to_vec_named(&("some", vec![1_u16, 2, 3])).unwrap();
        for check in [check_payload, check_body] {
            assert_eq!(check(&whole), Ok(()));
            for cut in 0..whole.len() {
                assert!(check(&whole[..cut]).is_err(), "{cut}");
            }
            assert_eq!(check(&[&whole[..], &[0]].concat()), Err("bytes follow the payload"));
            assert_eq!(check(&[0x91; 64]), Err("the payload is nested too deeply"));
            let boast = [0xdd, 0x7f, 0xff, 0xff, 0xff, 0xc0];
            assert_eq!(check(&boast), Err("the payload claims more elements than it has bytes"));
            assert!(check(&[0xc1]).is_err());
        }
    }

    /// A second implementation of `walk`, without a limit on the number of values. Returns the
    /// bytes after the first value, and the number of values.
    fn count_values(
        bytes: &[u8],
        depth: usize,
        is_free: bool,
        free_keys: bool,
    ) -> Option<(&[u8], usize)> {
        let mut at = Decoder(bytes);
        let mark = *bytes.first()?;
        let inner = at.value().ok()?.elements();
        if inner > at.0.len() {
            return None;
        }
        let is_map = matches!(mark, 0x80..=0x8f | 0xde | 0xdf);
        let is_free = is_free && matches!(mark, 0xa0..=0xbf | 0xd9..=0xdb);
        let begun = (inner == 0 || depth < MAX_DEPTH).then_some((at.0, usize::from(!is_free)));
        (0..inner).try_fold(begun?, |(rest, count), n| {
            let is_free = free_keys && is_map && n % 2 == 0;
            let (rest, more) = count_values(rest, depth + 1, is_free, free_keys)?;
            Some((rest, count + more))
        })
    }

    #[test]
    fn a_value_is_valid_exactly_if_a_second_check_says_so() {
        let mut rng = crate::Rng::new(3);
        // Most of these bytes are MessagePack markers for short values, such as small lists and
        // maps. Drawing from them makes many random inputs valid.
        let marks = [0x81, 0x82, 0x91, 0x92, 0xa1, 0xc0, 0xc4, 0xdc, 0xde, 0xd4, 0xcd, 0, 1, 2];
        let (mut whole, mut too_many) = (0, 0);
        for _ in 0..100_000 {
            let (len, deep) = (1 + rng.below(90), rng.below(40));
            let some = (0..len).map(|at| match rng.below(8) {
                _ if at < deep => 0x91,
                0 => rng.next_u64() as u8,
                _ => marks[rng.below(marks.len() as u64) as usize],
            });
            let mut bytes: Vec<u8> = some.collect();
            if let Some((rest, _)) = count_values(&bytes, 0, false, false).filter(|_| rng.one_in(2))
            {
                bytes.truncate(bytes.len() - rest.len());
            }
            for (most, free_keys) in [(usize::MAX, false), (4, false), (4, true)] {
                let all =
                    count_values(&bytes, 0, false, free_keys).filter(|(rest, _)| rest.is_empty());
                let passes = all.is_some_and(|(_, values)| values <= most);
                assert_eq!(walk(&bytes, most, free_keys).is_ok(), passes, "{bytes:x?}");
                whole += usize::from(passes);
                too_many += usize::from(all.is_some() && !passes);
            }
        }
        assert!(whole > 10_000 && too_many > 1000, "{whole}, {too_many}");
    }

    #[test]
    fn a_body_may_have_many_fields_but_not_many_small_numbers() {
        let list = |n: u32| [&[0xdd][..], &n.to_be_bytes(), &vec![1; n as usize]].concat();
        assert_eq!(check_body(&list(2000)), Ok(()));
        assert_eq!(check_body(&list(3000)), Err("the payload contains too many values"));
        assert_eq!(check_payload(&list(3000)), Ok(()));
        let fields = |n: u32| {
            let fields = b"\xa4name\xcd\x01\x00".repeat(n as usize);
            [&[0xdf][..], &n.to_be_bytes(), &fields].concat()
        };
        assert_eq!(check_body(&fields(100_000)), Ok(()));
    }
}
