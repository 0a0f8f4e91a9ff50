//! Remembers that Flock has refused a method something for a reason that passes by itself.
//!
//! The method's `Err` can't tell: it has a type of the user's, and a `MethodError` is only a text. So
//! Flock takes any `Err` after such a refusal for its consequence, and doesn't make it final.

use std::cell::Cell;

/// The number of the turn that has met the refusal.
#[derive(Default)]
pub(super) struct PassingRefusal(Cell<Option<u64>>);

impl PassingRefusal {
    pub(super) fn note(&self, turn: u64) {
        self.0.set(Some(turn));
    }

    /// Whether this turn has met a refusal since the last call.
    #[inline]
    pub(super) fn take(&self, turn: impl FnOnce() -> u64) -> bool {
        self.0.take().is_some_and(|noted| noted == turn())
    }
}
