//! Carries the unknown fields of a payload into the next encoding of its value.
//!
//! A field stays at its path: in the same field of a struct, the same entry of a map, and the same variant. It is
//! removed together with the value that holds it. In a list, a position proves nothing, because an element may have
//! been removed and another added. So only an element that is unchanged and has no duplicate keeps its fields.

use std::collections::{BTreeSet, HashMap};

use bytes::Bytes;

use crate::base::codec::digest::digest;
use crate::base::codec::format::Format;
use crate::base::codec::read::raw::RawValue;
use crate::base::codec::unknown::{Unknown, VariantBy, digest_of_keys, names_of, write_map_head};
use crate::base::codec::write::value::Writable;
use crate::base::codec::write::write_value;

pub(crate) struct Merged {
    /// The next encoding with the fields that have stayed. `None` if none has.
    pub(crate) kept: Option<Unknown>,
    /// The non-empty fields that couldn't be carried over, although the value that held them may still be there.
    pub(crate) lost: BTreeSet<String>,
}

struct Merge<'a> {
    old: &'a Unknown,
    out: Vec<u8>,
    fields: Vec<usize>,
    variants: Vec<(usize, VariantBy)>,
    lost: BTreeSet<String>,
}

/// The elements of the old and the new list that are equal without their unknown fields.
#[derive(Default)]
struct Equals<'a> {
    old: Vec<RawValue<'a>>,
    new: usize,
}

impl Unknown {
    /// `encoded` is the encoding of `value`, which has the type that lacks these fields.
    pub(crate) fn merge_into(&self, value: &dyn Writable, encoded: &[u8]) -> Merged {
        let mut extended = Vec::new();
        // Some types have another form in each format, and the type of an unknown field can't be asked.
        let encoded = match (Format::of(&self.payload), Format::of(encoded)) {
            (old, new) if old == new => encoded,
            (Format::Extended, _)
                if write_value(&mut extended, Format::Extended, value).is_ok() =>
            {
                &extended
            }
            _ => return self.all_lost(),
        };
        let root = RawValue::root(encoded);
        let mut merge = Merge {
            old: self,
            out: encoded[..encoded.len() - root.offset_from_end()].to_vec(),
            fields: Vec::new(),
            variants: Vec::new(),
            lost: BTreeSet::new(),
        };
        merge.write(RawValue::root(&self.payload), root);
        let Merge { out, fields, variants, lost, .. } = merge;
        let kept = Self { payload: Bytes::from(out), fields, variants };
        Merged { kept: Some(kept).filter(|kept| !kept.fields.is_empty()), lost }
    }

    pub(crate) fn all_lost(&self) -> Merged {
        Merged { kept: None, lost: self.names() }
    }
}

impl<'a> Merge<'a> {
    fn write(&mut self, old: RawValue<'a>, new: RawValue<'_>) {
        match (old.is_map(), new.is_map()) {
            _ if !self.old.has_field_in(old) => self.copy(new),
            (true, true) => self.write_map(old, new),
            (false, false) => self.write_list(old, new),
            _ => self.copy(new),
        }
    }

    fn write_map(&mut self, old: RawValue<'a>, new: RawValue<'_>) {
        let position = self.old.position(old);
        if let Ok(at) = self.old.variants.binary_search_by_key(&position, |(map, _)| *map) {
            let by = self.old.variants[at].1;
            if !self.is_same_variant(by, old, new) {
                self.lose(old);
                return self.copy(new);
            }
            self.variants.push((self.out.len(), by));
        }
        let mut unknown = Vec::new();
        let mut holders = HashMap::new();
        for (key, value) in old.entries() {
            if !self.old.is_field(key) {
                holders.extend(self.old.has_field_in(value).then(|| (key.bytes(), value)));
            } else if new.entries().all(|(own, _)| own.bytes() != key.bytes()) {
                unknown.push((key, value));
            }
        }
        write_map_head(new.entries().count() + unknown.len(), &mut self.out);
        for (key, value) in new.entries() {
            self.copy(key);
            match holders.get(key.bytes()) {
                Some(holder) => self.write(*holder, value),
                None => self.copy(value),
            }
        }
        for (key, value) in unknown {
            self.fields.push(self.out.len());
            self.copy(key);
            self.copy(value);
        }
    }

    fn is_same_variant(&self, by: VariantBy, old: RawValue<'_>, new: RawValue<'_>) -> bool {
        let tag = |map: RawValue<'_>| map.entries().next().map(|(_, tag)| tag.fingerprint());
        match by {
            VariantBy::Tag => tag(old) == tag(new),
            VariantBy::Keys => {
                digest_of_keys(self.old.known_entries(old)) == digest_of_keys(new.entries())
            }
        }
    }

    fn write_list(&mut self, old: RawValue<'a>, new: RawValue<'_>) {
        let mut equals = HashMap::<u64, Equals<'a>>::new();
        for element in old.elements() {
            let mut known = Vec::new();
            self.old.copy_known(element, &mut known);
            equals.entry(digest(&known)).or_default().old.push(element);
        }
        let digests: Vec<_> = new.elements().map(|element| digest(element.bytes())).collect();
        digests.iter().for_each(|digest| equals.entry(*digest).or_default().new += 1);
        if digests.is_empty() {
            return self.copy(new);
        }
        self.out.extend_from_slice(new.head());
        for (element, digest) in new.elements().zip(digests) {
            match &equals[&digest] {
                Equals { old, new: 1 } if old.len() == 1 => self.write(old[0], element),
                _ => self.copy(element),
            }
        }
        // Otherwise an element that is gone may have changed, instead of being removed.
        let only_shrinks = equals.values().all(|equal| equal.new <= equal.old.len());
        for Equals { old, new } in equals.into_values() {
            let is_kept = old.len() == 1 && new == 1;
            let is_removed = new == 0 && only_shrinks;
            if !is_kept && !is_removed {
                old.into_iter().for_each(|element| self.lose(element));
            }
        }
    }

    fn copy(&mut self, value: RawValue<'_>) {
        self.out.extend_from_slice(value.bytes());
    }

    fn lose(&mut self, holder: RawValue<'a>) {
        self.lost.append(&mut names_of(self.old.fields_in(holder)));
    }
}
