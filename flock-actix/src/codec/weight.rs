//! Estimates how much memory a value takes. Its encoding says little about that: a string of three letters
//! has 4 bytes there, and 56 in memory.

use serde::Serialize;

use crate::codec::walk::{Content, Visitor, Walk, Walkable};
use crate::runtime::panics::caught;

/// The pointer, the length and the capacity of a string or a collection.
const HANDLE: usize = 3 * size_of::<usize>();

/// Fields that serde skips aren't counted. If the value's `Serialize` fails, neither is the rest.
pub(crate) fn weigh<T: Serialize>(value: &T) -> usize {
    weigh_parts(value)
}

fn weigh_parts(value: &dyn Walkable<Sum>) -> usize {
    let mut walk = Walk(Sum(0));
    let _ = caught(|| value.show(&mut walk));
    let Walk(Sum(bytes)) = walk;
    // For padding, and for the spare capacity of collections.
    bytes + bytes / 4
}

fn allocation(bytes: usize) -> usize {
    if bytes == 0 { 0 } else { (bytes + 8).next_multiple_of(16).max(32) }
}

struct Sum(usize);

impl Visitor for Sum {
    fn on_content(&mut self, content: Content) {
        self.0 += match content {
            Content::Scalar(bytes) => bytes,
            Content::Bytes(length) => HANDLE + allocation(length),
            // `None` is as large as the value that it lacks, which is unknown.
            Content::None => HANDLE,
            Content::Variant => 8,
            Content::List => HANDLE + 16,
            Content::Map => HANDLE + 64,
            Content::Nothing => 0,
        };
    }
}
