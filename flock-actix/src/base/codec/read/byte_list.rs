//! Passes bytes to a type that expects a list, such as `Vec<u8>`.

use serde::de::{DeserializeSeed, IntoDeserializer as _, SeqAccess, Visitor};

use crate::base::codec::format::Error;
use crate::base::codec::read::parts::extra_elements;

/// Fails unless the visitor takes all bytes.
#[inline]
pub(super) fn visit<'de, V: Visitor<'de>>(bytes: &[u8], visitor: V) -> Result<V::Value, Error> {
    let mut unread = 0;
    let value = visitor.visit_seq(Elements { bytes: bytes.iter(), unread: &mut unread })?;
    if unread == 0 { Ok(value) } else { Err(extra_elements(unread)) }
}

/// The visitor owns this, so that its loop can keep the iterator in registers. It reports what is left when it is dropped.
struct Elements<'a> {
    bytes: std::slice::Iter<'a, u8>,
    unread: &'a mut usize,
}

impl<'de> SeqAccess<'de> for Elements<'_> {
    type Error = Error;

    #[inline]
    fn next_element_seed<T: DeserializeSeed<'de>>(
        &mut self,
        seed: T,
    ) -> Result<Option<T::Value>, Error> {
        self.bytes.next().map(|byte| seed.deserialize(byte.into_deserializer())).transpose()
    }

    #[inline]
    fn size_hint(&self) -> Option<usize> {
        Some(self.bytes.len())
    }
}

impl Drop for Elements<'_> {
    #[inline]
    fn drop(&mut self) {
        *self.unread = self.bytes.len();
    }
}
