//! Calls and rows of the inbox append to logs, while nests that are processes are killed and replaced.
//! The birds and their checks come from `flock-workloads`.

use std::io::Read as _;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::thread::{scope, sleep};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use flock_actix::Flock;
use flock_workloads::ledgers::{self, Books, LEDGERS};
use harness::{PATIENCE, Process, reach, retry};
use tokio::runtime::Runtime;

use crate::cluster::Store;
use crate::database::Database;

/// The argument that makes the nests' program call [`serve`].
pub const MODE: &str = "ledgers";

const FLOCK: &str = "books";

/// At least this many calls are answered after each change of the nests.
const ROUND: usize = 60;

/// The writers wait while the inbox has this many rows. Otherwise they would outrun a slow machine.
const MOST_WAITING: i64 = 200;

const WAITING: &str = "SELECT count(*) FROM flock_inbox";

/// Runs a nest until standard input ends. Its first line is the store.
pub fn serve() -> Result<()> {
    let mut line = String::new();
    std::io::stdin().read_line(&mut line)?;
    let store: String = serde_json::from_str(&line)?;
    let runtime = Runtime::new()?;
    let nest = runtime.block_on(ledgers::host(Flock::builder(FLOCK).store(store)).join())?;
    println!("up");
    std::io::stdin().read_exact(&mut [0]).ok();
    runtime.block_on(async { nest.leave().await })?;
    Ok(())
}

/// Runs the load through its faults, and checks it. Returns the numbers of rows and of items.
pub fn run(program: &Path, store: Store) -> Result<(usize, usize)> {
    let database = Database::new(store)?;
    let start = || -> Result<Process> {
        let mut process = Process::start(Command::new(program).arg(MODE))?;
        process.tell(&database.url())?;
        process.next_line(PATIENCE)?;
        Ok(process)
    };
    let mut nests = vec![start()?, start()?];
    let runtime = Runtime::new()?;
    let client = runtime.block_on(Flock::builder(FLOCK).store(database.url()).join())?;
    // The nests create their inbox after they have joined.
    let trial = Books::default().statement(0, 1).to_sql(FLOCK);
    retry(|| database.execute(&format!("BEGIN; {trial}; ROLLBACK")))?;
    let load = Load::default();
    scope(|threads| {
        for _ in 0..4 {
            threads.spawn(|| runtime.block_on(load.call(&client)));
        }
        let writers = [false, true].map(|is_slow| {
            let (load, database) = (&load, &database);
            threads.spawn(move || load.insert(database, is_slow))
        });
        // The reader of the inbox is one of the first two nests.
        let faults = [true, true, false].into_iter().try_for_each(|is_killed| {
            load.await_round()?;
            let nest = nests.remove(0);
            if is_killed {
                nest.kill()
            } else {
                nest.write_line("leave")?
            }
            nests.push(start()?);
            load.await_round()
        });
        load.is_over.store(true, Relaxed);
        writers
            .into_iter()
            .try_for_each(|writer| writer.join().expect("a writer doesn't panic"))
            .and(faults)
    })?;

    let check_rows = || runtime.block_on(load.books.check_rows(&client));
    let check_logs = || runtime.block_on(load.books.check_logs(&client));
    let waiting = || anyhow::Ok(usize::try_from(database.number(WAITING)?)?);
    let left = waiting()?;
    reach(left, || Ok(left.saturating_sub(waiting()?))).context("the inbox has rows left")?;
    let tally = (retry(check_rows)?, retry(check_logs)?);

    // Each check must see a store that breaks its rule.
    load.books.on_commit(load.books.statement(0, 1));
    ensure!(check_rows().is_err(), "nobody misses a lost row");
    database.execute("DELETE FROM flock_entries WHERE name = 'ledger-0'")?;
    ensure!(check_logs().is_err(), "nobody misses lost items");
    Ok(tally)
}

#[derive(Default)]
struct Load {
    books: Books,
    answered: AtomicUsize,
    is_over: AtomicBool,
}

impl Load {
    async fn call(&self, client: &Flock) {
        while !self.is_over.load(Relaxed) {
            let is_answered = self.books.call(client, rand::random_range(0..LEDGERS)).await;
            self.answered.fetch_add(is_answered.into(), Relaxed);
            tokio::time::sleep(Duration::from_millis(40)).await;
        }
    }

    /// A slow writer commits after the other one's later rows have taken effect. Only PostgreSQL allows that.
    fn insert(&self, database: &Database, is_slow: bool) -> Result<()> {
        let is_late = is_slow && matches!(database, Database::Postgres(_));
        let pause = if is_late { "SELECT pg_sleep(1);" } else { "" };
        for turn in (1_u64..).take_while(|_| !self.is_over.load(Relaxed)) {
            // Only now and then, because each query of PostgreSQL starts a process.
            while turn.is_multiple_of(10)
                && database.number(WAITING)? >= MOST_WAITING
                && !self.is_over.load(Relaxed)
            {
                sleep(Duration::from_millis(500));
            }
            let statement =
                self.books.statement(rand::random_range(0..LEDGERS), rand::random_range(1..6));
            let commits = rand::random_ratio(4, 5);
            let end = if commits { "COMMIT" } else { "ROLLBACK" };
            database.execute(&format!("BEGIN; {}; {pause} {end}", statement.to_sql(FLOCK)))?;
            if commits {
                self.books.on_commit(statement);
            }
            sleep(Duration::from_millis(100));
        }
        Ok(())
    }

    fn await_round(&self) -> Result<()> {
        let wanted = self.answered.load(Relaxed) + ROUND;
        reach(wanted, || Ok(self.answered.load(Relaxed))).context("the calls don't get on")
    }
}
