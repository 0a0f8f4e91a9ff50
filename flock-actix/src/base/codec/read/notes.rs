//! What the decoder notices about the way in which a type reads its values.

use std::cell::Cell;

use crate::base::codec::read::element_sizes::ElementSizes;

thread_local! {
    /// Thread-local, so that the decoding of the values embedded in a message counts, too.
    static LOSS_HINTS: Cell<u8> = const { Cell::new(0) };
}

const IGNORED: u8 = 1;
const BUFFERED: u8 = 2;

/// Signs that a type may have dropped a value. If there is none, it has dropped nothing.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LossHints(u8);

/// Collects the hints from all that this thread decodes between `begin` and `end`.
pub(crate) struct HintCollector(u8);

/// How the values of one payload were read, by their [offsets](super::raw::RawValue::offset_from_end). Each list is
/// in the payload's order.
#[derive(Default)]
pub(in crate::base::codec) struct DecodeNotes {
    pub(super) ignored: Vec<usize>,
    /// Values that were read without a type. serde buffers them for `flatten`, `tag` and `untagged`, and
    /// drops them unseen.
    pub(super) buffered: Vec<usize>,
    /// The names of variants that their enums don't list.
    pub(super) unlisted: Vec<usize>,
    /// Structs, with the names and aliases of their fields.
    pub(super) structs: Vec<(usize, &'static [&'static str])>,
    pub(in crate::base::codec) elements: ElementSizes,
}

impl HintCollector {
    #[inline]
    pub(crate) fn begin() -> Self {
        Self(LOSS_HINTS.replace(0))
    }

    #[inline]
    pub(crate) fn end(self) -> Option<LossHints> {
        Some(LossHints(LOSS_HINTS.replace(self.0))).filter(|hints| hints.0 != 0)
    }
}

impl LossHints {
    #[inline]
    pub(super) fn raise_ignored() {
        LOSS_HINTS.set(LOSS_HINTS.get() | IGNORED);
    }

    #[inline]
    pub(super) fn raise_buffered() {
        LOSS_HINTS.set(LOSS_HINTS.get() | BUFFERED);
    }

    pub(crate) const fn has_ignored(self) -> bool {
        self.0 & IGNORED != 0
    }

    pub(in crate::base::codec) const fn has_buffered(self) -> bool {
        self.0 & BUFFERED != 0
    }
}

impl DecodeNotes {
    pub(in crate::base::codec) fn is_ignored(&self, offset_from_end: usize) -> bool {
        self.ignored.binary_search_by(|noted| offset_from_end.cmp(noted)).is_ok()
    }

    pub(in crate::base::codec) fn is_buffered(&self, offset_from_end: usize) -> bool {
        self.buffered.binary_search_by(|noted| offset_from_end.cmp(noted)).is_ok()
    }

    pub(in crate::base::codec) fn is_unlisted(&self, offset_from_end: usize) -> bool {
        self.unlisted.binary_search_by(|noted| offset_from_end.cmp(noted)).is_ok()
    }

    /// The offset of each struct, with the names and aliases of its fields.
    pub(in crate::base::codec) fn structs(
        &self,
    ) -> impl Iterator<Item = (usize, &'static [&'static str])> {
        self.structs.iter().copied()
    }

    /// The offsets of the structs that have these fields.
    pub(in crate::base::codec) fn structs_with(
        &self,
        fields: &[&str],
    ) -> impl Iterator<Item = usize> {
        self.structs.iter().filter(move |noted| noted.1 == fields).map(|noted| noted.0)
    }

    pub(in crate::base::codec) fn fields(
        &self,
        offset_from_end: usize,
    ) -> Option<&'static [&'static str]> {
        let found = self.structs.binary_search_by(|noted| offset_from_end.cmp(&noted.0));
        found.ok().map(|at| self.structs[at].1)
    }
}
