//! A store of any kind, and its nests.

use flock_actix::store::StoreSource;
use flock_actix::testing::MemoryStore;
use flock_actix::{Bird, Builder, Flock};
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
        Some(Self::Sqlite(TempDir::new().unwrap()))
    }

    pub(crate) fn postgres() -> Option<Self> {
        Postgres::is_installed().then(|| Self::Postgres(Postgres::start_with("").unwrap()))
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

    /// A single nest that runs this species.
    pub(crate) async fn nest<B: Bird>(&self) -> Flock {
        self.builder().species::<B>().local().await.unwrap()
    }
}
