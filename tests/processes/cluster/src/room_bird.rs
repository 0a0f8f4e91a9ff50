//! `RoomBird`: a bird that starts on demand, ends when it is idle, and has reminders. Also
//! implements the test commands for this species. This code runs in the nest under test.

use std::collections::BTreeMap;
use std::sync::{LazyLock, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime};

use actix::{Actor, Context, Handler, Message, MessageResult, ResponseFuture};
use flock_actix::birds::OnDemand;
use flock_actix::reminders::{Reminder, Reminders};
use flock_actix::{Bird, Builder, Flock, Hatching};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::counter_commands::each;
use crate::protocol::{RoomCommand, RoomLog, RoomOrders, Visited};

/// Time-out of calls, all of which should be answered.
const PATIENCE: Duration = Duration::from_secs(20);

static LOG: LazyLock<Mutex<RoomLog>> = LazyLock::new(Mutex::default);

fn log() -> MutexGuard<'static, RoomLog> {
    LOG.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Registers the species, and sets the nest's labels.
pub fn host(nest: Builder, orders: RoomOrders) -> Builder {
    let nest = orders.labels.into_iter().fold(nest.species::<RoomBird>(), Builder::label);
    match orders.idle_after {
        Some(time) => nest.idle_after::<RoomBird>(time),
        None => nest,
    }
}

/// Executes a command. Calls aren't retried.
pub async fn answer(flock: &Flock, command: RoomCommand) -> Value {
    match command {
        RoomCommand::Visit(names) => {
            let visit = |flock: Flock, name: String| async move {
                let room = flock.bird::<RoomBird>(&name).expect("the name is valid");
                (name, room.send(Visit).deadline(PATIENCE).await.map_err(|e| e.to_string()))
            };
            json!(BTreeMap::from_iter(each(flock, names, visit).await))
        }
        RoomCommand::Remind(names, period) => {
            let remind = move |flock: Flock, name: String| async move {
                let room = flock.bird::<RoomBird>(&name).expect("the name is valid");
                let set = room.send(RemindEvery(period)).deadline(PATIENCE).await;
                (name, set.map_err(|e| e.to_string()).flatten())
            };
            json!(BTreeMap::from_iter(each(flock, names, remind).await))
        }
        RoomCommand::StartOn(names, label) => {
            let start = move |flock: Flock, name: String| {
                let start = flock.start::<RoomBird>(&name, ()).on(label.clone());
                async move { (name, start.await.map(drop).map_err(|e| format!("{e:?}"))) }
            };
            json!(BTreeMap::from_iter(each(flock, names, start).await))
        }
        RoomCommand::Log => json!(*log()),
    }
}

#[derive(Debug, Message, Serialize, Deserialize)]
#[rtype(result = "Visited")]
struct Visit;

#[derive(Debug, Message, Serialize, Deserialize)]
#[rtype(result = "Result<(), String>")]
struct RemindEvery(Duration);

/// Counts its visits. Each instance begins at zero, and logs its count when it ends as idle.
#[derive(Debug)]
struct RoomBird {
    name: String,
    nest: String,
    visits: u64,
    reminders: Reminders,
}

flock_actix::bird!(RoomBird as "room" { Visit, RemindEvery, Reminder });

impl Actor for RoomBird {
    type Context = Context<Self>;
}

impl OnDemand for RoomBird {
    fn args(name: &str) -> Option<()> {
        name.starts_with("room-").then_some(())
    }
}

impl Bird for RoomBird {
    type Args = ();

    async fn hatch((): (), bird: &Hatching) -> anyhow::Result<Self> {
        let (name, nest) = (bird.name().to_string(), bird.nest().to_string());
        Ok(Self { name, nest, visits: 0, reminders: bird.reminders() })
    }

    fn before_idle_end(&mut self) -> ResponseFuture<anyhow::Result<()>> {
        let mut log = log();
        log.idle_ends += 1;
        log.saved_visits += std::mem::take(&mut self.visits);
        Box::pin(async { Ok(()) })
    }
}

impl Handler<Visit> for RoomBird {
    type Result = MessageResult<Visit>;

    fn handle(&mut self, Visit: Visit, _: &mut Context<Self>) -> Self::Result {
        self.visits += 1;
        MessageResult(Visited { nest: self.nest.clone(), visits: self.visits })
    }
}

impl Handler<RemindEvery> for RoomBird {
    type Result = ResponseFuture<Result<(), String>>;

    fn handle(&mut self, RemindEvery(period): RemindEvery, _: &mut Context<Self>) -> Self::Result {
        let set = self.reminders.remind("air", SystemTime::now() + period).every(period);
        Box::pin(async { set.await.map_err(|error| error.to_string()) })
    }
}

impl Handler<Reminder> for RoomBird {
    type Result = ();

    fn handle(&mut self, reminder: Reminder, _: &mut Context<Self>) {
        log().reminded.insert(self.name.clone(), (reminder.name, reminder.every));
    }
}
