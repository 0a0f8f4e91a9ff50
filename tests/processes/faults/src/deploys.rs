//! Transfers run through a canary, a deploy, a rollback and a second deploy, on nests that are processes.
//! The birds and their checks come from `flock-workloads`. This adds a client that queries the view in SQL.

use std::io::Read as _;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use flock_actix::Flock;
use flock_workloads::deploys::{self, Build, FLOCK, Fault, SQL_VIEW, STEPS, Transfer};
pub use flock_workloads::deploys::{Check, Mistake};
use harness::{PATIENCE, Process, reach, retry};
use tokio::runtime::Runtime;

use crate::cluster::Store;
use crate::database::Database;

/// The argument that makes the nests' program call [`serve`].
pub const MODE: &str = "deploys";

const HOSTS: usize = 2;
const CALLERS: u64 = 6;

/// At least this many transfers follow each change of the nests.
const ROUND: usize = 120;

/// With the default, a slow machine would cut calls short. They are meant to be answered.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(25);

/// What a run has done.
#[derive(Debug)]
pub struct Tally {
    /// Transfers that were answered, and then found in the view.
    pub transfers: usize,
    /// Queries in SQL.
    pub sql_queries: u64,
    /// Times of the schedule that have fired.
    pub firings: usize,
}

/// Runs a nest until standard input ends. Its first line says which.
pub fn serve() -> Result<()> {
    let mut line = String::new();
    std::io::stdin().read_line(&mut line)?;
    let (store, build, mistake): (String, Build, Option<Mistake>) = serde_json::from_str(&line)?;
    let runtime = Runtime::new()?;
    let nest = Flock::builder(FLOCK).store(store);
    let nest = nest.drain_timeout(DRAIN_TIMEOUT).leave_timeout(2 * DRAIN_TIMEOUT);
    let nest = runtime.block_on(build.add_to(nest, mistake).join())?;
    println!("up");
    std::io::stdin().read_exact(&mut [0]).ok();
    let departure = runtime.block_on(async { nest.leave().await })?;
    ensure!(departure.left_behind.is_empty(), "{departure:?}");
    Ok(())
}

/// Runs all steps. The inner error names the first check that has failed.
pub fn run(
    program: &Path,
    store: Store,
    mistake: Option<Mistake>,
) -> Result<Result<Tally, (Check, String)>> {
    let database = Arc::new(Database::new(store)?);
    let run = Run { program, database, mistake, runtime: Runtime::new()?, load: Arc::default() };
    let outcome = run.all_steps();
    run.load.is_over.store(true, Relaxed);
    match outcome.map_err(anyhow::Error::downcast::<Fault>) {
        Ok(tally) => Ok(Ok(tally)),
        Err(fault) => fault.map(|failure| Err((failure.check, failure.what))),
    }
}

struct Run<'a> {
    program: &'a Path,
    mistake: Option<Mistake>,
    /// Declared before the database, so that its clients end first.
    runtime: Runtime,
    database: Arc<Database>,
    load: Arc<Load>,
}

#[derive(Default)]
struct Load {
    accounts: AtomicU64,
    is_paused: AtomicBool,
    is_over: AtomicBool,
    next_id: AtomicU64,
    answered: Mutex<Vec<Transfer>>,
    sql_queries: AtomicU64,
    fault: Mutex<Option<Fault>>,
}

impl Run<'_> {
    fn all_steps(&self) -> Result<Tally> {
        let mut nests: Vec<_> =
            (0..HOSTS).map(|_| self.start(Build::Old)).collect::<Result<_>>()?;
        let builder = || Flock::builder(FLOCK).store(self.database.url());
        let client = self.runtime.block_on(builder().join())?;
        retry(|| Ok(self.runtime.block_on(deploys::audit(&client, &[]))?))?;
        retry(|| sum(&self.database))?;
        self.load.accounts.store(STEPS[0].accounts, Relaxed);
        let call = |_| self.runtime.spawn(self.load.clone().call(client.clone()));
        let mut tasks: Vec<_> = (0..CALLERS).map(call).collect();
        let load = self.load.clone();
        let database = self.database.clone();
        tasks.push(self.runtime.spawn_blocking(move || load.query(&database)));

        for (number, step) in STEPS.iter().enumerate() {
            if number == 1 {
                // It needs a bird that stands still, and on a busy machine none does under load.
                self.load.is_paused.store(true, Relaxed);
                retry(|| self.runtime.block_on(deploys::check_new_build(builder())))?;
                self.load.is_paused.store(false, Relaxed);
            }
            self.load.accounts.store(step.accounts, Relaxed);
            for nest in nests.iter_mut().take(step.hosts).filter(|(build, _)| *build != step.build)
            {
                let (_, old) = std::mem::replace(nest, self.start(step.build)?);
                self.load.await_round()?;
                old.write_line("leave")?;
                old.ends(PATIENCE)?;
            }
            self.load.await_round()?;
        }

        let fired = || self.runtime.block_on(deploys::times_fired(&client, true));
        let before = retry(|| Ok(fired()?))?;
        let firings = retry(|| {
            Some(fired()?).filter(|count| *count > before).context("no time has fired since")
        })?;
        self.load.is_over.store(true, Relaxed);
        tasks.into_iter().try_for_each(|task| self.runtime.block_on(task))?;
        self.load.check()?;
        let transfers = self.load.answered.lock().unwrap().clone();
        retry(|| Ok(self.runtime.block_on(deploys::audit(&client, &transfers))?))?;
        let sum = sum(&self.database)?;
        if sum != 0 {
            Check::Balances.fails(format!("the balances in SQL add up to {sum}"))?
        }
        Ok(Tally {
            transfers: transfers.len(),
            sql_queries: self.load.sql_queries.load(Relaxed),
            firings,
        })
    }

    fn start(&self, build: Build) -> Result<(Build, Process)> {
        let mut process = Process::start(Command::new(self.program).arg(MODE))?;
        process.tell(&(self.database.url(), build, self.mistake))?;
        process.next_line(PATIENCE)?;
        Ok((build, process))
    }
}

impl Load {
    async fn call(self: Arc<Self>, client: Flock) {
        while !self.is_over.load(Relaxed) {
            if !self.is_paused.load(Relaxed) {
                self.transfer(&client).await;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    async fn transfer(&self, client: &Flock) {
        let id = self.next_id.fetch_add(1, Relaxed);
        let transfer = Transfer::new(id, self.accounts.load(Relaxed), rand::random());
        match transfer.make(client, [Build::Old, Build::New][id as usize % 2]).await {
            Ok(()) => self.answered.lock().unwrap().push(transfer),
            Err(fault) => _ = self.fault.lock().unwrap().get_or_insert(fault),
        }
    }

    fn query(&self, database: &Database) {
        while !self.is_over.load(Relaxed) {
            if let Err(error) = sum(database) {
                let fault = Fault { check: Check::Queries, what: format!("in SQL: {error:#}") };
                self.fault.lock().unwrap().get_or_insert(fault);
            }
            self.sql_queries.fetch_add(1, Relaxed);
            std::thread::sleep(Duration::from_millis(100));
        }
    }

    fn check(&self) -> Result<(), Fault> {
        self.fault.lock().unwrap().clone().map_or(Ok(()), Err)
    }

    fn await_round(&self) -> Result<()> {
        let answered = || self.answered.lock().unwrap().len();
        let wanted = answered() + ROUND;
        reach(wanted, || Ok(if self.check().is_ok() { answered() } else { wanted }))
            .context("the transfers don't get on")?;
        Ok(self.check()?)
    }
}

fn sum(database: &Database) -> Result<i64> {
    database.number(&format!("SELECT coalesce(sum(euros), 0) FROM {SQL_VIEW}"))
}
