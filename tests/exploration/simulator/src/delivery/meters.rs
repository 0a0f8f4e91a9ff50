//! Birds on demand that check the numbers of their casts.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use actix::prelude::*;
use flock_actix::birds::{ById, HatchWhy};
use flock_actix::{Bird, BirdRef, Builder, Cast, Flock, Hatching, bird};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use crate::delivery::DeliveryTally;
use crate::ledger;

pub(super) const METERS: u64 = 24;

const FRONT: &str = "anna";

const IDLE_AFTER: Duration = Duration::from_millis(700);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
enum Way {
    Direct,
    Router,
    /// The meter passes the cast on to the next.
    PassedOn,
}

/// The casts that must keep their order.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Series {
    /// The number of the sender's process.
    process: u64,
    way: Way,
    meter: u64,
}

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "()")]
struct Reading(Series, u64);

/// What all hosts share.
#[derive(Clone)]
pub(super) struct Books(Arc<Mutex<Pages>>);

#[derive(Default)]
struct Pages {
    /// How many casts of each series were sent, and how many were handled.
    counts: BTreeMap<Series, (u64, u64)>,
    /// The number of each host's current process.
    processes: BTreeMap<String, u64>,
    /// Whether one host lacks the species.
    has_front_nest: bool,
    did: DeliveryTally,
}

impl Books {
    pub(super) fn new(has_front_nest: bool) -> Self {
        Self(Arc::new(Mutex::new(Pages { has_front_nest, ..Pages::default() })))
    }

    pub(super) fn add_to(&self, host: &str, nest: Builder) -> Builder {
        self.with(|pages| {
            let next = pages.processes.values().max().map_or(0, |last| last + 1);
            ledger::note(host, format_args!("is process {next}"));
            pages.processes.insert(host.into(), next);
        });
        let nest = nest.data(self.clone());

        if self.with(|pages| pages.has_front_nest) && host == FRONT {
            return nest;
        }
        nest.species::<Meter>().idle_after::<Meter>(IDLE_AFTER)
    }

    fn with<R>(&self, access: impl FnOnce(&mut Pages) -> R) -> R {
        access(&mut self.0.lock().expect("no panic"))
    }

    pub(super) fn did<R>(&self, access: impl FnOnce(&mut DeliveryTally) -> R) -> R {
        self.with(|pages| access(&mut pages.did))
    }

    /// Casts in a random way.
    pub(super) fn cast(&self, nest: &Flock, meter: u64, count: u64) {
        let way = [Way::Direct, Way::Router, Way::PassedOn][ledger::below(3) as usize];
        let (series, bird) = (
            Series { process: self.with(|pages| pages.processes[nest.name()]), way, meter },
            meter_of(nest, meter),
        );
        let sent = self.with(|pages| {
            let (sent, _) = pages.counts.entry(series.clone()).or_default();
            *sent += count;
            *sent
        });
        ledger::note(
            nest.name(),
            format_args!("casts {:?} to {} by {way:?}", sent - count..sent, bird.name()),
        );
        for reading in (sent - count..sent).map(|number| Reading(series.clone(), number)) {
            match way {
                Way::Router => nest.router().do_send(Cast::new(&bird, reading)),
                Way::Direct | Way::PassedOn => bird.do_send(reading),
            }
        }
    }

    fn note_handled(&self, Reading(series, number): Reading) {
        let expected = self.with(|pages| {
            pages.did.casts += 1;
            let (_, handled) = pages.counts.entry(series.clone()).or_default();
            std::mem::replace(handled, number + 1)
        });
        if number != expected {
            ledger::broken(
                "I53",
                format!("cast {number} of {series:?} came in place of {expected}"),
            );
        }
    }

    /// Describes a series of which some casts haven't been handled.
    pub(super) fn unhandled(&self) -> Option<String> {
        self.with(|pages| {
            let (series, (sent, handled)) =
                pages.counts.iter().find(|(_, (sent, handled))| handled < sent)?;
            Some(format!("only {handled} of {sent} casts of {series:?} are handled"))
        })
    }
}

fn meter_of(nest: &Flock, id: u64) -> BirdRef<Meter> {
    nest.by_id(id).expect("the id is valid")
}

struct Meter {
    id: u64,
    next: BirdRef<Self>,
    books: Books,
}

bird!(Meter as "meter" { Reading });

impl ById for Meter {
    const PREFIX: &str = "meter-";
}

impl Bird for Meter {
    type Args = u64;

    async fn hatch(id: u64, bird: &Hatching) -> anyhow::Result<Self> {
        let books = bird.data::<Books>()?.clone();
        ledger::note(
            bird.flock().name(),
            format_args!("{} hatches: {:?}", bird.name(), bird.why()),
        );
        sleep(Duration::from_millis(ledger::below(2) * ledger::below(100))).await;
        if bird.why() == HatchWhy::Move {
            books.did(|did| did.moves += 1);
        } else if ledger::below(20) == 0 {
            books.did(|did| did.failed_hatches += 1);
            anyhow::bail!("the meter's file is locked");
        }
        Ok(Self { id, next: meter_of(&bird.flock(), (id + 1) % METERS), books })
    }
}

impl Actor for Meter {
    type Context = Context<Self>;
}

impl Handler<Reading> for Meter {
    type Result = ();

    fn handle(&mut self, reading: Reading, ctx: &mut Context<Self>) {
        // A busy meter has a backlog when it must move.
        if ledger::below(100) == 0 {
            ctx.wait(sleep(Duration::from_millis(ledger::below(300))).into_actor(self));
        }
        if reading.0.way == Way::PassedOn && reading.0.meter == self.id {
            self.books.did(|did| did.passed_on += 1);
            self.next.do_send(reading);
        } else {
            self.books.note_handled(reading);
        }
    }
}
