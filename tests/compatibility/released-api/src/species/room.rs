//! A plain species on demand, with a label and a reminder.

use std::time::SystemTime;

use actix::prelude::*;
use flock_actix::birds::{Gone, OnDemand};
use flock_actix::reminders::{Reminder, Reminders};
use flock_actix::{Bird, Hatching, bird};
use serde::{Deserialize, Serialize};

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "u64")]
pub(crate) struct Add(pub(crate) u64);

/// Sets the reminder "air" for this time.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "bool")]
pub(crate) struct AirAt(pub(crate) SystemTime);

pub(crate) struct Room {
    total: u64,
    reminders: Reminders,
}

bird!(Room as "room" { Add, AirAt, Reminder });

impl Actor for Room {
    type Context = Context<Self>;
}

impl OnDemand for Room {
    fn args(name: &str) -> Option<u64> {
        name.strip_prefix("room-")?.parse().ok()
    }
}

impl Bird for Room {
    type Args = u64;
    const NEST_LABELS: &[&str] = &["hotel"];

    async fn hatch(id: u64, bird: &Hatching) -> anyhow::Result<Self> {
        let total = id.checked_sub(1).ok_or(Gone)?;
        Ok(Self { total, reminders: bird.reminders() })
    }
}

impl Handler<Add> for Room {
    type Result = u64;

    fn handle(&mut self, Add(n): Add, _: &mut Context<Self>) -> u64 {
        self.total += n;
        self.total
    }
}

impl Handler<AirAt> for Room {
    type Result = ResponseFuture<bool>;

    fn handle(&mut self, AirAt(time): AirAt, _: &mut Context<Self>) -> Self::Result {
        let set = self.reminders.remind("air", time);
        Box::pin(async { set.await.is_ok() })
    }
}

impl Handler<Reminder> for Room {
    type Result = ();

    fn handle(&mut self, _: Reminder, _: &mut Context<Self>) {}
}
