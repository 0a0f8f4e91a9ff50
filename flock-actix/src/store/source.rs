//! Turns a URL into a store.

use std::fmt;
use std::sync::Arc;

use crate::store::credentials::Credentials;
use crate::store::ddl::{Script, Wanted};
use crate::store::{Store, StoreError};

/// A URL or a [`Store`], as [`Builder::store`](crate::Builder::store) takes it.
///
/// A nest refuses a store that would make stored birds look new:
///
/// | case | remedy |
/// |---|---|
/// | The name of a new SQLite file has a comment, a `$`, a `;`, a stray quote or an invisible character. | Correct the URL. A file that exists opens under any name. |
/// | Flock's tables are in a schema that the user doesn't search. | Add `schema=NAME` to the URL. A second store is created only if the URL names its schema. |
/// | Row-level security may hide rows from the user. Each read of a bird checks this. | Connect as the tables' owner, or add a policy `USING (true)`. A policy on the column `flock` alone works, too, if `flock_nests` has the same. |
///
/// # Linking SQLite
/// The feature `sqlite` compiles SQLite into your program, and `sqlite-system` links the system's
/// library. You need version 3.37 if only one nest writes to the file, and otherwise 3.51.3.
///
/// Flock accepts `rusqlite` 0.32 to 0.44, so that it fits your other dependencies. With the feature
/// `sqlite`, the version of `rusqlite` decides which SQLite is compiled in; `rusqlite::version()`
/// returns it.
///
/// With `sqlite-system`, `rusqlite` links only with SQLite 3.45.3 or later from 0.41 on. With an older library,
/// the linker misses a symbol such as `sqlite3_set_clientdata`. In that case, run `cargo update
/// rusqlite --precise 0.37.0`.
#[derive(Clone)]
pub struct StoreSource(Source);

#[derive(Clone)]
enum Source {
    Url(String, Credentials),
    #[cfg(feature = "sqlite-system")]
    SqliteFile(std::path::PathBuf),
    Store(Arc<dyn Store>),
}

impl StoreSource {
    /// The SQLite file at this path. Unlike a URL, the path may contain any character.
    /// Needs the feature `sqlite` or `sqlite-system`.
    #[cfg(feature = "sqlite-system")]
    pub fn sqlite(path: impl Into<std::path::PathBuf>) -> Self {
        Self(Source::SqliteFile(path.into()))
    }

    /// Asks `password` for the password of each new connection to PostgreSQL, for tokens that expire.
    /// It replaces the URL's password. Other stores never call it.
    ///
    /// It runs on the tokio runtime of the store's connections, so it must not block. If it fails,
    /// panics or takes more than 10 s, the store counts as unavailable, and asks again after a pause.
    /// Its error is logged.
    ///
    /// ```
    /// # use flock_actix::store::StoreSource;
    /// # async fn fetch_token() -> anyhow::Result<String> { Ok(String::new()) }
    /// let store = StoreSource::from("postgres://ada@db.example.org/hotel?sslmode=verify-full")
    ///     .password_with(|| async { fetch_token().await });
    /// ```
    #[must_use]
    pub fn password_with<F>(mut self, password: impl Fn() -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = anyhow::Result<String>> + Send + 'static,
    {
        if let Source::Url(_, credentials) = &mut self.0 {
            credentials.password = Some(Arc::new(move || Box::pin(password())));
        }
        self
    }

    /// Says that no nest opens this store, so its user may not be that of the nests. Not part of the public API.
    #[doc(hidden)]
    #[must_use]
    pub const fn for_administrator(mut self) -> Self {
        if let Source::Url(_, credentials) = &mut self.0 {
            credentials.is_administrator = true;
        }
        self
    }

    /// Takes the login for each new connection from the URL that `read` returns.
    pub(crate) fn renew_with(
        &mut self,
        read: impl Fn() -> Result<String, String> + Send + Sync + 'static,
    ) {
        if let Source::Url(_, credentials) = &mut self.0 {
            credentials.url = Some(Arc::new(move || match Database::parse(&read()?) {
                Ok(Database::Postgres(url)) => Ok(url.to_owned()),
                Ok(Database::Sqlite(_)) => Err("it names an SQLite file".to_owned()),
                Err(error) => Err(error.to_string()),
            }));
        }
    }

    /// Whether the two sources have different URLs or paths. A [`Store`] never differs, because it may
    /// have been made from any URL.
    pub(crate) fn differs_from(&self, other: &Self) -> bool {
        match (&self.0, &other.0) {
            (Source::Url(one, _), Source::Url(other, _)) => unwrapped(one) != unwrapped(other),
            (Source::Store(_), _) | (_, Source::Store(_)) => false,
            #[cfg(feature = "sqlite-system")]
            (Source::SqliteFile(one), Source::SqliteFile(other)) => one != other,
            #[cfg(feature = "sqlite-system")]
            (Source::SqliteFile(path), Source::Url(url, _))
            | (Source::Url(url, _), Source::SqliteFile(path)) => {
                !matches!(Database::parse(url), Ok(Database::Sqlite(rest)) if path.as_os_str() == rest)
            }
        }
    }

    /// Whether the store [backfills](super::views::ViewStore::backfills), as Flock's own do.
    pub(crate) fn backfills(&self) -> bool {
        let Source::Store(store) = &self.0 else { return true };
        store.views().is_some_and(|views| views.backfills())
    }

    /// Returns the store, without connecting to it.
    ///
    /// # Errors
    /// The URL is malformed, or needs a feature that is off.
    pub fn into_store(self) -> Result<Arc<dyn Store>, StoreError> {
        match self.0 {
            Source::Store(store) => Ok(store),
            Source::Url(url, credentials) => Database::parse(&url)?.into_store(credentials),
            #[cfg(feature = "sqlite-system")]
            Source::SqliteFile(path) => Ok(Arc::new(super::sqlite::SqliteStore::at(&path)?)),
        }
    }

    /// Reads the store's catalog, and changes nothing. Not part of the public API.
    #[doc(hidden)]
    pub async fn pending_ddl(&self, wanted: &Wanted) -> Result<Script, StoreError> {
        let no_postgres = "only PostgreSQL has DDL for an administrator to apply. Name such a database \
                           by its URL. In SQLite, each nest creates what it needs";
        let Source::Url(url, credentials) = &self.0 else {
            return Err(StoreError::misconfigured(no_postgres));
        };
        match Database::parse(url)? {
            Database::Sqlite(_) => Err(StoreError::misconfigured(no_postgres)),
            #[cfg(feature = "postgres")]
            Database::Postgres(url) => {
                super::postgres::script::pending(url, credentials.clone(), wanted).await
            }
            #[cfg(not(feature = "postgres"))]
            Database::Postgres(_) => {
                let _ = (credentials, wanted);
                refuse("needs the feature `postgres` of flock-actix. Add it in Cargo.toml")
            }
        }
    }

    #[cfg(feature = "ctl")]
    pub(super) fn database(&self) -> Result<Database<'_>, StoreError> {
        match &self.0 {
            Source::Url(url, _) => Database::parse(url),
            _ => Err(StoreError::misconfigured("this store has no URL")),
        }
    }
}

/// The kind of database that a URL names.
pub(super) enum Database<'a> {
    /// What follows `sqlite:`.
    Sqlite(&'a str),
    /// The whole URL, or libpq's list of `key=value`.
    Postgres(&'a str),
}

impl<'a> Database<'a> {
    fn parse(url: &'a str) -> Result<Self, StoreError> {
        let url = unwrapped(url);
        if url.is_empty() {
            return refuse(
                "is empty. Write `sqlite:PATH` or `postgres://USER:PASSWORD@HOST/DATABASE?sslmode=verify-full`",
            );
        }
        if url.contains(char::is_control) {
            return refuse(
                "contains a line break or another control character. Write it on one line",
            );
        }
        match url.split_once(':') {
            Some((scheme, rest)) if scheme.eq_ignore_ascii_case("sqlite") => Ok(Self::Sqlite(rest)),
            _ if is_postgres(url) => Ok(Self::Postgres(url)),
            _ if url.starts_with(QUOTES) => {
                refuse("begins with a quote that isn't closed. Remove it")
            }
            _ => refuse("must begin with `sqlite:`, `postgres://` or an option such as `host=`"),
        }
    }

    fn into_store(self, credentials: Credentials) -> Result<Arc<dyn Store>, StoreError> {
        match self {
            #[cfg(feature = "sqlite-system")]
            Self::Sqlite(rest) => Ok(Arc::new(super::sqlite::SqliteStore::new(rest)?)),
            #[cfg(not(feature = "sqlite-system"))]
            Self::Sqlite(_rest) => {
                refuse("needs the feature `sqlite` of flock-actix. Add it in Cargo.toml")
            }
            #[cfg(feature = "postgres")]
            Self::Postgres(url) => {
                Ok(Arc::new(super::postgres::PostgresStore::new(url, credentials)?))
            }
            #[cfg(not(feature = "postgres"))]
            Self::Postgres(_) => {
                drop(credentials);
                refuse("needs the feature `postgres` of flock-actix. Add it in Cargo.toml")
            }
        }
    }
}

/// Also knows JDBC's `jdbc:postgresql://` and SQLAlchemy's `postgresql+DRIVER://`.
fn is_postgres(url: &str) -> bool {
    let scheme = url.split_once("://").unwrap_or_default().0.to_ascii_lowercase();
    let key = url.split_once('=').unwrap_or_default().0.trim_end();
    matches!(scheme.split('+').next(), Some("postgres" | "postgresql" | "jdbc:postgresql"))
        || (!key.is_empty() && key.chars().all(|c| c.is_ascii_lowercase() || c == '_'))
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
        Self(Source::Url(url, Credentials::default()))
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
