//! The transfers, and what must hold for them.

use std::collections::BTreeMap;
use std::fmt::{self, Display};
use std::time::{Duration, SystemTime};

use flock_actix::Flock;
use serde::{Deserialize, Serialize};

use crate::deploys::builds::new::{Account, AccountCalls as _, Balance, Office, OfficeCalls as _};
use crate::deploys::builds::{Build, new, old};

pub(super) const DEADLINE: Duration = Duration::from_secs(30);

/// The time between two firings of the schedule.
const PERIOD: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Transfer {
    pub id: u64,
    pub(super) from: u64,
    pub(super) to: u64,
    pub(super) euros: i64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Check {
    /// No call fails.
    Calls,
    /// No query fails, and each has the transfers that were answered before it.
    Queries,
    /// At the end, each state, each map and the view have the right balance.
    Balances,
    /// Each time of the schedule fires once.
    Times,
}

/// A check that has failed.
#[derive(Clone, Debug)]
pub struct Fault {
    pub check: Check,
    pub what: String,
}

impl Check {
    pub fn fails<T>(self, what: impl Display) -> Result<T, Fault> {
        Err(Fault { check: self, what: what.to_string() })
    }
}

impl Transfer {
    /// A transfer between two different accounts, which `chance` chooses.
    pub const fn new(id: u64, accounts: u64, chance: u64) -> Self {
        let from = chance % accounts;
        let to = (from + 1 + (chance >> 16) % (accounts - 1)) % accounts;
        Self { id, from, to, euros: 1 + ((chance >> 32) % 50).cast_signed() }
    }

    /// Calls the payer with the types of this build, and then queries the view.
    pub async fn make(self, nest: &Flock, build: Build) -> Result<(), Fault> {
        match build {
            Build::Old => old::make(nest, self).await,
            Build::New => new::make(nest, self).await,
        }
    }
}

/// Compares all balances with these transfers. It also fails while credits are on their way.
pub async fn audit(nest: &Flock, transfers: &[Transfer]) -> Result<(), Fault> {
    let mut expected = BTreeMap::<u64, i64>::new();
    for Transfer { from, to, euros, .. } in transfers {
        *expected.entry(*from).or_default() -= euros;
        *expected.entry(*to).or_default() += euros;
    }
    for (id, euros) in &expected {
        let account = nest.by_id::<Account>(*id).expect("the id is valid");
        let found = account
            .statement()
            .deadline(DEADLINE)
            .await
            .or_else(|error| Check::Calls.fails(error))?;
        if found != [*euros; 2] {
            return Check::Balances.fails(format!("account {id} has {found:?}, not {euros}"));
        }
    }
    let rows = nest.view::<Balance>().all().await.or_else(|error| Check::Queries.fails(error))?;
    let rows: BTreeMap<_, _> = rows.iter().map(|row| (row.account, row.euros)).collect();
    if rows != expected {
        return Check::Balances.fails(format!("the view has {rows:?}, not {expected:?}"));
    }
    Ok(())
}

/// Returns how often the schedule has fired. A busy machine `may_miss` a time, but none fires twice.
pub async fn times_fired(nest: &Flock, may_miss: bool) -> Result<usize, Fault> {
    let office = nest.bird::<Office>("office").expect("the name is valid");
    let times =
        office.times().deadline(DEADLINE).await.or_else(|error| Check::Calls.fails(error))?;
    let is_next = |pair: &[SystemTime]| {
        pair[1].duration_since(pair[0]).is_ok_and(|gap| gap == PERIOD || (may_miss && gap > PERIOD))
    };
    match times.windows(2).find(|pair| !is_next(pair)) {
        Some(pair) => Check::Times.fails(format!("these times follow each other: {pair:?}")),
        None if times.is_empty() => Check::Times.fails("the schedule has never fired"),
        None => Ok(times.len()),
    }
}

impl Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}: {}", self.check, self.what)
    }
}

impl std::error::Error for Fault {}
