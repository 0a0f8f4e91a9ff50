//! The fields of a payload that a type doesn't know. A build keeps them when it writes the value again, so that
//! another build finds them.
//!
//! - `find`: finds them.
//! - `merge`: carries them into the value's next encoding.

mod find;
mod merge;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use bytes::Bytes;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use crate::base::codec::loss::shown_name;
use crate::base::codec::read::raw::RawValue;
pub(crate) use crate::base::codec::unknown::merge::Merged;
use crate::base::collections::SortedSet;

/// A payload with at least one unknown field. Positions count from its start, and each list is sorted by them.
#[derive(Clone, Debug)]
pub(crate) struct Unknown {
    payload: Bytes,
    /// The positions of the fields' keys.
    fields: Vec<usize>,
    /// The maps around those fields that may be variants of an enum.
    variants: Vec<(usize, VariantBy)>,
}

/// What tells the variant of an enum that is encoded like a struct.
#[derive(Clone, Copy, Debug)]
enum VariantBy {
    /// The first entry.
    Tag,
    /// Only the names of its fields, as with `untagged` and `flatten`.
    Keys,
}

/// One unknown field.
#[derive(Clone, Copy)]
struct Field<'a> {
    owner: RawValue<'a>,
    key: RawValue<'a>,
    value: RawValue<'a>,
    is_in_list: bool,
}

impl Unknown {
    pub(crate) const fn payload(&self) -> &Bytes {
        &self.payload
    }

    /// The payload without the unknown fields.
    pub(crate) fn known_part(&self) -> Bytes {
        let root = RawValue::root(&self.payload);
        let mut known = self.payload[..self.position(root)].to_vec();
        self.copy_known(root, &mut known);
        known.into()
    }

    /// The fields that have a value. Nil and empty collections don't count.
    pub(crate) fn names(&self) -> BTreeSet<String> {
        names_of(self.all())
    }

    /// Those of [`Self::names`] that are lost when an element of a list changes.
    pub(crate) fn names_in_lists(&self) -> BTreeSet<String> {
        names_of(self.all().into_iter().filter(|field| field.is_in_list))
    }

    /// Whether all fields with a value belong to the outermost struct. No change of the value loses those, unless it
    /// is an `Option` that becomes `None`.
    pub(crate) fn are_outermost(&self) -> bool {
        let root = RawValue::root(&self.payload).offset_from_end();
        let is_outermost = |field: &Field<'_>| field.owner.offset_from_end() == root;
        self.variants.is_empty()
            && self.all().iter().all(|field| is_outermost(field) || field.value.is_empty())
    }

    /// A hash of the fields' names and structs, and one that also covers their values. Repeats don't count.
    pub(crate) fn digests(&self) -> (u64, u64) {
        let mut names = SortedSet::new();
        let mut values = SortedSet::new();
        for Field { owner, key, value, .. } in self.all() {
            let name = xxh3_64_with_seed(key.bytes(), digest_of_keys(owner.entries()));
            names.insert(name);
            values.insert(xxh3_64_with_seed(value.bytes(), name));
        }
        let sum = |hashes: SortedSet<u64>| hashes.into_iter().fold(0, u64::wrapping_add);
        (sum(names), sum(values))
    }

    fn all(&self) -> Vec<Field<'_>> {
        self.fields_in(RawValue::root(&self.payload))
    }

    fn fields_in<'a>(&self, value: RawValue<'a>) -> Vec<Field<'a>> {
        let mut fields = Vec::new();
        self.collect(value, false, &mut fields);
        fields
    }

    fn collect<'a>(&self, owner: RawValue<'a>, is_in_list: bool, fields: &mut Vec<Field<'a>>) {
        if !self.has_field_in(owner) {
            return;
        }
        owner.elements().for_each(|element| self.collect(element, true, fields));
        for (key, value) in owner.entries() {
            if self.is_field(key) {
                fields.push(Field { owner, key, value, is_in_list });
            } else {
                self.collect(value, is_in_list, fields);
            }
        }
    }

    fn copy_known(&self, value: RawValue<'_>, out: &mut Vec<u8>) {
        if !self.has_field_in(value) {
            return out.extend_from_slice(value.bytes());
        }
        if !value.is_map() {
            out.extend_from_slice(value.head());
            return value.elements().for_each(|element| self.copy_known(element, out));
        }
        write_map_head(self.known_entries(value).count(), out);
        for (key, value) in self.known_entries(value) {
            out.extend_from_slice(key.bytes());
            self.copy_known(value, out);
        }
    }

    fn known_entries<'a>(
        &self,
        map: RawValue<'a>,
    ) -> impl Iterator<Item = (RawValue<'a>, RawValue<'a>)> {
        map.entries().filter(|(key, _)| !self.is_field(*key))
    }

    fn is_field(&self, key: RawValue<'_>) -> bool {
        self.fields.binary_search(&self.position(key)).is_ok()
    }

    fn has_field_in(&self, value: RawValue<'_>) -> bool {
        let start = self.position(value);
        let next = self.fields.get(self.fields.partition_point(|field| *field < start));
        next.is_some_and(|field| *field < start + value.bytes().len())
    }

    const fn position(&self, value: RawValue<'_>) -> usize {
        self.payload.len() - value.offset_from_end()
    }
}

fn names_of<'a>(fields: impl IntoIterator<Item = Field<'a>>) -> BTreeSet<String> {
    let with_values = fields.into_iter().filter(|field| !field.value.is_empty());
    with_values.map(|field| shown_name(field.key.text()).to_owned()).collect()
}

fn digest_of_keys<'a>(entries: impl Iterator<Item = (RawValue<'a>, RawValue<'a>)>) -> u64 {
    entries.map(|(key, _)| xxh3_64(key.bytes())).fold(0, u64::wrapping_add)
}

/// The decoder takes only the shortest form for a variant, so a short map must get that.
fn write_map_head(entries: usize, out: &mut Vec<u8>) {
    const SHORT_MAP: u8 = 0x80;
    const LONG_MAP: u8 = 0xdf;
    if entries < 16 {
        out.push(SHORT_MAP | entries as u8);
    } else {
        out.push(LONG_MAP);
        out.extend((entries as u32).to_be_bytes());
    }
}
