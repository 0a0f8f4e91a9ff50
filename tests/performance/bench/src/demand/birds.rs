//! A bird that starts on its first call, and logs each reminder (replicated timer) that fires.

use std::fs::File;
use std::io::Write as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::SystemTime;

use actix::prelude::*;
use flock_actix::{Bird, Hatching, OnDemand, Reminder, Reminders, bird};
use serde::{Deserialize, Serialize};

use crate::calls::echo::{Ping, Pong};

/// What the birds of one nest record.
pub(super) struct Records {
    pub(super) hatches: AtomicUsize,
    /// The log of handled reminders. Each line holds a reminder's number and its delay in
    /// milliseconds.
    pub(super) log: Option<File>,
}

/// Sets the reminder with this number.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "Result<(), String>")]
pub(super) struct RemindAt(pub(super) u32, pub(super) SystemTime);

pub(super) struct Sleeper {
    records: Arc<Records>,
    reminders: Reminders,
}

bird!(Sleeper as "sleeper" { Ping, RemindAt, Reminder });

impl Actor for Sleeper {
    type Context = Context<Self>;
}

impl Bird for Sleeper {
    type Args = ();

    async fn hatch((): (), bird: &Hatching) -> anyhow::Result<Self> {
        let records = bird.data::<Arc<Records>>()?.clone();
        records.hatches.fetch_add(1, Ordering::Relaxed);
        Ok(Self { records, reminders: bird.reminders() })
    }
}

impl OnDemand for Sleeper {
    fn args(_: &str) -> Option<()> {
        Some(())
    }
}

impl Handler<Ping> for Sleeper {
    type Result = MessageResult<Ping>;

    fn handle(&mut self, Ping { n, data }: Ping, _: &mut Context<Self>) -> Self::Result {
        MessageResult(Pong { n, data })
    }
}

impl Handler<RemindAt> for Sleeper {
    type Result = ResponseFuture<Result<(), String>>;

    fn handle(&mut self, RemindAt(number, due): RemindAt, _: &mut Context<Self>) -> Self::Result {
        let set = self.reminders.remind(number.to_string(), due);
        Box::pin(async { set.await.map_err(|error| error.to_string()) })
    }
}

impl Handler<Reminder> for Sleeper {
    type Result = ();

    fn handle(&mut self, Reminder { name, due, .. }: Reminder, _: &mut Context<Self>) {
        let Some(mut log) = self.records.log.as_ref() else { return };
        // One unbuffered write, so that the line survives `kill -9`.
        let line = format!("{name} {}\n", due.elapsed().unwrap_or_default().as_millis());
        log.write_all(line.as_bytes()).expect("cannot write the log");
    }
}
