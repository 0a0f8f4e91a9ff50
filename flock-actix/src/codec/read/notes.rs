//! What the decoder notices about the way in which a type reads its values.

use std::cell::Cell;

use crate::codec::read::element_sizes::ElementSizes;

thread_local! {
    /// Of the thread, so that the values embedded in a message count, too.
    static DOUBTS: Cell<u8> = const { Cell::new(0) };
}

const IGNORED: u8 = 1;
const BUFFERED: u8 = 2;

/// Signs that a type may have dropped a value. Without one, it hasn't.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Doubts(u8);

/// Collects the doubts about all that this thread decodes.
pub(crate) struct Watch(u8);

/// How the values of one payload were read, by their [places](super::raw::Raw::place). Each list is in
/// the payload's order.
#[derive(Default)]
pub(in crate::codec) struct Notes {
    pub(super) ignored: Vec<usize>,
    /// Values that were read without a type. serde buffers them for `flatten`, `tag` and `untagged`, and
    /// drops them unseen.
    pub(super) buffered: Vec<usize>,
    /// Structs, with the names and aliases of their fields.
    pub(super) structs: Vec<(usize, &'static [&'static str])>,
    pub(in crate::codec) elements: ElementSizes,
}

impl Watch {
    #[inline]
    pub(crate) fn begin() -> Self {
        Self(DOUBTS.replace(0))
    }

    #[inline]
    pub(crate) fn end(self) -> Option<Doubts> {
        Some(Doubts(DOUBTS.replace(self.0))).filter(|doubts| doubts.0 != 0)
    }
}

impl Doubts {
    #[inline]
    pub(super) fn raise_ignored() {
        DOUBTS.set(DOUBTS.get() | IGNORED);
    }

    #[inline]
    pub(super) fn raise_buffered() {
        DOUBTS.set(DOUBTS.get() | BUFFERED);
    }

    pub(crate) const fn has_ignored(self) -> bool {
        self.0 & IGNORED != 0
    }

    pub(in crate::codec) const fn has_buffered(self) -> bool {
        self.0 & BUFFERED != 0
    }
}

impl Notes {
    pub(in crate::codec) fn is_ignored(&self, place: usize) -> bool {
        self.ignored.binary_search_by(|noted| place.cmp(noted)).is_ok()
    }

    pub(in crate::codec) fn is_buffered(&self, place: usize) -> bool {
        self.buffered.binary_search_by(|noted| place.cmp(noted)).is_ok()
    }

    pub(in crate::codec) fn fields(&self, place: usize) -> Option<&'static [&'static str]> {
        let found = self.structs.binary_search_by(|noted| place.cmp(&noted.0));
        found.ok().map(|at| self.structs[at].1)
    }
}
