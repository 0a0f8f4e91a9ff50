//! A store of any kind.

use std::process::Command;

use flock_actix::store::StoreSource;
use flock_actix::testing::MemoryStore;
use flock_actix::{Builder, Flock};
use harness::{Postgres, TempDir};

/// Makes a module with one test for each of these stores.
macro_rules! on {
    ($($store:ident),*: $test:ident) => {
        mod $test {$(
            #[actix::test]
            async fn $store() {
                if let Some(site) = $crate::site::Site::$store() {
                    super::$test(&site).await;
                }
            }
        )*}
    };
}

pub(crate) enum Site {
    Memory(MemoryStore),
    Sqlite(TempDir),
    Postgres(Postgres),
}

/// The constructors return `None` if the test must be skipped.
impl Site {
    pub(crate) fn memory() -> Option<Self> {
        Some(Self::Memory(MemoryStore::new()))
    }

    pub(crate) fn sqlite() -> Option<Self> {
        if Command::new("sqlite3").arg("-version").output().is_err() {
            // The test harness hides the output of `eprintln!`.
            std::io::Write::write_all(
                &mut std::io::stderr(),
                b"SKIPPED a test: sqlite3 isn't available\n",
            )
            .unwrap();
            return None;
        }
        Some(Self::Sqlite(TempDir::new().unwrap()))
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
            Self::Sqlite(folder) => StoreSource::sqlite(folder.path().join("shop.db")),
            Self::Postgres(server) => server.url().into(),
        }
    }

    pub(crate) fn builder(&self) -> Builder {
        Flock::builder("shop").store(self.source())
    }
}
