//! The scripts with Flock. Each account, teller and branch is a bird, and the history is a log of each account.

use std::cell::Cell;
use std::time::Duration;

use anyhow::{Result, anyhow, ensure};
use flock_actix::logs::StoredLog;
use flock_actix::transactions::Transact as _;
use flock_actix::{BirdRef, Flock, Hatch, Stored, species};
use futures_util::future::try_join_all;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use serde::{Deserialize, Serialize};

use super::{Plan, Script};
use crate::durable::requests::scenes::random;

const ACCOUNTS_PER_BRANCH: u64 = 100_000;
const TELLERS_PER_BRANCH: u64 = 10;
const MOST_CENTS: u64 = 5000;

/// The calls in flight while the accounts are opened.
const IN_FLIGHT: usize = 500;

/// Lets the nests agree on their members, so that no account moves.
const SETTLE: Duration = Duration::from_secs(3);

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Posting {
    teller: u64,
    branch: u64,
    cents: i64,
}

#[derive(Hatch)]
struct Account {
    cents: Stored<i64>,
    #[hatch(log = "history")]
    history: StoredLog<Posting>,
}

#[species("account", id = u64)]
impl Account {
    pub(crate) fn create(&mut self) {
        *self.cents.write() = 1;
    }

    pub(crate) fn post(&mut self, posting: Posting) -> i64 {
        self.history.push(posting);
        *self.cents.write() += posting.cents;
        self.balance()
    }

    pub(crate) fn balance(&self) -> i64 {
        *self.cents.read()
    }
}

#[derive(Hatch)]
struct Teller(Stored<i64>);

#[species("teller", id = u64)]
impl Teller {
    pub(crate) fn change(&mut self, cents: i64) {
        *self.0.write() += cents;
    }

    pub(crate) fn total(&self) -> i64 {
        *self.0.read()
    }
}

#[derive(Hatch)]
struct Branch(Stored<i64>);

#[species("branch", id = u64)]
impl Branch {
    pub(crate) fn change(&mut self, cents: i64) {
        *self.0.write() += cents;
    }

    pub(crate) fn total(&self) -> i64 {
        *self.0.read()
    }
}

/// The nests share this process, and get the requests in turn.
pub(super) struct Bank {
    nests: Vec<Flock>,
    branches: u64,
    requests: Cell<usize>,
    /// The sum of the answered transactions.
    turnover: Cell<i64>,
}

impl Bank {
    /// Unless the plan has all accounts, an account's first change creates it.
    pub(super) async fn open(url: &str, plan: Plan) -> Result<Self> {
        let branches = plan.scale;
        let mut nests = Vec::new();
        for _ in 0..plan.nests {
            let mut nest = Flock::builder("pgbench")
                .kill_on_drop()
                .store(url)
                .bind("127.0.0.1:0")
                .stay_awake();
            nest = nest.species::<Account>().species::<Teller>().species::<Branch>();
            if plan.has_accounts && branches > 1 {
                // `stay_awake` keeps only 250,000 birds on each nest.
                nest = nest.idle_after::<Account>(Duration::from_secs(3600));
            }
            nests.push(nest.join().await?);
        }
        tokio::time::sleep(SETTLE).await;
        let bank = Self { nests, branches, requests: Cell::new(0), turnover: Cell::new(0) };
        if plan.has_accounts {
            let create =
                async |id: u64| anyhow::Ok(bank.next().by_id::<Account>(id)?.create().await?);
            let ids = stream::iter(0..branches * ACCOUNTS_PER_BRANCH);
            ids.map(create).buffer_unordered(IN_FLIGHT).try_collect::<()>().await?;
        }
        Ok(bank)
    }

    pub(super) async fn serve(&self, script: Script) -> Result<()> {
        let nest = self.next();
        let account = nest.by_id::<Account>(below(self.branches * ACCOUNTS_PER_BRANCH))?;
        let _balance = match script {
            Script::TpcbLike => self.transact(nest, &account).await?,
            Script::SimpleUpdate => account.post(self.draw()).await?,
            Script::SelectOnly => account.balance().await?,
        };
        Ok(())
    }

    pub(super) async fn audit_and_close(self) -> Result<()> {
        let mut at_tellers = 0;
        for id in 0..self.branches * TELLERS_PER_BRANCH {
            at_tellers += self.next().by_id::<Teller>(id)?.total().fresh().await?;
        }
        let mut at_branches = 0;
        for id in 0..self.branches {
            at_branches += self.next().by_id::<Branch>(id)?.total().fresh().await?;
        }
        let turnover = self.turnover.get();
        ensure!(at_tellers == turnover, "the tellers have {at_tellers} cents, not {turnover}");
        ensure!(at_branches == turnover, "the branches have {at_branches} cents, not {turnover}");
        try_join_all(self.nests.iter().map(Flock::leave)).await?;
        Ok(())
    }

    async fn transact(&self, nest: &Flock, account: &BirdRef<Account>) -> Result<i64> {
        let posting = self.draw();
        let teller = nest.by_id::<Teller>(posting.teller)?;
        let branch = nest.by_id::<Branch>(posting.branch)?;
        let key = format!("{:016x}", random());
        let outcome = account
            .transaction("post", &key, &posting)
            .with(&teller)
            .with(&branch)
            .run(async |tx| {
                let balance = tx.call(account.post(posting)).await;
                tx.call(teller.change(posting.cents)).await;
                tx.call(branch.change(posting.cents)).await;
                Ok(balance)
            })
            .await?;
        self.turnover.update(|sum| sum + posting.cents);
        outcome.map_err(|()| anyhow!("a transaction was undone"))
    }

    /// As in `pgbench`, the teller and the branch are independent of the account and of each other.
    fn draw(&self) -> Posting {
        Posting {
            teller: below(self.branches * TELLERS_PER_BRANCH),
            branch: below(self.branches),
            cents: below(2 * MOST_CENTS + 1).cast_signed() - MOST_CENTS.cast_signed(),
        }
    }

    fn next(&self) -> &Flock {
        &self.nests[self.requests.replace(self.requests.get() + 1) % self.nests.len()]
    }
}

fn below(end: u64) -> u64 {
    // The low bits are poorly mixed.
    (random() >> 16) % end
}
