//! Removes each field that has its default value from an encoded message. Two builds that differ only in such fields
//! get the same result, which `docs/internals/formats.md` calls the short form.
//!
//! serde doesn't expose a field's default, so a trial decoding finds it: the message is decoded without the field,
//! and encoded again. Each thread caches the results.

use std::any::TypeId;
use std::cell::RefCell;
use std::ops::Range;

use crate::base::codec::digest::{Digest, digest};
use crate::base::codec::format::{ESCAPE, EXTENDED, NIL};
use crate::base::codec::read::raw::RawValue;
use crate::base::collections::{SortedMap, SortedSet};

/// One message gets at most this many trial decodings, which read at most this many bytes together. A field that
/// isn't tried stays in the message.
const MAX_TRIALS: usize = 1024;
const MAX_TRIAL_BYTES: usize = 32 << 20;

/// A thread's cache is cleared when it has this many results.
const MAX_TRIAL_RESULTS: usize = 16_384;

const UNIT: [u8; 3] = [ESCAPE, EXTENDED, NIL];

/// MessagePack's marker `map 32`.
const MAP: u8 = 0xdf;

thread_local! {
    /// By the type of message, and a hash of the position in that type.
    static TRIAL_RESULTS: RefCell<SortedMap<(TypeId, u64), TrialResult>> = RefCell::default();
}

/// The type of a message in this build.
#[derive(Clone, Copy)]
pub(crate) struct MessageType {
    pub(crate) id: TypeId,
    /// Decodes a payload as this type, and encodes it again.
    pub(crate) rewrite: fn(&[u8]) -> Option<Vec<u8>>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum TrialResult {
    /// The map's keys are data, such as those of a `HashMap`.
    Collection,
    Struct,
    NoDefault,
    /// The field has a default with this encoded length and digest.
    Default(usize, u64),
}

/// A step from a value to one of its parts.
#[derive(Clone, Copy)]
enum Step<'a> {
    Element(usize),
    Entry(RawValue<'a>),
}

/// Bytes of a payload, and what replaces them.
type Edit = (Range<usize>, Vec<u8>);

struct Search<'a> {
    message: MessageType,
    payload: &'a [u8],
    /// Leads to the value that is being visited.
    route: Vec<Step<'a>>,
    trials_left: usize,
    /// The positions whose trial decoding was inconclusive. They aren't tried again, because the other items of a
    /// list would give the same result.
    undecided: SortedSet<u64>,
    edits: Vec<Edit>,
}

impl MessageType {
    /// Returns the message without the fields that have their defaults, and without those that this build doesn't
    /// know. `None` if it can't read the message.
    pub(crate) fn without_defaults(self, payload: &[u8]) -> Option<Vec<u8>> {
        let payload = (self.rewrite)(payload)?;
        let short = self.shorten(&payload).or_else(|| {
            TRIAL_RESULTS.with_borrow_mut(|all| all.retain(|(id, _), _| *id != self.id));
            self.shorten(&payload)
        });
        Some(short.unwrap_or(payload))
    }

    /// `None` if the result would be another message. Two structs with the same names of fields, such as variants of
    /// a tagged enum, share their cached results although their defaults may differ.
    fn shorten(self, payload: &[u8]) -> Option<Vec<u8>> {
        let trials_left = MAX_TRIALS.min(MAX_TRIAL_BYTES / payload.len());
        let mut search = Search {
            message: self,
            payload,
            route: Vec::new(),
            trials_left,
            undecided: SortedSet::new(),
            edits: Vec::new(),
        };
        search.visit(RawValue::root(payload), Digest::NIL);
        let is_shortened = !search.edits.is_empty();
        let short = edited(payload, search.edits);
        if is_shortened && digest(&(self.rewrite)(&short)?) != digest(payload) {
            return None;
        }
        // A message without fields is nil, unless nil is another value of its type.
        let is_unit = is_shortened
            && RawValue::root(&short).is_empty()
            && (self.rewrite)(&UNIT).is_none_or(|rewritten| rewritten != UNIT);
        Some(if is_unit { UNIT.into() } else { short })
    }
}

impl<'a> Search<'a> {
    /// All items of a list or a collection have the same `position`.
    fn visit(&mut self, value: RawValue<'a>, position: Digest) {
        let of_items = position.then(Digest::NIL);
        for (index, element) in value.elements().enumerate() {
            self.enter(Step::Element(index), element, of_items);
        }
        if value.entries().next().is_none() {
            return;
        }
        match self.find(position, |search| Some(search.try_without_entries(value))) {
            Some(TrialResult::Struct) => self.visit_struct(value, position),
            _ => {
                value.entries().for_each(|(key, item)| self.enter(Step::Entry(key), item, of_items))
            }
        }
    }

    fn enter(&mut self, step: Step<'a>, value: RawValue<'a>, position: Digest) {
        self.route.push(step);
        self.visit(value, position);
        self.route.pop();
    }

    fn visit_struct(&mut self, map: RawValue<'a>, position: Digest) {
        let name = |key: RawValue<'_>| Digest::of(b's', key.bytes());
        // The names tell apart the structs that share a position, as in a tuple or a tagged enum.
        let position = position.then(Digest::of_map(map.entries().map(|(key, _)| name(key))));
        let mut at_default = Vec::new();
        for (key, value) in map.entries() {
            let position = position.then(name(key));
            match self.find(position, |search| search.try_without(map, (key, value))) {
                Some(TrialResult::Default(length, default))
                    if length == value.bytes().len() && default == digest_of(value) =>
                {
                    at_default.push((key, value));
                }
                _ => self.enter(Step::Entry(key), value, position.then(Digest::NIL)),
            }
        }
        if !at_default.is_empty() {
            self.edits.extend(removal(self.payload, map, &at_default));
        }
    }

    fn find(
        &mut self,
        position: Digest,
        trial: impl FnOnce(&Self) -> Option<TrialResult>,
    ) -> Option<TrialResult> {
        let key = (self.message.id, position.0);
        if let Some(known) = TRIAL_RESULTS.with_borrow(|results| results.get(&key).copied()) {
            return Some(known);
        }
        if self.undecided.contains(&position.0) {
            return None;
        }
        self.trials_left = self.trials_left.checked_sub(1)?;
        let Some(result) = trial(self) else {
            self.undecided.insert(position.0);
            return None;
        };
        TRIAL_RESULTS.with_borrow_mut(|results| {
            if results.len() >= MAX_TRIAL_RESULTS {
                results.clear();
            }
            results.insert(key, result);
        });
        Some(result)
    }

    fn try_without_entries(&self, map: RawValue<'_>) -> TrialResult {
        let entries: Vec<_> = map.entries().collect();
        let Some(rewritten) = self.rewrite_without(self.payload, map, &entries) else {
            return TrialResult::Struct;
        };
        let stays_empty = self.follow_route(&rewritten).is_none_or(RawValue::is_empty);
        if stays_empty { TrialResult::Collection } else { TrialResult::Struct }
    }

    /// `None` if the trial decoding is inconclusive.
    fn try_without(
        &self,
        map: RawValue<'_>,
        field: (RawValue<'_>, RawValue<'_>),
    ) -> Option<TrialResult> {
        let Some(rewritten) = self.rewrite_without(self.payload, map, &[field]) else {
            return Some(TrialResult::NoDefault);
        };
        let map = self.follow_route(&rewritten)?;
        let Some((key, value)) = entry(map, field.0) else { return Some(TrialResult::NoDefault) };
        // In a set, the route may now lead to another item. And a default may be random.
        let again = self.rewrite_without(&rewritten, map, &[(key, value)])?;
        (digest(&again) == digest(&rewritten))
            .then(|| TrialResult::Default(value.bytes().len(), digest_of(value)))
    }

    fn rewrite_without(
        &self,
        payload: &[u8],
        map: RawValue<'_>,
        entries: &[(RawValue<'_>, RawValue<'_>)],
    ) -> Option<Vec<u8>> {
        (self.message.rewrite)(&edited(payload, removal(payload, map, entries)))
    }

    fn follow_route<'p>(&self, payload: &'p [u8]) -> Option<RawValue<'p>> {
        self.route.iter().try_fold(RawValue::root(payload), |value, step| match *step {
            Step::Element(index) => value.elements().nth(index),
            Step::Entry(key) => entry(value, key).map(|(_, value)| value),
        })
    }
}

fn entry<'p>(map: RawValue<'p>, key: RawValue<'_>) -> Option<(RawValue<'p>, RawValue<'p>)> {
    map.entries().find(|(own_key, _)| own_key.bytes() == key.bytes())
}

fn digest_of(value: RawValue<'_>) -> u64 {
    digest(&[&[ESCAPE, EXTENDED], value.bytes()].concat())
}

/// The edits that take these entries out of a map.
fn removal(
    payload: &[u8],
    map: RawValue<'_>,
    entries: &[(RawValue<'_>, RawValue<'_>)],
) -> Vec<Edit> {
    let start = |value: RawValue<'_>| payload.len() - value.offset_from_end();
    let Some((first, _)) = map.entries().next() else { return Vec::new() };
    let left = (map.entries().count() - entries.len()) as u32;
    let head = (start(map)..start(first), [&[MAP][..], &left.to_be_bytes()].concat());
    let gaps = entries.iter().map(|&(key, value)| start(key)..start(value) + value.bytes().len());
    gaps.map(|gap| (gap, Vec::new())).chain([head]).collect()
}

/// The edits must not overlap.
fn edited(payload: &[u8], mut edits: Vec<Edit>) -> Vec<u8> {
    edits.sort_unstable_by_key(|(old, _)| old.start);
    let mut result = Vec::with_capacity(payload.len());
    let mut done = 0;
    for (old, new) in edits {
        result.extend_from_slice(&payload[done..old.start]);
        result.extend(new);
        done = old.end;
    }
    result.extend_from_slice(&payload[done..]);
    result
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeSet, HashMap};

    use serde::de::DeserializeOwned;
    use serde::{Deserialize, Serialize};
    use serde_json::{Value, json};

    use crate::base::codec;
    use crate::base::codec::digest::defaults::*;

    fn short<M: Serialize + DeserializeOwned + 'static>(message: Value) -> Value {
        let rewrite = |payload: &[u8]| codec::encode(&codec::decode::<M>(payload).ok()?).ok();
        let payload = codec::encode(&message).unwrap();
        let short = MessageType { id: TypeId::of::<M>(), rewrite }.without_defaults(&payload);
        codec::decode(&short.unwrap()).unwrap()
    }

    #[derive(PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
    struct Count {
        #[serde(default)]
        n: u8,
    }

    #[derive(Serialize, Deserialize)]
    #[serde(tag = "by")]
    enum Payment {
        Cash { cents: u8, tip: Option<u8> },
        Card(Count),
    }

    #[test]
    fn defaults_are_found_in_maps_and_tagged_enums() {
        let full =
            json!({"a": {"by": "Cash", "cents": 0, "tip": null}, "b": {"by": "Card", "n": 0}});
        let expected = json!({"a": {"by": "Cash", "cents": 0}, "b": {"by": "Card"}});
        assert_eq!(short::<HashMap<String, Payment>>(full), expected);
    }

    #[test]
    fn the_default_of_one_variant_is_not_taken_for_that_of_another() {
        #[derive(Serialize, Deserialize)]
        #[serde(tag = "by")]
        enum Amount {
            Optional(Count),
            Required { n: u8 },
        }
        assert_eq!(short::<Amount>(json!({"by": "Optional", "n": 0})), json!({"by": "Optional"}));
        let required = json!({"by": "Required", "n": 0});
        assert_eq!(short::<Amount>(required.clone()), required);
    }

    #[test]
    fn nothing_else_is_taken_for_a_default() {
        let data = json!({"a": null, "b": {"c": 0, "d": []}});
        assert_eq!(short::<Value>(data.clone()), data);
        let set = json!([{"n": 1}, {"n": 2}]);
        assert_eq!(short::<BTreeSet<Count>>(set.clone()), set);
        assert_eq!(short::<Option<Count>>(json!({"n": 0})), json!({}));
    }
}
