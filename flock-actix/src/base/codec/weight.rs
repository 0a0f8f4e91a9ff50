//! Estimates how much memory a value takes. Its encoding says little about that: a string of three letters
//! has 4 bytes there, and 56 in memory.

use std::cell::RefCell;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::base::codec::read::decode_noting;
use crate::base::codec::read::notes::DecodeNotes;
use crate::base::codec::read::slot::Slot;
use crate::base::codec::walk::{Content, Visitor, Walk, Walkable};
use crate::base::runtime::panics::caught;

/// The pointer, the length and the capacity of a string or a collection.
const HANDLE: usize = 3 * size_of::<usize>();

/// `encoded` is the value's payload, if that is known. Only its decoding shows that each element of a list is as
/// large as the largest variant of its enum.
///
/// Fields that serde skips aren't counted. If the value's `Serialize` fails, neither is the rest.
pub(crate) fn weigh<T: Serialize + DeserializeOwned>(value: &T, encoded: Option<&[u8]>) -> usize {
    weigh_parts(value, encoded, &mut None::<T>)
}

fn weigh_parts(value: &dyn Walkable<Sum>, encoded: Option<&[u8]>, slot: &mut dyn Slot) -> usize {
    let mut walk = Walk(Sum::default());
    let _ = caught(|| value.show(&mut walk));
    let Walk(sum) = walk;
    let notes = RefCell::<DecodeNotes>::default();
    if let Some(encoded) = encoded.filter(|_| sum.has_collections) {
        // After an error, the walk's result remains.
        let _ = decode_noting(encoded, Some(&notes), slot);
    }
    let bytes = sum.on_heap + sum.inline.max(notes.into_inner().elements.bytes);
    // For padding, and for the spare capacity of collections.
    bytes + bytes / 4
}

fn allocation(bytes: usize) -> usize {
    if bytes == 0 { 0 } else { (bytes + 8).next_multiple_of(16).max(32) }
}

#[derive(Default)]
struct Sum {
    /// The parts within structs, enums and collections.
    inline: usize,
    /// The contents of texts.
    on_heap: usize,
    has_collections: bool,
}

impl Visitor for Sum {
    fn on_content(&mut self, content: Content) {
        self.has_collections |= matches!(content, Content::List | Content::Map);
        self.inline += match content {
            Content::Scalar(bytes) => bytes,
            Content::Bytes(length) => {
                self.on_heap += allocation(length);
                HANDLE
            }
            // `None` is as large as the value that it lacks, which is unknown.
            Content::None => HANDLE,
            Content::Variant => 8,
            Content::List => HANDLE + 16,
            Content::Map => HANDLE + 64,
            Content::Nothing => 0,
        };
    }
}
