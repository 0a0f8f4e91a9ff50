//! A species with a log, a method for the inbox, a job with a limit, and a state with a way back.

use std::time::Duration;

use flock_actix::Builder;
use flock_actix::jobs::{Attempt, AttemptError, Job, JobPolicy, JobProgress};
use flock_actix::logs::StoredLog;
use flock_actix::prelude::*;
use flock_actix::state::{OldState, Versioned, versioned};
use flock_actix::views::{ViewRow, view};
use serde::{Deserialize, Serialize};

/// The previous version has whole euros, so any other amount strands its bird.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Cents(i64);

#[versioned]
impl Versioned for Cents {
    const VERSION: u32 = 2;

    fn upgrade(old: OldState) -> anyhow::Result<Self> {
        Ok(Self(100 * old.decode::<i64>()?))
    }

    fn downgrade(&self) -> Option<i64> {
        (self.0 % 100 == 0).then_some(self.0 / 100)
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Export {
    Hangs,
    Fails,
    IsPutOff,
}

impl Job for Export {
    type Output = ();

    const POLICY: JobPolicy = JobPolicy::new().at_once_per_key(1).timeout(Duration::MAX);

    fn limit_key(&self) -> Option<String> {
        Some(format!("{self:?}"))
    }

    async fn run(self, _: Attempt) -> Result<(), AttemptError> {
        match self {
            Self::Hangs => std::future::pending().await,
            Self::Fails => Err(AttemptError::retry_after(Duration::from_hours(1), "broken")),
            Self::IsPutOff => Err(AttemptError::not_now(Duration::from_hours(1), "busy")),
        }
    }
}

#[derive(Hatch)]
pub(crate) struct Wallet {
    cents: Stored<Cents>,
    #[hatch(log = "ledger")]
    ledger: StoredLog<i64>,
}

#[species("wallet", id = u32, jobs(Export))]
impl Wallet {
    #[message(inbox)]
    pub(crate) fn book(&mut self, cents: i64) -> Result<i64, String> {
        self.cents.write().0 += cents;
        self.ledger.push(cents);
        self.at_least(0).ok_or("overdrawn".into())
    }

    #[message(not_compared(request_id))]
    pub(crate) fn tip(&mut self, cents: i64, request_id: String) -> String {
        self.cents.write().0 += cents;
        request_id
    }

    pub(crate) fn at_least(&self, cents: i64) -> Option<i64> {
        Some(self.cents.read().0).filter(|it| *it >= cents)
    }

    pub(crate) fn export(&mut self) -> Result<(), MethodError> {
        self.cents.run("first", Export::Hangs)?;
        for job in [Export::Hangs, Export::Fails, Export::IsPutOff] {
            self.cents.run("other", job)?;
        }
        Ok(())
    }

    fn progressed(&mut self, _: JobProgress<Export, u8>) {}
}

#[derive(ViewRow, Serialize, Deserialize)]
struct Line {
    #[key]
    id: u32,
    #[key]
    position: u64,
    cents: i64,
}

#[view("ledger", of = Wallet, log = "ledger")]
fn ledger(id: u32, position: u64, cents: &i64) -> Line {
    Line { id, position, cents: *cents }
}

pub(crate) fn host(nest: Builder) -> Builder {
    nest.species::<Wallet>().view::<Line>()
}

pub(crate) fn wallet(nest: &Flock, id: u32) -> BirdRef<Wallet> {
    nest.by_id(id).expect("a name")
}
