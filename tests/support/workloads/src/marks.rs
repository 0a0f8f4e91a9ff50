//! A set that the birds of one nest share. No turn undoes a change of it, and it ends with the nest.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

#[derive(Clone, Default)]
pub(crate) struct Marks<T>(Arc<Mutex<BTreeSet<T>>>);

impl<T> Marks<T> {
    pub(crate) fn lock(&self) -> MutexGuard<'_, BTreeSet<T>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
