//! A species with methods, whose turns can use every participant and then fail.

use std::collections::BTreeMap;
use std::time::Duration;

use actix::prelude::*;
use flock_actix::feeds::{Feed, Publishes};
use flock_actix::reminders::Due;
use flock_actix::state::{StoredMap, Undelivered};
use flock_actix::{BirdRef, Builder, Flock, Hatch, MethodError, Stored, species};
use serde::{Deserialize, Serialize};

use crate::bench::{Bench, Diary, PATIENCE, eventually};

#[derive(Hatch)]
pub(crate) struct Order {
    log: Stored<Vec<u64>>,
    plain: StoredMap<u64, u64>,
    #[hatch(map = "names")]
    names: StoredMap<String, Vec<u64>>,
    feed: Feed<Self>,
    flock: Flock,
    #[hatch(data)]
    diary: Diary,
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) enum Op {
    /// Adds the number to the state and to both maps, and publishes it.
    Put(u64),
    /// Adds the number to the state alone.
    Log(u64),
    ClearPlain,
    ClearNames,
    Remind(Duration, Vec<Op>),
    Send(u64, Vec<Op>),
    Deliver(u64, Vec<Op>),
    /// Runs these through actix's mailbox.
    Notify(Vec<Op>),
    /// Runs these through the method's `Handler`, in this turn.
    Handle(Vec<Op>),
    Delete,
    Stop,
    Fail,
    /// Fails until the diary has this line.
    FailUntil(String),
    BloatState,
    BloatMap,
}

#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Contents {
    pub(crate) log: Vec<u64>,
    pub(crate) plain: Vec<u64>,
    pub(crate) names: BTreeMap<String, Vec<u64>>,
    pub(crate) reminders: usize,
    pub(crate) outbox: usize,
}

const MAX_STATE: usize = 4096;

impl Publishes for Order {
    type Event = u64;
    type Presence = ();
}

#[species("order", id = u64)]
impl Order {
    fn started(&mut self, _: &mut Context<Self>) {
        self.diary.note("started");
    }

    #[message(type = Run)]
    pub(crate) fn run(&mut self, ops: Vec<Op>, ctx: &mut Context<Self>) -> Result<(), MethodError> {
        ops.into_iter().try_for_each(|op| self.apply(op, ctx))
    }

    pub(crate) fn log_and_ramble(&mut self, number: u64) -> String {
        self.log.write().push(number);
        "x".repeat(MAX_STATE)
    }

    #[message(type = Show)]
    pub(crate) fn show(&self) -> Contents {
        Contents {
            log: self.log.read().clone(),
            plain: self.plain.read().values().copied().collect(),
            names: self.names.read().clone(),
            reminders: self.log.reminders().len(),
            outbox: self.log.outbox_len(),
        }
    }

    fn due(&mut self, due: Due<Vec<Op>>, ctx: &mut Context<Self>) -> Result<(), MethodError> {
        self.run(due.value, ctx)
    }

    fn returned(&mut self, back: Undelivered<Run>) {
        self.diary.note(format!("returned {} {}", back.may_have_arrived, back.why));
    }
}

impl Order {
    fn apply(&mut self, op: Op, ctx: &mut Context<Self>) -> Result<(), MethodError> {
        match op {
            Op::Put(number) => {
                self.log.write().push(number);
                self.plain.insert(number, number);
                if self.names.get_mut("all").map(|mut all| all.push(number)).is_none() {
                    self.names.insert("all".into(), vec![number]);
                }
                self.feed.publish(&number);
            }
            Op::Log(number) => self.log.write().push(number),
            Op::ClearPlain => self.plain.clear(),
            Op::ClearNames => self.names.clear(),
            Op::Remind(after, ops) => self.log.remind_with("later", after, &ops)?,
            Op::Send(to, ops) => self.log.send(&self.flock.by_id::<Self>(to)?, Run { ops })?,
            Op::Deliver(to, ops) => {
                self.log.deliver(&self.flock.by_id::<Self>(to)?, Run { ops })?
            }
            Op::Notify(ops) => ctx.address().do_send(Run { ops }),
            Op::Handle(ops) => self.handle(Run { ops }, ctx).0?,
            Op::Delete => self.log.delete(),
            Op::Stop => ctx.stop(),
            Op::FailUntil(line) if !self.diary.lines(&line).is_empty() => {}
            Op::Fail | Op::FailUntil(_) => {
                self.diary.note("declined");
                return Err("declined".into());
            }
            Op::BloatState => self.log.write().extend([u64::MAX; MAX_STATE]),
            Op::BloatMap => drop(self.names.insert("x".repeat(600), Vec::new())),
        }
        Ok(())
    }
}

impl Contents {
    /// An order that has put these numbers, and done nothing else.
    pub(crate) fn of(numbers: &[u64]) -> Self {
        let names = [("all".into(), numbers.to_vec())].into();
        Self { log: numbers.into(), plain: numbers.into(), names, ..Self::default() }
    }
}

pub(crate) fn with_orders(nest: Builder) -> Builder {
    nest.species::<Order>().snapshot_bytes(MAX_STATE)
}

pub(crate) fn order(bench: &Bench, id: u64) -> BirdRef<Order> {
    bench.nest(0).by_id(id).unwrap()
}

/// Runs one turn. The error is the text of the method's, or of the call's.
pub(crate) async fn turn(order: &BirdRef<Order>, ops: impl Into<Vec<Op>>) -> Result<(), String> {
    let answer =
        order.run(ops.into()).deadline(PATIENCE).await.map_err(|error| error.to_string())?;
    answer.map_err(|error| error.to_string())
}

pub(crate) async fn contents(order: &BirdRef<Order>) -> Contents {
    order.show().deadline(PATIENCE).await.unwrap()
}

pub(crate) async fn until_outbox_is_empty(order: &BirdRef<Order>) {
    eventually(async || contents(order).await.outbox == 0).await;
}
