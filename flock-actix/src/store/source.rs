//! Turns a URL into a store.

use std::fmt;
use std::sync::Arc;

use crate::store::{Store, StoreError, StoreErrorKind};

/// A URL or a [`Store`], as [`Builder::store`](crate::Builder::store) takes it.
#[derive(Clone)]
pub struct StoreSource(Source);

#[derive(Clone)]
enum Source {
    Url(String),
    Store(Arc<dyn Store>),
}

impl StoreSource {
    /// Returns the store, without connecting to it.
    ///
    /// # Errors
    /// The URL is malformed, or needs a feature that is off.
    pub fn into_store(self) -> Result<Arc<dyn Store>, StoreError> {
        match self.0 {
            Source::Store(store) => Ok(store),
            Source::Url(_url) => Err(StoreError::new(
                StoreErrorKind::Misconfigured,
                "the store's URL must begin with `sqlite:` or `postgres://`",
            )),
        }
    }
}

impl From<String> for StoreSource {
    fn from(url: String) -> Self {
        Self(Source::Url(url))
    }
}

impl From<&String> for StoreSource {
    fn from(url: &String) -> Self {
        url.clone().into()
    }
}

impl From<&str> for StoreSource {
    fn from(url: &str) -> Self {
        url.to_owned().into()
    }
}

impl<S: Store> From<S> for StoreSource {
    fn from(store: S) -> Self {
        Self(Source::Store(Arc::new(store)))
    }
}

impl fmt::Debug for StoreSource {
    /// Leaves the URL out, because it may contain a password.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StoreSource").finish_non_exhaustive()
    }
}
