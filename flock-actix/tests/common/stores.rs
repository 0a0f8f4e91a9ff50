//! A store of any kind.

use flock_actix::store::StoreSource;
use flock_actix::testing::MemoryStore;
use flock_actix::{Builder, Flock};
use harness::{Postgres, TempDir};

/// Makes a module with one test for each of these constructors of [`Site`].
macro_rules! on {
    ($($store:ident),*: $test:ident) => {
        mod $test {
            $(on!(@attributes $store $test);)*
        }
    };
    (@attributes memory $test:ident) => {
        on!(@test #[simulated::test] memory $test);
    };
    (@attributes sqlite $test:ident) => {
        on!(@test #[actix::test] sqlite $test);
    };
    (@attributes sqlite3 $test:ident) => {
        on!(@test #[actix::test] #[ignore = "needs the program sqlite3"] sqlite3 $test);
    };
    (@attributes $postgres:ident $test:ident) => {
        on!(@test #[actix::test] #[ignore = "needs PostgreSQL"] $postgres $test);
    };
    (@test $(#[$attribute:meta])* $store:ident $test:ident) => {
        $(#[$attribute])*
        async fn $store() {
            if let Some(site) = $crate::site::Site::$store() {
                super::$test(&site).await;
            }
        }
    };
}

pub(crate) enum Site {
    Memory(MemoryStore),
    Sqlite(TempDir, #[allow(dead_code, reason = "only the tests of views have SQL")] SqliteClient),
    Postgres(Postgres),
}

/// What runs a test's own SQL.
#[allow(dead_code, reason = "only the tests of views have SQL")]
pub(crate) enum SqliteClient {
    /// The SQLite that is compiled into the test.
    Library,
    /// The machine's `sqlite3`, which has another version.
    Program,
}

/// The constructors return `None` if the test must be skipped.
impl Site {
    pub(crate) fn memory() -> Option<Self> {
        Some(Self::Memory(MemoryStore::new()))
    }

    pub(crate) fn sqlite() -> Option<Self> {
        Some(Self::Sqlite(TempDir::new().unwrap(), SqliteClient::Library))
    }

    pub(crate) fn postgres() -> Option<Self> {
        Self::postgres_with("timezone = UTC")
    }

    pub(crate) fn postgres_with(settings: &str) -> Option<Self> {
        Postgres::is_installed().then(|| Self::Postgres(Postgres::start_with(settings).unwrap()))
    }

    pub(crate) fn source(&self) -> StoreSource {
        match self {
            Self::Memory(store) => store.clone().into(),
            Self::Sqlite(folder, _) => StoreSource::sqlite(folder.path().join("shop.db")),
            Self::Postgres(server) => server.url().into(),
        }
    }

    pub(crate) fn builder(&self) -> Builder {
        Flock::builder("shop").store(self.source())
    }
}
