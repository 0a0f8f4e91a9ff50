//! Decodes the contents of lists and maps.
//!
//! One type serves lists, byte lists and maps. Each further type would compile a struct's decoder again,
//! with the decoders of all its fields.

use serde::de::{DeserializeSeed, MapAccess, SeqAccess};

use crate::base::codec::format::{Depth, Error};
use crate::base::codec::read::{Head, Input, Reader};

/// Each byte as MessagePack's `uint 8`.
static NUMBERS: [[u8; 2]; 256] = {
    let mut numbers = [[0xcc, 0]; 256];
    let mut byte = 0;
    while byte < numbers.len() {
        numbers[byte][1] = byte as u8;
        byte += 1;
    }
    numbers
};

#[cold]
pub(super) fn extra_elements(count: usize) -> Error {
    Error::new(format!("a list or map has {count} extra elements"))
}

/// A list or map that is being decoded.
pub(super) struct Parts<'r, 'de> {
    input: &'r mut Input<'de>,
    /// The nesting depth of the values inside this list or map.
    depth: Depth,
    /// How many values the enclosing lists and maps still expect after this list or map.
    expected_after: u32,
    /// How many values of the list or map have not been decoded yet.
    left: u32,
    /// The rest of a byte list, whose `left` is 0.
    bytes: &'de [u8],
}

impl<'r, 'de> Parts<'r, 'de> {
    /// Begins the list or map with this head. A byte list keeps an input of its own in `spare`.
    #[inline]
    pub(super) fn begin(
        Reader { input, depth, expected_after }: Reader<'r, 'de>,
        head: &Head<'de>,
        spare: &'r mut Option<Input<'de>>,
    ) -> Result<Self, Error> {
        let left = match *head {
            Head::Map(entries) => entries.saturating_mul(2),
            Head::List(len) => len,
            Head::ByteList(bytes) => {
                let input = spare.insert(Input { rest: &[], format: input.format, notes: None });
                return Ok(Self { input, depth, expected_after: 0, left: 0, bytes });
            }
            _ => 0,
        };
        if expected_after.saturating_add(left) as usize > input.rest.len() {
            return Err(Error::new("it claims to have more values than bytes"));
        }
        Ok(Self { input, depth: depth.in_list()?, expected_after, left, bytes: &[] })
    }

    #[inline]
    pub(super) const fn has_more(&self) -> bool {
        self.unread() > 0
    }

    #[cold]
    pub(super) fn too_many(&self) -> Error {
        extra_elements(self.unread())
    }

    #[inline]
    const fn unread(&self) -> usize {
        self.left as usize + self.bytes.len()
    }

    #[inline]
    fn note_element(&self, size: usize) {
        self.input.note(|notes, _| notes.elements.on_element(size * usize::from(self.has_more())));
    }

    #[inline]
    fn note_key(&self, size: usize) {
        self.input.note(|notes, _| notes.elements.on_key(size));
    }

    #[inline]
    fn note_value(&self, size: usize) {
        self.input.note(|notes, _| notes.elements.on_value(size, self.left == 1));
    }

    #[inline]
    fn next(&mut self) -> Option<Reader<'_, 'de>> {
        self.left = self.left.checked_sub(1)?;
        Some(Reader {
            input: self.input,
            depth: self.depth,
            expected_after: self.expected_after + self.left,
        })
    }

    #[inline]
    fn next_of_list(&mut self) -> Option<Reader<'_, 'de>> {
        if self.left == 0 {
            self.input.rest = &NUMBERS[usize::from(*self.bytes.split_off_first()?)];
            self.left = 1;
        }
        self.next()
    }
}

#[inline]
fn read_if_any<'de, T: DeserializeSeed<'de>>(
    next: Option<Reader<'_, 'de>>,
    seed: T,
) -> Result<Option<T::Value>, Error> {
    let Some(reader) = next else { return Ok(None) };
    // `Result::map` would be two more functions to compile for each type.
    match seed.deserialize(reader) {
        Ok(value) => Ok(Some(value)),
        Err(error) => Err(error),
    }
}

impl<'de> SeqAccess<'de> for &mut Parts<'_, 'de> {
    type Error = Error;

    #[inline]
    fn next_element_seed<T: DeserializeSeed<'de>>(
        &mut self,
        seed: T,
    ) -> Result<Option<T::Value>, Error> {
        self.note_element(size_of::<T::Value>());
        read_if_any(self.next_of_list(), seed)
    }

    #[inline]
    fn size_hint(&self) -> Option<usize> {
        Some(self.unread())
    }
}

impl<'de> MapAccess<'de> for &mut Parts<'_, 'de> {
    type Error = Error;

    #[inline]
    fn next_key_seed<K: DeserializeSeed<'de>>(
        &mut self,
        seed: K,
    ) -> Result<Option<K::Value>, Error> {
        self.note_key(size_of::<K::Value>());
        read_if_any(self.next(), seed)
    }

    #[inline]
    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, Error> {
        self.note_value(size_of::<V::Value>());
        match self.next() {
            Some(reader) => seed.deserialize(reader),
            None => Err(Error::new("a map has a key without a value")),
        }
    }

    #[inline]
    fn size_hint(&self) -> Option<usize> {
        Some(self.left as usize / 2)
    }
}
