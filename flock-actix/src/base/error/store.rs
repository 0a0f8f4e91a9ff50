//! How an operation of a store fails.

use flock_proto::{BirdName, Shown};

/// Why an operation of a [`Store`](crate::store::Store) failed. The text says what to do, and never
/// contains a password.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", Shown(text))]
pub struct StoreError {
    kind: StoreErrorKind,
    text: String,
    culprits: Option<Box<[BirdName]>>,
    /// Whether the store works, but its user lacks the permissions for views.
    pub(crate) forbids_views: bool,
}

/// The kind of a [`StoreError`], which says whether anything was written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum StoreErrorKind {
    /// The store can't be reached, is busy or is full. Nothing was written, and a later attempt may
    /// succeed.
    Unavailable,
    /// The store didn't confirm a write. The write may have been applied, or may still be applied.
    ///
    /// A back end that can't tell must return this kind, and never `Unavailable`.
    OutcomeUnknown,
    /// The store can't be used until somebody changes a setting: the URL, a password or a
    /// permission is wrong, or the data isn't Flock's or has a newer format. Nothing was written.
    Misconfigured,
    /// The stored data is damaged. Nothing was written.
    Corrupt,
}

impl StoreError {
    /// Makes an error. `text` is shown in logs, in errors of calls and on the dashboard.
    pub fn new(kind: StoreErrorKind, text: impl Into<String>) -> Self {
        Self { kind, text: text.into(), culprits: None, forbids_views: false }
    }

    /// Says that the store works, and that this batch has caused the error. `birds` names the birds whose rows are
    /// the cause. Pass none if the cause is the batch's size, or a row that the store can't identify.
    ///
    /// Flock then reports no outage of its commits. It retries these birds separately from the others. If no bird is
    /// named, Flock halves the batch.
    #[must_use]
    pub fn due_to(self, birds: impl IntoIterator<Item = BirdName>) -> Self {
        Self { culprits: Some(birds.into_iter().collect()), ..self }
    }

    /// The birds that were passed to [`due_to`](Self::due_to), if it was called.
    pub fn culprits(&self) -> Option<&[BirdName]> {
        self.culprits.as_deref()
    }

    /// Whether a smaller batch may succeed. That includes corruption, which may affect only one page of the database,
    /// and an unknown outcome, which may be a timeout.
    pub(crate) const fn may_be_due_to_batch(&self) -> bool {
        self.culprits.is_some()
            || matches!(self.kind, StoreErrorKind::Corrupt | StoreErrorKind::OutcomeUnknown)
    }

    /// Puts the store's name in front of the text.
    #[cfg(any(feature = "postgres", feature = "sqlite-system"))]
    pub(crate) fn of(self, store: impl std::fmt::Display) -> Self {
        Self { text: format!("{store}: {self}"), ..self }
    }

    #[cfg(feature = "postgres")]
    pub(crate) fn and(self, sentence: impl std::fmt::Display) -> Self {
        Self { text: format!("{}. {sentence}", self.text), ..self }
    }

    /// Returns the error's kind, which says whether anything was written.
    pub const fn kind(&self) -> StoreErrorKind {
        self.kind
    }

    /// Whether a later attempt may succeed without an operator's help.
    pub(crate) const fn is_transient(&self) -> bool {
        matches!(self.kind, StoreErrorKind::Unavailable | StoreErrorKind::OutcomeUnknown)
    }

    #[cfg(feature = "postgres")]
    pub(crate) fn views_forbidden(text: String) -> Self {
        Self { forbids_views: true, ..Self::misconfigured(text) }
    }

    pub(crate) fn misconfigured(text: impl Into<String>) -> Self {
        Self::new(StoreErrorKind::Misconfigured, text)
    }
}
