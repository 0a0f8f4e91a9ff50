//! What the tests of all stores share.
#![allow(dead_code, reason = "each test program uses its own part of it")]

use std::fmt::Debug;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use flock_actix::Flock;
use flock_actix::store::{
    Bytes, Receipt, Row, Status, Store, StoreError, StoreErrorKind, StoreSource, Write,
};
use flock_actix::testing::TestClock;
use flock_actix::watching::Problem;
use flock_proto::BirdName;
use harness::Postgres;

pub(crate) use crate::own_process::is_own_process;
pub(crate) use crate::waiting::wait_until as until;

use crate::log::Log;

pub(crate) const FLOCK: &str = "hotel";

/// The password of the tests. No error may contain it.
pub(crate) const SECRET: &str = "hunter2";

/// The log of all tests. It begins with the first store or server.
static LOG: LazyLock<Log> = LazyLock::new(|| {
    Log::of(|metadata| metadata.is_event() && *metadata.level() <= tracing::Level::INFO).installed()
});

pub(crate) fn store(url: &str) -> Arc<dyn Store> {
    LazyLock::force(&LOG);
    StoreSource::from(url).into_store().unwrap()
}

pub(crate) async fn open(url: &str) -> Arc<dyn Store> {
    let store = store(url);
    store.open().await.unwrap();
    store
}

/// Returns `None` if the test must be skipped.
pub(crate) fn postgres(settings: &str) -> Option<Postgres> {
    LazyLock::force(&LOG);
    Postgres::is_installed().then(|| Postgres::start_with(settings).unwrap())
}

/// A clock that now shows this many seconds since 1970.
pub(crate) fn clock_at(seconds: u64) -> TestClock {
    let (clock, now) = (TestClock::default(), std::time::UNIX_EPOCH.elapsed().unwrap());
    match Duration::from_secs(seconds) {
        then if then < now => clock.set_behind(now - then),
        then => clock.set_ahead(then - now),
    }
    clock
}

pub(crate) fn name(name: &str) -> BirdName {
    BirdName::new(name).unwrap()
}

pub(crate) fn write(bird: &str, seen: Option<i64>, stamp: i64) -> Write {
    let record = stamp.to_le_bytes().repeat(128);
    Write::new(seen, Row::new(name(bird), "room".into(), stamp, Status::Live, None, record))
}

pub(crate) fn in_group(group: u64, mut write: Write) -> Write {
    write.group = Some(group);
    write
}

/// Commits one row, and returns whether it was accepted.
pub(crate) async fn put(
    store: &Arc<dyn Store>,
    bird: &str,
    seen: Option<i64>,
    stamp: i64,
) -> Result<bool, StoreError> {
    Ok(store.commit(FLOCK, &[write(bird, seen, stamp)]).await? == [true])
}

pub(crate) async fn stamp(store: &Arc<dyn Store>, bird: &str) -> Result<Option<i64>, StoreError> {
    Ok(store.load(FLOCK, &[name(bird)]).await?.first().map(|row| row.stamp))
}

#[track_caller]
pub(crate) fn assert_fails<T: Debug>(
    result: Result<T, StoreError>,
    kind: StoreErrorKind,
    words: &str,
) {
    let error = result.expect_err(words);
    assert!(error.kind() == kind && error.to_string().contains(words), "{words:?}: {error:?}");
    assert!(!format!("{error:?}").contains(SECRET), "{error:?}");
}

pub(crate) async fn assert_refused(url: &str, words: &str) {
    assert_fails(store(url).open().await, StoreErrorKind::Misconfigured, words);
}

/// Checks that an operation ends within its five seconds, with a margin for a busy machine.
pub(crate) async fn in_time<T>(operation: impl Future<Output = T>) -> T {
    tokio::time::timeout(Duration::from_secs(10), operation).await.expect("it ends in time")
}

pub(crate) async fn until_logged(words: &[&str]) {
    let is_logged = async || LOG.lines().iter().any(|line| has_all(line, words));
    until(&format!("{words:?} is logged"), is_logged).await;
    assert_eq!(LOG.lines().iter().find(|line| line.contains(SECRET)), None);
}

pub(crate) fn needs_attention(nest: &Flock, words: &[&str]) -> bool {
    let problems = nest.health().problems;
    problems
        .iter()
        .any(|problem| matches!(problem, Problem::StoreNeedsAttention { why, .. } if has_all(why, words)))
}

fn has_all(text: &str, words: &[&str]) -> bool {
    words.iter().all(|word| text.contains(word))
}

pub(crate) fn skip(missing: &str) {
    let required = std::env::var("FLOCK_TESTS_REQUIRE").unwrap_or_default();
    assert!(!required.contains(missing), "{missing} is required, but isn't available");
    // Write to stderr directly, because the test harness hides the output of `eprintln!`.
    let line = format!("SKIPPED a test: {missing} isn't available\n");
    std::io::Write::write_all(&mut std::io::stderr(), line.as_bytes()).unwrap();
}

/// Runs each operation whose cost must not depend on the number of rows, on [`MANY_ROWS`].
pub(crate) async fn use_a_large_store(store: &Arc<dyn Store>) {
    use flock_actix::store::{Bounds, DueQuery, MARKER_LIFE, WakeUp};
    assert_eq!(stamp(store, "bird-70000").await, Ok(Some(1)));
    assert_eq!(put(store, "bird-70000", Some(1), 1).await, Ok(true));
    assert_eq!(put(store, "bird-70000", None, 2).await, Ok(false));
    let group = [write("bird-70000", Some(1), 1), write("bird-70001", None, 2)];
    assert_eq!(
        store.commit(FLOCK, &group.map(|write| in_group(1, write))).await,
        Ok(vec![false; 2])
    );
    let middle = name("bird-5");
    for after in [None, Some(WakeUp { at: 50_000, name: middle.clone() })] {
        let query = DueQuery::new("room".into(), 0..256, 90_000, after, 10);
        assert_eq!(store.due(FLOCK, &query).await.unwrap().len(), 10);
    }
    let nothing_due = DueQuery::new("room".into(), 0..256, 0, None, 10);
    assert_eq!(store.due(FLOCK, &nothing_due).await, Ok(vec![]));
    assert_eq!(store.any_due(FLOCK, &[nothing_due]).await, Ok(vec![false]));
    assert_eq!(store.list(FLOCK, "room", Some(&middle), 10).await.unwrap().len(), 10);
    assert_eq!(store.list(FLOCK, "guest", None, 10).await, Ok(vec![]));
    store.expire(FLOCK, MARKER_LIFE).await.unwrap();

    let (bird, key) = (name("bird-70000"), Bytes::from_static(b"key"));
    assert_eq!(store.entries(FLOCK, &bird, &[], 10).await.unwrap().len(), 1);
    let preview = store.preview(FLOCK, std::slice::from_ref(&bird), Bounds::new(10, 9999)).await;
    assert_eq!(preview.unwrap()[0].entries.as_ref().map(Vec::len), Some(1));
    assert!(store.receipts(FLOCK, &[(bird, key.clone())]).await.unwrap()[0].is_some());
    let mut change = with_changes(write("bird-70000", Some(1), 1));
    change.changes.clears_entries = true;
    change.changes.entries.insert(Bytes::from_static(b"other"), None);
    assert_eq!(store.commit(FLOCK, &[change]).await, Ok(vec![true]));
    let change = with_changes(clearing_a_range(write("bird-70000", Some(1), 1)));
    assert_eq!(store.commit(FLOCK, &[change]).await, Ok(vec![true]));
}

/// The range has the entry of [`with_changes`].
pub(crate) fn clearing_a_range(mut write: Write) -> Write {
    write.changes.cleared_ranges.push(Bytes::from_static(b"a")..Bytes::from_static(b"z"));
    write
}

pub(crate) fn with_changes(mut write: Write) -> Write {
    let (key, value) = (Bytes::from_static(b"key"), Bytes::from_static(b"value"));
    write.changes.entries.insert(key.clone(), Some(value.clone()));
    write.changes.receipts.insert(key, Receipt { value, life: Duration::from_secs(3600) });
    write
}

/// Adds 100,000 birds with a reminder, an entry and a receipt each, in either database.
pub(crate) const MANY_ROWS: &str = "
    WITH RECURSIVE numbers (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM numbers WHERE n < 100000)
    INSERT INTO flock_birds (flock, name, species, stamp, status, slot, wake_at, record)
    SELECT 'hotel', 'bird-' || n, 'room', 1, 'live', n % 256, n, record
    FROM numbers, (SELECT record FROM flock_birds WHERE name = 'model') AS model;
    INSERT INTO flock_entries SELECT b.flock, b.name, key, value
    FROM flock_birds AS b, flock_entries AS e WHERE e.name = 'model' AND b.name <> 'model';
    INSERT INTO flock_receipts SELECT b.flock, b.name, key, expires_at, value
    FROM flock_birds AS b, flock_receipts AS r WHERE r.name = 'model' AND b.name <> 'model'";

/// Writes the row whose record [`MANY_ROWS`] copies.
pub(crate) async fn write_model(store: &Arc<dyn Store>) {
    let mut model = with_changes(write("model", None, 1));
    model.row.record.truncate(8);
    store.commit(FLOCK, &[model]).await.unwrap();
}
