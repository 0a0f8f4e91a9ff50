//! New methods of the builder and the handle, and the ways to name a store.

use std::sync::Arc;
use std::time::Duration;

use flock_actix::store::{ListedBird, Store, StoreError, StoreSource};
use flock_actix::{BirdRef, Builder, Flock, NameError, Request, RequestError, Settings};

use super::birds::Account;
use crate::gives;

fn builder(nest: Builder, text: String, source: StoreSource, own: impl Store) -> Builder {
    let _: fn(Builder) -> Builder = Builder::worker_per_core;
    let _: fn(Builder, Settings) -> Builder = Builder::settings;
    let _: [fn(Builder, Duration) -> Builder; 2] =
        [Builder::keep_keys_for, Builder::deliver_within];
    let _: Result<Arc<dyn Store>, StoreError> = source.clone().into_store();
    let nest = nest.app_version("1").app_version(&text).app_version(text.clone());
    nest.store("sqlite:a.db").store(&text).store(text).store(source).store(own)
}

#[cfg(feature = "stores")]
fn sqlite(path: &std::path::Path) -> [StoreSource; 3] {
    [StoreSource::sqlite("a.db"), StoreSource::sqlite(path), StoreSource::sqlite(path.to_owned())]
}

fn handle(flock: &Flock) {
    let _: fn(&Flock, &str) -> Request = Flock::delete;
    let _: Result<BirdRef<Account>, NameError> = flock.by_id::<Account>(7);
    gives::<Result<Vec<ListedBird>, RequestError>>(
        flock.stored_birds::<Account>(Some("a"), 1_usize),
    );
}

#[cfg(feature = "testing")]
async fn testing(nest: Builder, mut flock: flock_actix::testing::TestFlock) -> Builder {
    use flock_actix::store::conformance::{Failures, check};
    use flock_actix::testing::{MemoryStore, TestFlock};

    implement!(MemoryStore => Clone, Default, Store);
    implement!(Failures => Clone, std::error::Error, Send, Sync);
    const fn at_compile_time(flock: &TestFlock) -> &MemoryStore {
        flock.store()
    }
    let _: fn(&MemoryStore, Duration) = MemoryStore::set_delay;
    let _: fn(&MemoryStore, bool) = MemoryStore::set_away;
    let _: fn(&MemoryStore, usize) = MemoryStore::lose_answers;
    let _: fn(&MemoryStore) -> u64 = MemoryStore::commits;
    let _: fn(&MemoryStore) -> usize = MemoryStore::receipt_count;
    let _: fn(&TestFlock, bool) = TestFlock::deliver_twice;
    let () = flock.restart_all().await;
    let checked: [Result<(), Failures>; 2] = [check(MemoryStore::new).await, check(|| "url").await];
    if let [Err(failures), _] = checked {
        let _: Option<&str> = failures.checks().next();
    }
    nest.machine_addresses([std::net::IpAddr::from([127, 0, 0, 1])])
}
