//! A species in two builds. The second has renamed it, stores cents in place of euros, and has views.

use std::time::Duration;

use flock_actix::Builder;
use flock_actix::birds::BirdName;
use flock_actix::jobs::{Attempt, AttemptError, Done, Job};
use flock_actix::prelude::*;
use flock_actix::state::{OldState, Versioned, versioned};
use flock_actix::views::{ViewRow, view};
use serde::{Deserialize, Serialize};

use crate::PATIENCE;

/// The view `totals` fails for a till with this many euros.
pub(crate) const UNLUCKY: u64 = 13;

#[derive(Hatch)]
pub(crate) struct OldTill(Stored<u64>, #[hatch(map = "lines")] StoredMap<u64, u64>);

#[species("till", id = u64)]
impl OldTill {
    pub(crate) fn add(&mut self, euros: u64) {
        *self.0.write() += euros;
        self.1.insert(0, euros);
    }
}

#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub(crate) struct Cents(pub(crate) u64);

#[versioned]
impl Versioned for Cents {
    const VERSION: u32 = 2;

    fn upgrade(old: OldState) -> anyhow::Result<Self> {
        Ok(Self(100 * old.decode::<u64>()?))
    }
}

#[derive(Hatch)]
pub(crate) struct Till {
    total: Stored<Cents>,
    #[hatch(map = "lines")]
    lines: StoredMap<u64, Cents>,
    flock: Flock,
}

#[species("checkout", formerly = "till", id = u64, prefix = "till-")]
impl Till {
    pub(crate) fn add(&mut self, line: u64, cents: u64) {
        self.total.write().0 += cents;
        self.lines.insert(line, Cents(cents));
    }

    pub(crate) fn show(&self) -> u64 {
        self.total.read().0
    }

    pub(crate) fn list_lines(&self) -> Vec<u64> {
        self.lines.read().values().map(|cents| cents.0).collect()
    }

    pub(crate) fn charge(&mut self, card: Card) -> Result<String, MethodError> {
        Ok(self.total.run("charge", card)?)
    }

    fn charged(&mut self, _: Done<Card>) {}

    /// Sends a message that its receiver refuses for ever.
    pub(crate) fn send_bill(&mut self, to: u64) -> Result<(), MethodError> {
        Ok(self.total.deliver(&self.flock.by_id::<Self>(to)?, Bill { cents: 5 })?)
    }

    #[message(type = Bill, transparent)]
    fn bill(&self, cents: u64) -> Result<(), String> {
        Err(format!("{cents} cents are too much"))
    }
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) enum Card {
    Good,
    Declined,
    Busy,
}

impl Job for Card {
    type Output = ();

    async fn run(self, _: Attempt) -> Result<(), AttemptError> {
        match self {
            Self::Good => Ok(()),
            Self::Declined => Err(AttemptError::permanent("declined")),
            Self::Busy => Err(AttemptError::retry_after(Duration::from_hours(24), "busy")),
        }
    }
}

#[derive(Debug, PartialEq, ViewRow, Serialize, Deserialize)]
pub(crate) struct Total {
    #[key]
    pub(crate) till: u64,
    pub(crate) cents: u64,
}

#[view("totals", of = Till, version = 2)]
fn totals(till: u64, total: &Cents) -> Total {
    assert_ne!(total.0, 100 * UNLUCKY);
    Total { till, cents: total.0 }
}

#[derive(Debug, PartialEq, ViewRow, Serialize, Deserialize)]
pub(crate) struct Line {
    #[key]
    pub(crate) till: String,
    #[key]
    pub(crate) line: u64,
    pub(crate) cents: u64,
}

#[view("lines", of = Till, map = "lines")]
fn lines(till: &BirdName, line: &u64, cents: &Cents) -> Option<Line> {
    Some(Line { till: till.to_string(), line: *line, cents: cents.0 })
}

pub(crate) fn till(nest: &Flock, id: u64) -> BirdRef<Till> {
    nest.by_id(id).expect("a name")
}

/// Runs the first build, and gives the tills 1, 2, … these euros.
pub(crate) async fn run_first_build(nest: Builder, euros: &[u64]) {
    let nest = nest.species::<OldTill>().local().await.expect("it starts");
    for (id, &euros) in (1_u64..).zip(euros) {
        let till = nest.by_id::<OldTill>(id).expect("a name");
        assert_eq!(till.add(euros).deadline(PATIENCE).await, Ok(()));
    }
    nest.leave().await.expect("it leaves");
}

pub(crate) fn second_build(nest: Builder) -> Builder {
    nest.species::<Till>().view::<Total>().view::<Line>()
}
