//! `continues` in `#[view]`: a view writes the rows of an earlier version, in place of rows of its own.
//!
//! Only the check can tell that the rows are the same, so it makes the text. That text is bound to the
//! view's code, so that it can't outlast a change that makes other rows.

use std::fmt;

use crate::durable::views::key::shape;
use crate::store::views::ViewId;

/// The three parts of the text.
#[derive(Clone, Copy, Debug)]
pub struct Continuation {
    /// The id of the version in the store.
    pub id: u64,
    /// A hash of the flock's name. In any other flock, the view has its own id.
    pub flock: u32,
    /// A part of the hash of the view that the check has compared.
    pub code: u32,
}

/// What a view's `continues` means in one flock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Continues {
    Nothing,
    Version(ViewId),
    /// The view has changed since the check.
    Outdated,
}

pub(crate) const OUTDATED: &str = "it has changed since its `continues` was written. Run the check of this \
                                   build: it gives a new text if the rows are still the same. Otherwise \
                                   remove `continues`";

impl Continuation {
    pub(crate) const fn new(ViewId(id): ViewId, flock: &str, code: u64) -> Self {
        Self { id: id.cast_unsigned(), flock: shape(flock, &[]) as u32, code: code as u32 }
    }
}

impl Continues {
    /// `code` is the hash of the view as it is now.
    pub(super) fn of(all: &[Continuation], flock: &str, code: u64) -> Self {
        if all.iter().any(|it| it.code != code as u32) {
            return Self::Outdated;
        }
        let own = all.iter().find(|it| it.flock == shape(flock, &[]) as u32);
        own.map_or(Self::Nothing, |it| Self::Version(ViewId(it.id.cast_signed())))
    }
}

impl fmt::Display for Continuation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}-{:08x}-{:08x}", self.id, self.flock, self.code)
    }
}
