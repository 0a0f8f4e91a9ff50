//! Release 2 is deployed and rolled back, while clients transfer, read, credit and query.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Mutex, RwLock};
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use harness::{Core, reach, retry};

use crate::database::{BALANCES, Database};
use crate::server::{RELEASE_1, RELEASE_2, Server, check};

const NESTS: [&str; 2] = ["nest-1", "nest-2"];
const ACCOUNTS: usize = 10;
/// The check can compare a view's rows only for an account that doesn't change meanwhile.
const QUIET_ACCOUNT: usize = ACCOUNTS;
const CLIENTS: usize = 4;
/// Without it, the credits take most of the accounts' commits.
const CREDIT_PAUSE: Duration = Duration::from_millis(30);

const SHED: &str = "too busy; try again later";

const LINES: &str = "SELECT count(*) FROM bank_ledger";

const SUM_OF_TRANSFERS: &str = "
    SELECT coalesce(sum(cents), 0) FROM bank_ledger WHERE why = 'received' OR why LIKE 'paid to %'";

on_both_stores!(a_deploy_and_a_rollback_fail_no_call_and_lose_no_change, on_postgres, long: on_sqlite);
fn a_deploy_and_a_rollback_fail_no_call_and_lose_no_change(database: &Database) -> Result<()> {
    let _core = Core::take();
    let servers = NESTS.into_iter().map(|name| Server::start(RELEASE_1, name, database));
    let bank = Bank { database, servers: RwLock::new(servers.collect::<Result<_>>()?) };
    retry(|| database.credit(QUIET_ACCOUNT, r#"{"cents": 1}"#))?;
    database.wait_for(LINES, &["1"])?;
    retry(|| database.ensure_ledger_agrees())?;

    let load = Load { lines: vec![(QUIET_ACCOUNT, 1)].into(), ..Load::default() };
    thread::scope(|scope| {
        for _ in 0..CLIENTS {
            scope.spawn(|| load.repeat(|| load.transfer(&bank)));
        }
        scope.spawn(|| load.repeat(|| load.credit(database)));
        let deployed =
            [RELEASE_2, RELEASE_1].into_iter().try_for_each(|release| bank.deploy(release, &load));
        load.is_over.store(true, Ordering::Relaxed);
        deployed
    })?;
    assert_eq!(*load.failures.lock().unwrap(), [""; 0]);

    let lines = load.lines.into_inner()?;
    let change = |account| lines.iter().filter(move |line| line.0 == account).map(|line| line.1);
    let row = |account| format!("{account}|{}", 10_000 + change(account).sum::<i64>());
    // On a slow machine, many credits still wait in the inbox.
    reach(lines.len(), || Ok(database.query(LINES)?.concat().parse()?))?;
    assert_eq!(database.query(LINES)?, [lines.len().to_string()]);
    assert_eq!(database.query(BALANCES)?, Vec::from_iter((0..=QUIET_ACCOUNT).map(row)));
    database.ensure_ledger_agrees()
}

struct Bank<'a> {
    database: &'a Database,
    /// The servers that get requests, as behind a load balancer. The oldest is first.
    servers: RwLock<Vec<Server>>,
}

impl Bank<'_> {
    fn deploy(&self, release: &str, load: &Load) -> Result<()> {
        load.wait_for_progress()?;
        let report = check(release, self.database)?;
        ensure!(report.trim_end().ends_with("this build reads all these values."), "{report}");
        for name in NESTS {
            let old = self.servers.write().unwrap().remove(0);
            old.stop()?;
            let new = Server::start(release, name, self.database)?;
            self.servers.write().unwrap().push(new);
            load.wait_for_progress()?;
        }
        Ok(())
    }
}

/// Clients that retry nothing, except for one repeat of a request that was shed.
#[derive(Default)]
struct Load {
    transfers: AtomicUsize,
    credits: AtomicUsize,
    /// The account and the cents of each line that the ledger must have.
    lines: Mutex<Vec<(usize, i64)>>,
    failures: Mutex<Vec<String>>,
    is_over: AtomicBool,
}

impl Load {
    fn repeat(&self, step: impl Fn() -> Result<()>) {
        while !self.is_over.load(Ordering::Relaxed) {
            if let Err(error) = step() {
                self.failures.lock().unwrap().push(format!("{error:#}"));
            }
        }
    }

    fn transfer(&self, bank: &Bank<'_>) -> Result<()> {
        let key = self.transfers.fetch_add(1, Ordering::Relaxed);
        let payer = key % ACCOUNTS;
        let payee = (payer + 1) % ACCOUNTS;
        let cents = 1 + key as i64 % 7;
        let query = format!("key={key}&payer={payer}&payee={payee}&cents={cents}");

        let servers = bank.servers.read().unwrap();
        let server = &servers[key / ACCOUNTS % servers.len()];
        let mut answer = server.transfer(&query)?;
        // The bank sheds what waits too long for a busy account, and one stall of a loaded machine is enough.
        if answer == (503, SHED.into()) {
            answer = server.transfer(&query)?;
        }
        ensure!(answer.0 == 200, "{query}: {answer:?}");
        self.lines.lock().unwrap().extend([(payer, -cents), (payee, cents)]);
        server.statement(payee).map(drop)
    }

    fn credit(&self, database: &Database) -> Result<()> {
        thread::sleep(CREDIT_PAUSE);
        let account = self.credits.fetch_add(1, Ordering::Relaxed) % ACCOUNTS;
        database.credit(account, r#"{"cents": 3, "why": "a gift"}"#)?;
        self.lines.lock().unwrap().push((account, 3));
        let halves = database.query(SUM_OF_TRANSFERS)?;
        ensure!(halves == ["0"], "the lines of all transfers add up to {halves:?}");
        database.ensure_ledger_agrees()
    }

    /// Waits until each account has had further transfers and a credit.
    fn wait_for_progress(&self) -> Result<()> {
        for (count, more) in [(&self.transfers, 5 * ACCOUNTS), (&self.credits, ACCOUNTS)] {
            let goal = count.load(Ordering::Relaxed) + more + 1;
            reach(goal, || Ok(count.load(Ordering::Relaxed))).context("the clients are stuck")?;
        }
        Ok(())
    }
}
