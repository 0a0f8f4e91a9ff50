//! Completes a payload that lacks required fields, with their values from another value of its type.
//!
//! Only the fields without which the decoding fails are added. An absent field that has a default keeps it, because
//! `skip_serializing_if` may have left it out.

use std::cell::RefCell;
use std::collections::HashMap;

use crate::base::codec::format::Format;
use crate::base::codec::loss::shown_name;
use crate::base::codec::read::decode_noting;
use crate::base::codec::read::notes::DecodeNotes;
use crate::base::codec::read::raw::RawValue;
use crate::base::codec::value_type::ValueType;
use crate::base::codec::write::value::Writable;
use crate::base::codec::write::write_any_size;

/// Each addition costs a decoding. A field that is missing in more places belongs to the elements of a collection.
const MAX_PLACES: usize = 16;

/// Finds and adds the missing fields for one type.
pub(crate) struct MissingFields<'a> {
    pub(crate) value_type: ValueType,
    /// The fields that the program drops on purpose. `None` if it may drop any.
    pub(crate) declared: Option<&'a [&'a str]>,
}

/// The result of one decoding.
struct Trial {
    error: Option<String>,
    /// The first undeclared field that the type has skipped, as far as the decoding has got.
    unknown: Option<String>,
}

/// A map of the payload that lacks a field, by its distance from the payload's start, and the value for that field.
type Place<'a> = (usize, &'a [u8]);

impl MissingFields<'_> {
    /// The first required field that the payload lacks, if its decoding fails for that reason.
    ///
    /// # Errors
    /// The payload also has an unknown field, which suggests a rename.
    pub(crate) fn first(&self, payload: &[u8]) -> Result<Option<String>, String> {
        let trial = self.decode(payload);
        trial.missing().map(|name| trial.refuse_rename(name).map(|()| name.into())).transpose()
    }

    /// Returns the payload with the required fields that it lacks, taken from the same places in `other`.
    pub(crate) fn fill(&self, payload: &[u8], other: &dyn Writable) -> Result<Vec<u8>, String> {
        let (mut encoded, format) = (Vec::new(), Format::of(payload));
        if write_any_size(&mut encoded, format, other)?.some_became_none && format == Format::Plain
        {
            return Err(
                "its format can't hold the new fields; give them `#[serde(default)]`".into()
            );
        }
        let (mut payload, mut added) = (payload.to_vec(), Vec::<String>::new());
        let mut trial = self.decode(&payload);
        while let Some(name) = trial.missing() {
            let mut places = Vec::new();
            find_places(
                payload.len(),
                [&payload, &encoded].map(|it| RawValue::root(it)),
                name,
                &mut places,
            );
            if places.is_empty() || places.len() > MAX_PLACES {
                return Err(format!(
                    "it lacks the field `{name}` in a place for which `hatch` has no value, such as an element of a \
                     collection; give that field `#[serde(default)]`"
                ));
            }
            payload = self.add_where_required(&payload, name, places);
            added.push(name.into());
            trial = self.decode(&payload);
        }
        added.first().map_or(Ok(()), |name| trial.refuse_rename(name))?;
        trial.error.map_or(Ok(payload), Err)
    }

    /// The error doesn't say which map lacks the field. So each of several is tried without it, but one always gets it.
    fn add_where_required(
        &self,
        payload: &[u8],
        name: &str,
        mut places: Vec<Place<'_>>,
    ) -> Vec<u8> {
        // An addition shifts only the maps that begin later.
        let add = |places: &[Place<'_>]| {
            places.iter().rev().fold(payload.to_vec(), |payload, (start, value)| {
                RawValue::at(&payload, payload.len() - start).with_entry(&payload, name, value)
            })
        };
        if places.len() > 1 {
            let with_all = self.decode(&add(&places)).error;
            for index in (0..places.len()).rev() {
                let place = places.remove(index);
                if places.is_empty() || self.decode(&add(&places)).error != with_all {
                    places.insert(index, place);
                }
            }
        }
        add(&places)
    }

    fn decode(&self, payload: &[u8]) -> Trial {
        let notes = RefCell::default();
        let decoded = self.value_type.with_slot(|slot| decode_noting(payload, Some(&notes), slot));
        let notes = notes.into_inner();
        let unknown = self.declared.and_then(|declared| first_unknown(payload, &notes, declared));
        Trial { error: decoded.err().map(|error| error.text().to_owned()), unknown }
    }
}

impl Trial {
    /// serde has no other way to tell this than the text.
    fn missing(&self) -> Option<&str> {
        self.error.as_ref()?.split_once(": missing field `")?.1.strip_suffix('`')
    }

    fn refuse_rename(&self, missing: &str) -> Result<(), String> {
        let Some(unknown) = &self.unknown else { return Ok(()) };
        Err(format!(
            "it lacks the field `{missing}`, and has `{unknown}`, which this build doesn't know. If that was \
             renamed, add `#[serde(alias = {unknown:?})]`. If not, add {unknown:?} to the species' `DROPPED_FIELDS`"
        ))
    }
}

fn first_unknown(payload: &[u8], notes: &DecodeNotes, declared: &[&str]) -> Option<String> {
    notes.structs().find_map(|(offset, fields)| {
        let keys = RawValue::at(payload, offset).entries().filter_map(|(key, _)| key.text());
        let mut unknown = keys.filter(|name| !fields.contains(name) && !declared.contains(name));
        unknown.next().map(|name| shown_name(Some(name)).to_owned())
    })
}

/// Adds the maps that lack the field although their counterparts in the other value have it, outer and earlier ones first.
fn find_places<'a>(
    payload_len: usize,
    [own, other]: [RawValue<'a>; 2],
    name: &str,
    places: &mut Vec<Place<'a>>,
) {
    if !own.is_map() || !other.is_map() {
        return;
    }
    let others: HashMap<_, _> =
        other.entries().filter_map(|(key, value)| Some((key.text()?, value))).collect();
    if let Some(value) = others.get(name)
        && own.entries().all(|(key, _)| key.text() != Some(name))
    {
        places.push((payload_len - own.offset_from_end(), value.bytes()));
    }
    for (key, value) in own.entries() {
        if let Some(other) = key.text().and_then(|key| others.get(key)) {
            find_places(payload_len, [value, *other], name, places);
        }
    }
}

#[cfg(test)]
mod tests {
    use serde::de::DeserializeOwned;
    use serde::{Deserialize, Serialize};
    use serde_json::{Value, json};

    use crate::base::codec::missing::*;
    use crate::base::codec::{decode, encode, encode_plainly};

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Cart {
        items: u8,
        views: u8,
        #[serde(default)]
        lines: Vec<Limits>,
        #[serde(skip_serializing_if = "Option::is_none")]
        most: Option<u8>,
        limits: Limits,
    }

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Limits {
        most: u8,
    }

    const FRESH: Cart =
        Cart { items: 0, views: 7, lines: Vec::new(), most: Some(8), limits: Limits { most: 9 } };

    /// Checks that both formats give the same result.
    fn fill<T: Serialize + DeserializeOwned>(old: &Value, fresh: &T) -> Result<Value, String> {
        let missing = MissingFields { value_type: ValueType::of::<T>(1), declared: Some(&["old"]) };
        let [plain, extended] = [encode_plainly(old), encode(old)].map(|old| {
            let filled = missing.fill(&old.unwrap(), fresh)?;
            Ok(json!(decode::<T>(&filled).unwrap()))
        });
        assert_eq!(plain, extended);
        plain
    }

    #[test]
    fn only_required_fields_are_added_at_any_depth() {
        let new = json!({"items": 3, "views": 7, "lines": [], "limits": {"most": 9}});
        for old in [json!({"items": 3}), json!({"items": 3, "old": 1, "limits": {}})] {
            assert_eq!(fill(&old, &FRESH).as_ref(), Ok(&new));
        }
    }

    #[test]
    fn fields_are_added_to_flattened_structs() {
        #[derive(Serialize, Deserialize)]
        struct Flat {
            items: u8,
            #[serde(flatten)]
            limits: Limits,
        }
        let fresh = Flat { items: 0, limits: Limits { most: 9 } };
        assert_eq!(fill(&json!({"items": 3}), &fresh), Ok(json!({"items": 3, "most": 9})));
    }

    #[test]
    fn a_rename_an_element_and_another_type_are_refused() {
        for (old, why) in [
            (json!({"goods": 3}), "lacks the field `items`, and has `goods`"),
            (json!({"items": 3, "seen": []}), "lacks the field `views`, and has `seen`"),
            (json!({"limits": {}, "items": 3, "cap": 1}), "lacks the field `most`, and has `cap`"),
            (json!({"items": 3, "lines": [{}], "limits": {}}), "element of a collection"),
            (json!({"limits": {}, "views": "many"}), "invalid type"),
        ] {
            let error = fill(&old, &FRESH).unwrap_err();
            assert!(error.contains(why), "{old}: {error}");
        }
    }
}
