//! Tests fencing tokens: a store that checks them accepts writes from a bird's latest instance, and
//! rejects writes from earlier instances.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use actix::prelude::*;
use flock_actix::in_memory::FenceHandle;
use flock_actix::testing::TestFlock;
use flock_actix::{Bird, Flock, Hatching, bird};
use rusqlite::Connection;
use serde::{Deserialize, Serialize};

const PATIENCE: Duration = Duration::from_secs(30);
const BIRDS: usize = 12;

/// The result of a bird's write.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Written {
    /// The write succeeded. The field is the new total.
    Total(i64),
    /// A later instance of the bird has written to the row, so this write was rejected.
    Outdated,
}

#[derive(Debug, Message, Serialize, Deserialize)]
#[rtype(result = "Result<Written, String>")]
struct Post(i64);

/// Makes the bird panic.
#[derive(Debug, Message, Serialize, Deserialize)]
#[rtype(result = "()")]
struct Boom;

/// An account that keeps no state in memory. The store holds the account's total, along with the
/// fencing token of the last write.
struct Ledger {
    name: String,
    store: Connection,
    fence: FenceHandle,
}

impl Actor for Ledger {
    type Context = Context<Self>;
}

impl Bird for Ledger {
    type Args = PathBuf;

    async fn hatch(store: PathBuf, bird: &Hatching) -> anyhow::Result<Self> {
        let ledger =
            Self { name: bird.name().to_string(), store: open(&store)?, fence: bird.fence() };
        // Write an amount of zero right away, to record this instance's fencing token. From then
        // on, the store rejects writes from earlier instances.
        ledger.write(0)?;
        Ok(ledger)
    }
}

bird!(Ledger as "ledger", fenced { Post, Boom });

impl Ledger {
    /// Compares the fencing token and writes the amount in a single statement. With two statements,
    /// another instance could write in between.
    fn write(&self, amount: i64) -> rusqlite::Result<Written> {
        let fence = self.fence.now().0 as i64;
        let written = self.store.query_row(
            "INSERT INTO ledger (name, total, fence) VALUES (?1, ?2, ?3)
             ON CONFLICT (name) DO UPDATE SET total = total + ?2, fence = ?3 WHERE fence <= ?3
             RETURNING total",
            (&self.name, amount, fence),
            |row| row.get(0),
        );
        match written {
            Ok(total) => Ok(Written::Total(total)),
            Err(rusqlite::Error::QueryReturnedNoRows) => Ok(Written::Outdated),
            Err(other) => Err(other),
        }
    }
}

impl Handler<Post> for Ledger {
    type Result = Result<Written, String>;

    fn handle(&mut self, Post(amount): Post, _: &mut Context<Self>) -> Self::Result {
        self.write(amount).map_err(|e| e.to_string())
    }
}

impl Handler<Boom> for Ledger {
    type Result = ();

    fn handle(&mut self, _: Boom, _: &mut Context<Self>) {
        panic!("boom")
    }
}

fn open(path: &Path) -> rusqlite::Result<Connection> {
    let store = Connection::open(path)?;
    store.busy_timeout(PATIENCE)?;
    // The test doesn't need its data to survive a power cut.
    store.pragma_update(None, "synchronous", "OFF")?;
    store.execute_batch(
        "CREATE TABLE IF NOT EXISTS ledger (
            name TEXT PRIMARY KEY, total INTEGER NOT NULL, fence INTEGER NOT NULL)",
    )?;
    Ok(store)
}

fn rows(store: &Connection) -> BTreeMap<String, (i64, i64)> {
    let mut rows =
        store.prepare("SELECT name, total, fence FROM ledger").expect("the query is valid");
    let rows = rows.query_map((), |row| Ok((row.get(0)?, (row.get(1)?, row.get(2)?))));
    rows.expect("cannot read the store").collect::<Result<_, _>>().expect("cannot read a row")
}

/// Adds amounts to the accounts, and checks that the totals match the acknowledged additions.
struct Clerk {
    names: Vec<String>,
    acknowledged: BTreeMap<String, i64>,
    outdated: usize,
}

impl Clerk {
    /// Adds 1 to every account, with calls from this nest.
    async fn post_all(&mut self, nest: &Flock) {
        for name in &self.names {
            let ledger = nest.bird::<Ledger>(name).expect("the name is valid");
            match ledger.send(Post(1)).deadline(PATIENCE).await.expect("the account doesn't answer")
            {
                Ok(Written::Total(total)) => {
                    let sum = self.acknowledged.entry(name.clone()).or_default();
                    *sum += 1;
                    assert_eq!(
                        total, *sum,
                        "{name} doesn't have the sum of the acknowledged posts"
                    );
                }
                Ok(Written::Outdated) => self.outdated += 1,
                Err(store) => panic!("{name}: {store}"),
            }
        }
    }
}

#[tokio::test]
async fn a_fence_guards_a_store_through_moves_crashes_kills_and_partitions() {
    let path = std::env::temp_dir().join(format!("flock-fence-{}.sqlite", std::process::id()));
    // An earlier run may have been killed before it could remove the file.
    let _ = std::fs::remove_file(&path);
    let store = open(&path).expect("cannot open the store");
    let describe = |nest: flock_actix::Builder| nest.species::<Ledger>();
    let mut flock = TestFlock::with(2, describe).await;
    let names: Vec<String> = (0..BIRDS).map(|n| format!("ledger-{n}")).collect();
    for name in &names {
        flock.nest(0).start::<Ledger>(name, path.clone()).await.expect("the account doesn't start");
    }
    let mut clerk = Clerk { names, acknowledged: BTreeMap::new(), outdated: 0 };
    clerk.post_all(flock.nest(0)).await;
    let mut before = rows(&store);

    // Crash the birds. They restart on the same nest, with the same fencing token.
    for name in &clerk.names {
        let boom = flock.nest(0).bird::<Ledger>(name).expect("the name is valid").send(Boom).await;
        assert!(boom.is_err(), "{boom:?}");
    }
    clerk.post_all(flock.nest(0)).await;

    // Add a nest, so that some birds move to it.
    flock.start_nest("nest-2").await;
    flock.agree().await;
    flock.eventually(PATIENCE, || async { !flock.nest(2).local_birds().await.is_empty() }).await;
    flock.one_life_each(BIRDS, PATIENCE).await;
    let moved: Vec<String> =
        flock.nest(2).local_birds().await.iter().map(ToString::to_string).collect();
    assert!(!moved.is_empty());
    clerk.post_all(flock.nest(1)).await;
    let after = rows(&store);
    for name in &moved {
        assert!(after[name].1 > before[name].1, "{name} moved, so its fence must be greater");
    }
    before = after;

    // Kill a nest. Its birds hatch on other nests, with greater fencing tokens.
    let lost: Vec<String> =
        flock.nest(1).local_birds().await.iter().map(ToString::to_string).collect();
    flock.kill(1).await;
    flock.agree().await;
    flock.one_life_each(BIRDS, PATIENCE).await;
    clerk.post_all(flock.nest(0)).await;
    let after = rows(&store);
    for name in &lost {
        assert!(
            after[name].1 > before[name].1,
            "{name} lost its nest, so its fence must be greater"
        );
    }
    assert_eq!(clerk.outdated, 0, "a write was rejected although there was no partition");

    // Partition the flock. Each bird now runs on both sides, and both instances write to the same
    // store. The fencing token decides whose write is accepted.
    flock.partition(&[0], &[2]);
    let both = || async {
        flock.nest(0).local_birds().await.len() == BIRDS
            && flock.nest(2).local_birds().await.len() == BIRDS
    };
    flock.eventually(PATIENCE, both).await;
    for _ in 0..3 {
        clerk.post_all(flock.nest(0)).await;
        clerk.post_all(flock.nest(2)).await;
    }
    assert!(clerk.outdated > 0, "no write of an outdated instance was rejected");
    let during = rows(&store);

    // Heal the partition. Each bird's surviving instance gets a new fencing token, higher than both
    // old ones, so its writes are accepted.
    flock.heal();
    flock.agree().await;
    flock.one_life_each(BIRDS, PATIENCE).await;
    clerk.outdated = 0;
    clerk.post_all(flock.nest(0)).await;
    clerk.post_all(flock.nest(2)).await;
    assert_eq!(clerk.outdated, 0);
    for (name, (total, fence)) in rows(&store) {
        assert_eq!(
            total, clerk.acknowledged[&name],
            "{name} doesn't have the sum of the acknowledged posts"
        );
        assert!(fence > during[&name].1, "{name} must have a greater fence than on both sides");
    }
    drop((store, flock));
    std::fs::remove_file(&path).expect("cannot remove the store");
}
