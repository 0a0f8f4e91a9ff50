//! A species with chosen columns, a stored recipient, a claim, a method for the inbox, and a job that fails.

use std::time::Duration;

use flock_actix::calls::BirdRecipient;
use flock_actix::jobs::{Attempt, AttemptError, Job};
use flock_actix::prelude::*;
use flock_actix::state::StoredMap;
use flock_actix::transactions::{Taken, Transact as _};
use flock_actix::views::Table;
use serde::{Deserialize, Serialize};

const PATIENCE: Duration = Duration::from_secs(60);

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Cents(pub(crate) i64);

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Decimal(pub(crate) String);

#[derive(Serialize, Deserialize, Table)]
#[table("stalls", of = Stall)]
pub(crate) struct Lease {
    #[table(as = i64)]
    rent: Cents,
    #[table(decimal)]
    area: Decimal,
    #[table(skip)]
    neighbour: Option<BirdRecipient<Raise>>,
}

impl Default for Lease {
    fn default() -> Self {
        Self { rent: Cents(0), area: Decimal("0".into()), neighbour: None }
    }
}

#[derive(Serialize, Deserialize)]
struct Sweep;

impl Job for Sweep {
    type Output = ();

    fn limit_key(&self) -> Option<String> {
        Some("north".into())
    }

    async fn run(self, _: Attempt) -> Result<(), AttemptError> {
        Err(AttemptError::retry_after(Duration::from_hours(1), "broken"))
    }
}

#[derive(Hatch)]
pub(crate) struct Stall {
    lease: Stored<Lease>,
    #[hatch(map = "prices")]
    prices: StoredMap<String, i64>,
}

#[species("stall", id = u32, jobs(Sweep))]
impl Stall {
    pub(crate) fn open(&mut self, neighbour: BirdRecipient<Raise>) {
        let area = Decimal("12.50".into());
        *self.lease.write() = Lease { rent: Cents(500), area, neighbour: Some(neighbour) };
        self.prices.insert("tea".into(), 3);
    }

    #[message(inbox, type = Raise)]
    pub(crate) fn raise(&mut self, cents: i64) -> i64 {
        self.lease.write().rent.0 += cents;
        self.rent()
    }

    pub(crate) fn rent(&self) -> i64 {
        self.lease.read().rent.0
    }

    pub(crate) fn price(&self, ware: String) -> Option<i64> {
        self.prices.read().get(&ware).copied()
    }

    pub(crate) fn neighbour(&self) -> Option<BirdRecipient<Raise>> {
        self.lease.read().neighbour.clone()
    }

    pub(crate) fn sweep(&mut self) {
        self.lease.run("sweep", Sweep).expect("it starts");
    }
}

pub(crate) fn stall(nest: &Flock, id: u32) -> BirdRef<Stall> {
    nest.by_id(id).expect("a name")
}

/// Opens a stall with a rent of 500 cents. It owns its sign, and its neighbour is the next stall.
pub(crate) async fn open(nest: &Flock, id: u32, sign: &str) -> Result<(), Taken> {
    let bird = stall(nest, id);
    let transaction = bird.transaction("open", sign, &()).deadline(PATIENCE);
    let opened = transaction.run(async |tx| {
        tx.call(bird.open(stall(nest, id + 1).recipient())).await;
        tx.claim("sign", sign, &bird).await
    });
    opened.await.expect("it ends")
}

/// Claims a value for the stall's id, which an erasure of the stall doesn't free.
pub(crate) async fn claim_by_id(nest: &Flock, id: u32) {
    let transaction = stall(nest, id).transaction("claim", "pitch", &()).deadline(PATIENCE);
    assert_eq!(transaction.run(async |tx| tx.claim("pitch", id, id).await).await, Ok(Ok(())));
}

pub(crate) async fn rent(nest: &Flock, id: u32) -> i64 {
    stall(nest, id).rent().deadline(PATIENCE).await.expect("it answers")
}
