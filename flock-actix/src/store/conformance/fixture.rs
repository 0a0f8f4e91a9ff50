//! The handles to the store that each check gets, and helpers to build and compare rows.

use std::fmt::Debug;
use std::hash::{BuildHasher as _, RandomState};
use std::sync::Arc;
use std::time::Duration;

use flock_proto::{BirdName, Shown};
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::store::{Row, Status, Store, StoreError, StoreErrorKind, Write};

pub(super) const SPECIES: &str = "owl";

/// How often a commit in a race is retried while the store is busy. A store may refuse to wait long for a rival's lock.
const RETRIES_IN_RACE: usize = 50;

const PAUSE_BEFORE_RETRY: Duration = Duration::from_millis(10);

/// Names that break careless SQL, a collation or a comparison of UTF-16.
pub(super) const AWKWARD_NAMES: &[&str] = &[
    "a",
    "A",
    "a ",
    " a",
    "B",
    "a%",
    "a_",
    "ab",
    "a-b",
    "10",
    "9",
    "09",
    "NULL",
    "it's",
    "\"a\"",
    "a\\",
    "{a,b}",
    "$1",
    "?",
    "'); DROP TABLE flock_birds; --",
    "\u{e9}",
    "e\u{301}",
    "\u{ff5e}",
    "\u{1f426}",
];

pub(super) type CheckResult<T = ()> = Result<T, CheckFailure>;

pub(super) struct CheckFailure(pub(super) String);

impl From<StoreError> for CheckFailure {
    fn from(error: StoreError) -> Self {
        Self(format!("an operation failed ({:?}): {error}", error.kind()))
    }
}

/// Several handles to one store, and a flock that has no rows yet.
#[derive(Clone)]
pub(super) struct Fixture {
    stores: Vec<Arc<dyn Store>>,
    pub(super) flock: String,
    /// How often `commit` retries after [`StoreErrorKind::Unavailable`].
    retries: usize,
}

impl Fixture {
    pub(super) fn new(stores: &[Arc<dyn Store>]) -> Self {
        let flock = format!("check-{:016x}", RandomState::new().hash_one(0));
        Self { stores: stores.to_vec(), flock, retries: 0 }
    }

    pub(super) fn in_flock(&self, flock: String) -> Self {
        Self { flock, ..self.clone() }
    }

    pub(super) fn writer(&self) -> &dyn Store {
        &*self.stores[0]
    }

    /// A different handle from the writer, so that a store can't pass a check by answering from one handle's cache.
    pub(super) fn reader(&self) -> &dyn Store {
        &*self.stores[1]
    }

    /// A handle on which no check uses views.
    pub(super) fn without_views(&self) -> &dyn Store {
        &*self.stores[2]
    }

    /// Runs `act` for all handles at once. Each gets its number, and a fixture in which it is the writer.
    pub(super) async fn race<T: Send + 'static, F>(
        &self,
        act: impl Fn(i64, Self) -> F,
    ) -> CheckResult<Vec<T>>
    where
        F: Future<Output = CheckResult<T>> + Send + 'static,
    {
        let mut tasks = JoinSet::new();
        let mut fixture = Self { retries: RETRIES_IN_RACE, ..self.clone() };
        for number in (0..).take(self.stores.len()) {
            tasks.spawn(act(number, fixture.clone()));
            fixture.stores.rotate_left(1);
        }
        tasks.join_all().await.into_iter().collect()
    }

    pub(super) async fn commit(&self, writes: &[Write]) -> CheckResult<Vec<bool>> {
        let mut retries = self.retries;
        let accepted = loop {
            match self.writer().commit(&self.flock, writes).await {
                Err(error) if error.kind() == StoreErrorKind::Unavailable && retries > 0 => {
                    retries -= 1;
                    sleep(PAUSE_BEFORE_RETRY).await;
                }
                result => break result?,
            }
        };
        same("the number of answers to a commit", accepted.len(), writes.len())?;
        Ok(accepted)
    }

    /// Returns whether the write was accepted.
    pub(super) async fn write(&self, seen: Option<i64>, row: &Row) -> CheckResult<bool> {
        Ok(self.commit(&[Write::new(seen, row.clone())]).await? == [true])
    }

    pub(super) async fn insert(&self, rows: &[Row]) -> CheckResult {
        let writes: Vec<_> = rows.iter().map(|row| Write::new(None, row.clone())).collect();
        let refused = rows.iter().zip(self.commit(&writes).await?).filter(|(_, is_in)| !is_in);
        same_list("new rows that were refused", refused.map(|(row, _)| &row.name).collect(), &[])
    }

    pub(super) async fn load(&self, like: &[Row]) -> CheckResult<Vec<Row>> {
        let names: Vec<_> = like.iter().map(|row| row.name.clone()).collect();
        Ok(sorted(self.reader().load(&self.flock, &names).await?))
    }

    pub(super) async fn expect_stored(&self, what: &str, rows: &[Row]) -> CheckResult {
        same_list(what, self.load(rows).await?, &sorted(rows.to_vec()))
    }
}

/// A live row whose record tells its stamp.
pub(super) fn row(name: &str, stamp: i64) -> Row {
    let name = BirdName::new(name).expect("the checks use valid names");
    Row::new(name, SPECIES.into(), stamp, Status::Live, None, stamp.to_string())
}

pub(super) fn sorted(mut rows: Vec<Row>) -> Vec<Row> {
    rows.sort_by(|a, b| a.name.cmp(&b.name));
    rows
}

pub(super) fn same<T: PartialEq + Debug>(what: &str, found: T, expected: T) -> CheckResult {
    if found == expected {
        return Ok(());
    }
    let [found, expected] = [found, expected].map(|value| Shown(&format!("{value:?}")).to_string());
    Err(CheckFailure(format!("{what}: expected {expected}, but found {found}")))
}

/// Reports the first difference only.
pub(super) fn same_list<T: PartialEq + Debug>(
    what: &str,
    found: Vec<T>,
    expected: &[T],
) -> CheckResult {
    (0..found.len().max(expected.len()))
        .try_for_each(|n| same(&format!("{what}, item {n}"), found.get(n), expected.get(n)))
}
