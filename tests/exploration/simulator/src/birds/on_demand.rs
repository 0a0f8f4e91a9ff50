//! Birds on demand that keep their state without a store. The state is the calls that they handled.

use std::collections::BTreeSet;
use std::time::Duration;

use actix::prelude::*;
use flock_actix::birds::{ById, Ending};
use flock_actix::in_memory::{Checkpoints, Migrate, SnapshotError, Standby};
use flock_actix::reminders::{Reminder, Reminders};
use flock_actix::{Bird, Hatching, bird};
use serde::{Deserialize, Serialize};

use super::{Instance, Noted};
use crate::ledger;
use crate::scenario_runner::system_time;

/// A call that a lodger saves when its instance ends. It sets a reminder, if it has a time for one.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "Noted")]
pub(crate) struct Lodge {
    pub(crate) call: u64,
    pub(crate) remind_at: Option<u64>,
}

/// A bird that ends when it is idle, and saves to a database of its own. Saves are slow, and some
/// of those at an idle end fail.
pub(crate) struct Lodger {
    name: String,
    instance: Instance,
    calls: Vec<u64>,
    reminders: Reminders,
}

bird!(Lodger as "lodger" { Lodge, Reminder });

impl Actor for Lodger {
    type Context = Context<Self>;
}

impl ById for Lodger {
    const PREFIX: &str = "lodger-";
}

impl Bird for Lodger {
    type Args = u64;

    async fn hatch(_: u64, bird: &Hatching) -> anyhow::Result<Self> {
        let (name, instance) = (bird.name().to_string(), Instance::begin(bird));
        ledger::lodger_loads(&name);
        Ok(Self { name, instance, calls: Vec::new(), reminders: bird.reminders() })
    }

    fn before_end(&mut self, why: Ending) -> ResponseFuture<anyhow::Result<()>> {
        let calls = self.calls.clone();
        Box::pin(async move {
            tokio::time::sleep(Duration::from_millis(ledger::below(700))).await;
            anyhow::ensure!(why != Ending::Idle || ledger::below(6) > 0, "random failure");
            ledger::lodger_saves(&calls);
            ledger::did(|did| did.idle_saves += u64::from(why == Ending::Idle));
            Ok(())
        })
    }
}

impl Handler<Lodge> for Lodger {
    type Result = ResponseFuture<Noted>;
    fn handle(&mut self, Lodge { call, remind_at }: Lodge, _: &mut Context<Self>) -> Self::Result {
        let (noted, bird) = (self.instance.handle(call), self.name.clone());
        self.calls.push(call);
        ledger::lodger_changes(&bird, call);
        let set = remind_at.map(|at| self.reminders.remind(call.to_string(), system_time(at)));
        Box::pin(async move {
            if let Some(set) = set
                && set.await.is_ok()
            {
                ledger::reminder_confirmed(&bird, call);
            }
            noted
        })
    }
}

impl Handler<Reminder> for Lodger {
    type Result = ();
    fn handle(&mut self, reminder: Reminder, _: &mut Context<Self>) {
        let call = reminder.name.parse().expect("a reminder is named after its call");
        ledger::reminder_fires(&self.name, call);
    }
}

/// A call that a hoarder answers after a checkpoint and a pause. The pause holds up a move.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "Noted")]
pub(crate) struct Hoard {
    pub(crate) call: u64,
    pub(crate) millis: u64,
}

/// A bird that takes its state along when it moves, and has a checkpoint on another nest.
pub(crate) struct Hoarder {
    name: String,
    instance: Instance,
    calls: BTreeSet<u64>,
    checkpoints: Checkpoints,
}

bird!(Hoarder as "hoarder", migrates { Hoard });

impl Actor for Hoarder {
    type Context = Context<Self>;
}

impl ById for Hoarder {
    const PREFIX: &str = "hoarder-";
}

impl Hoarder {
    fn with(calls: BTreeSet<u64>, bird: &Hatching) -> Self {
        let (name, instance) = (bird.name().to_string(), Instance::begin(bird));
        ledger::hoarder_hatches(&name, &calls, bird.why());
        Self { name, instance, calls, checkpoints: bird.checkpoints() }
    }
}

impl Bird for Hoarder {
    type Args = u64;

    async fn hatch(_: u64, bird: &Hatching) -> anyhow::Result<Self> {
        Ok(Self::with(BTreeSet::new(), bird))
    }
}

impl Migrate for Hoarder {
    type Snapshot = BTreeSet<u64>;
    const STANDBY: Standby = Standby::WHEN_ASKED;

    fn snapshot(&mut self) -> Self::Snapshot {
        self.calls.clone()
    }

    fn restore(
        _: u64,
        calls: Result<Self::Snapshot, SnapshotError>,
        bird: &Hatching,
    ) -> anyhow::Result<Self> {
        Ok(Self::with(calls?, bird))
    }

    fn merge(&mut self, other: Self::Snapshot) {
        self.calls.extend(other);
    }
}

impl Handler<Hoard> for Hoarder {
    type Result = ResponseFuture<Noted>;
    fn handle(&mut self, Hoard { call, millis }: Hoard, _: &mut Context<Self>) -> Self::Result {
        let (noted, bird) = (self.instance.handle(call), self.name.clone());
        self.calls.insert(call);
        let checkpoint = self.checkpoints.checkpoint();
        Box::pin(async move {
            if checkpoint.await.is_ok() {
                ledger::checkpoint_confirmed(&bird, call);
            }
            tokio::time::sleep(Duration::from_millis(millis)).await;
            noted
        })
    }
}
