//! Turns a URL into a store.

use std::fmt;
use std::sync::Arc;

use crate::store::{Store, StoreError};

/// A URL or a [`Store`], as [`Builder::store`](crate::Builder::store) takes it.
#[derive(Clone)]
pub struct StoreSource(Source);

#[derive(Clone)]
enum Source {
    Url(String),
    #[cfg(feature = "sqlite-system")]
    SqliteFile(std::path::PathBuf),
    Store(Arc<dyn Store>),
}

impl StoreSource {
    /// The SQLite file at this path. Unlike a URL, the path may contain any character.
    #[cfg(feature = "sqlite-system")]
    pub fn sqlite(path: impl Into<std::path::PathBuf>) -> Self {
        Self(Source::SqliteFile(path.into()))
    }

    /// Returns the store, without connecting to it.
    ///
    /// # Errors
    /// The URL is malformed, or needs a feature that is off.
    pub fn into_store(self) -> Result<Arc<dyn Store>, StoreError> {
        match self.0 {
            Source::Store(store) => Ok(store),
            Source::Url(url) => Database::parse(&url)?.into_store(),
            #[cfg(feature = "sqlite-system")]
            Source::SqliteFile(path) => Ok(Arc::new(super::sqlite::SqliteStore::at(&path)?)),
        }
    }

    #[cfg(feature = "ctl")]
    pub(super) fn database(&self) -> Result<Database<'_>, StoreError> {
        match &self.0 {
            Source::Url(url) => Database::parse(url),
            _ => Err(StoreError::misconfigured("this store has no URL")),
        }
    }
}

/// The kind of database that a URL names, with the rest of the URL.
pub(super) enum Database<'a> {
    Sqlite(&'a str),
    Postgres(&'a str),
}

impl<'a> Database<'a> {
    fn parse(url: &'a str) -> Result<Self, StoreError> {
        let url = unwrapped(url);
        if url.is_empty() {
            return refuse(
                "is empty. Write `sqlite:PATH` or `postgres://USER:PASSWORD@HOST/DATABASE`",
            );
        }
        if url.contains(char::is_control) {
            return refuse(
                "contains a line break or another control character. Write it on one line",
            );
        }
        let (scheme, rest) = url.split_once(':').unwrap_or_default();
        match (scheme.to_ascii_lowercase().as_str(), rest.strip_prefix("//")) {
            ("sqlite", _) => Ok(Self::Sqlite(rest)),
            ("postgres" | "postgresql", Some(rest)) => Ok(Self::Postgres(rest)),
            _ if url.starts_with(QUOTES) => {
                refuse("begins with a quote that isn't closed. Remove it")
            }
            _ => refuse("must begin with `sqlite:` or `postgres://`"),
        }
    }

    fn into_store(self) -> Result<Arc<dyn Store>, StoreError> {
        match self {
            #[cfg(feature = "sqlite-system")]
            Self::Sqlite(rest) => Ok(Arc::new(super::sqlite::SqliteStore::new(rest)?)),
            #[cfg(not(feature = "sqlite-system"))]
            Self::Sqlite(_rest) => {
                refuse("needs the feature `sqlite` of flock-actix. Add it in Cargo.toml")
            }
            #[cfg(feature = "postgres")]
            Self::Postgres(rest) => Ok(Arc::new(super::postgres::PostgresStore::new(rest)?)),
            #[cfg(not(feature = "postgres"))]
            Self::Postgres(_rest) => {
                refuse("needs the feature `postgres` of flock-actix. Add it in Cargo.toml")
            }
        }
    }
}

/// No error repeats the URL, because it may contain a password.
fn refuse<T>(mistake: &str) -> Result<T, StoreError> {
    Err(StoreError::misconfigured(format!("the store's URL {mistake}")))
}

const QUOTES: [char; 2] = ['"', '\''];

/// Removes what files of settings leave around a value: white space, a byte order mark, quotes.
fn unwrapped(url: &str) -> &str {
    let url = url.trim_matches(|c: char| c.is_whitespace() || c == '\u{feff}');
    let inner = QUOTES.into_iter().find_map(|quote| url.strip_prefix(quote)?.strip_suffix(quote));
    inner.map_or(url, str::trim)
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
