//! How an operation of a store fails.

use flock_proto::Shown;

/// Why an operation of a [`Store`](super::Store) failed. The text says what to do, and never
/// contains a password.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", Shown(text))]
pub struct StoreError {
    kind: StoreErrorKind,
    text: String,
}

/// What is true after a [`StoreError`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum StoreErrorKind {
    /// The store can't be reached, is busy or is full. Nothing was written, and a later attempt may
    /// succeed.
    Unavailable,
    /// The store didn't confirm a write. It may have been applied, or may still be applied.
    OutcomeUnknown,
    /// The store can't be used until somebody changes a setting: the URL, a password or a
    /// permission is wrong, or the data isn't Flock's or has a newer format. Nothing was written.
    Misconfigured,
    /// The stored data is damaged. Nothing was written.
    Corrupt,
}

impl StoreError {
    /// Makes an error. `text` is shown in logs, in errors of calls and on the live page.
    pub fn new(kind: StoreErrorKind, text: impl Into<String>) -> Self {
        Self { kind, text: text.into() }
    }

    /// Returns what is true after this error.
    pub const fn kind(&self) -> StoreErrorKind {
        self.kind
    }

    /// Whether a later attempt may succeed although nobody has stepped in.
    pub(crate) const fn may_pass(&self) -> bool {
        matches!(self.kind, StoreErrorKind::Unavailable | StoreErrorKind::OutcomeUnknown)
    }

    pub(super) fn misconfigured(text: impl Into<String>) -> Self {
        Self::new(StoreErrorKind::Misconfigured, text)
    }
}
