//! Orders whose checkout starts a job, and what has become of each.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use flock_actix::calls::CallError;
use flock_actix::jobs::{Attempt, AttemptError, Done, Job};
use flock_actix::{Builder, Flock, Hatching, MethodError, Stored, species};
use serde::{Deserialize, Serialize};

use crate::ledger;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Outcome {
    Prompt,
    Late,
    Refused,
    Unknown,
}

#[derive(Clone, Default)]
pub(super) struct Books(Arc<Mutex<Pages>>);

#[derive(Default)]
struct Pages {
    outcomes: BTreeMap<u64, Outcome>,
    hatched: BTreeSet<u64>,
    charged: BTreeSet<u64>,
    /// The answered orders that `charged` lacks.
    uncharged: BTreeSet<u64>,
}

#[derive(Serialize, Deserialize)]
struct Charge;

impl Job for Charge {
    type Output = ();

    async fn run(self, _: Attempt) -> Result<(), AttemptError> {
        Ok(())
    }
}

struct Order {
    id: u64,
    state: Stored<()>,
    books: Books,
}

#[species("rush-order", id = u64)]
impl Order {
    async fn hatch(id: u64, bird: &Hatching) -> anyhow::Result<Self> {
        let books = bird.data::<Books>()?.clone();
        books.pages().hatched.insert(id);
        Ok(Self { id, state: bird.state()?, books })
    }

    pub(crate) fn check_out(&mut self) -> Result<(), MethodError> {
        Ok(self.state.run("charge", Charge).map(drop)?)
    }

    fn charged(&mut self, _: Done<Charge>) {
        let mut pages = self.books.pages();
        pages.charged.insert(self.id);
        pages.uncharged.remove(&self.id);
    }
}

impl Books {
    pub(super) fn add_to(&self, nest: Builder) -> Builder {
        nest.species::<Order>().idle_after::<Order>(Duration::from_secs(2)).data(self.clone())
    }

    /// Every other order has a key.
    pub(super) async fn check_out(&self, nest: &Flock, order: u64) {
        let begun = ledger::now();
        let call = nest.by_id::<Order>(order).expect("a number is an id").check_out();
        let answer = if order.is_multiple_of(2) { call.once("first").await } else { call.await };
        let outcome = match &answer {
            Ok(_) if ledger::now() < begun + 1000 => Outcome::Prompt,
            Ok(_) => Outcome::Late,
            Err(CallError::Busy) => Outcome::Refused,
            Err(_) => Outcome::Unknown,
        };
        let mut pages = self.pages();
        pages.outcomes.insert(order, outcome);
        if answer.is_ok() && !pages.charged.contains(&order) {
            pages.uncharged.insert(order);
        }
    }

    pub(super) fn count(&self, orders: Range<u64>, outcome: Outcome) -> u64 {
        self.pages().outcomes.range(orders).filter(|(_, found)| **found == outcome).count() as u64
    }

    pub(super) fn uncharged(&self) -> Option<u64> {
        self.pages().uncharged.first().copied()
    }

    pub(super) fn hatched_although_refused(&self) -> Option<u64> {
        let pages = self.pages();
        pages
            .hatched
            .iter()
            .copied()
            .find(|order| pages.outcomes.get(order) == Some(&Outcome::Refused))
    }

    fn pages(&self) -> MutexGuard<'_, Pages> {
        self.0.lock().expect("no panic happens under this lock")
    }
}
