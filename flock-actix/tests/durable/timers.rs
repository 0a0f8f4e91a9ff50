//! Birds that note the time at which things happen to them.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use actix::prelude::*;
use flock_actix::birds::{ById, Clock};
use flock_actix::reminders::{Due, Reminder, Retry, Schedule};
use flock_actix::state::Undelivered;
use flock_actix::{Bird, Flock, Hatch, Hatching, Stored, bird};
use serde::{Deserialize, Serialize};

pub(crate) const DAY: Duration = Duration::from_secs(24 * 3600);

/// The timer with this id can't hatch while [`Log::is_broken`] is set.
pub(crate) const FRAGILE: u64 = 1000;

#[derive(Clone, Default)]
pub(crate) struct Log {
    pub(crate) lines: Arc<Mutex<Vec<(&'static str, SystemTime)>>>,
    pub(crate) is_broken: Arc<AtomicBool>,
}

impl Log {
    fn note(&self, what: &'static str, at: SystemTime) {
        self.lines.lock().unwrap().push((what, at));
    }

    pub(crate) fn times(&self, what: &str) -> Vec<SystemTime> {
        self.lines.lock().unwrap().iter().filter(|line| line.0 == what).map(|line| line.1).collect()
    }
}

#[derive(Clone, Message, Serialize, Deserialize)]
#[rtype(result = "()")]
pub(crate) enum Act {
    Note,
    At(SystemTime, Box<Self>),
    Daily(SystemTime),
    /// Notes the time, and does the same again after this span.
    Again(Duration),
    Send(u64, Box<Self>),
    Deliver(u64, Box<Self>),
    /// Casts to the timer with this id, which casts to the one before it. Timer 0 notes the time.
    Cast(u64),
    /// As a reminder: fails this often, and notes each attempt.
    Fail(u32),
    /// As a reminder: waits for this much real time before it notes the time.
    Wait(Duration),
    Both(Box<Self>, Box<Self>),
    Delete,
    Panic,
}

#[derive(Hatch)]
pub(crate) struct Timer {
    acts: Stored<u64>,
    clock: Clock,
    flock: Flock,
    #[hatch(data)]
    log: Log,
}

bird!(Timer as "timer", durable { Act, Due<Act> as "due", Undelivered<Act> as "back" });

impl Actor for Timer {
    type Context = Context<Self>;
}

impl ById for Timer {
    const PREFIX: &str = "timer-";
}

impl Bird for Timer {
    type Args = u64;
    async fn hatch(id: u64, bird: &Hatching) -> anyhow::Result<Self> {
        let is_broken = bird.data::<Log>()?.is_broken.load(Ordering::SeqCst);
        anyhow::ensure!(id != FRAGILE || !is_broken, "it is broken");
        Self::fill(id, bird)
    }
}

impl Timer {
    fn act(&mut self, act: Act) {
        let timer = |id| self.flock.by_id::<Self>(id).unwrap();
        *self.acts.write() += 1;
        match act {
            Act::Note | Act::Fail(_) | Act::Cast(0) => self.log.note("noted", self.clock.now()),
            Act::At(at, act) => self.acts.remind_with("once", at, &*act).unwrap(),
            Act::Daily(at) => {
                self.acts.remind_with("daily", Schedule::at(at).every(DAY), &Act::Note).unwrap();
            }
            Act::Again(span) => {
                self.act(Act::Note);
                self.acts.remind_with("again", span, &act).unwrap();
            }
            Act::Send(to, act) => self.acts.send(&timer(to), *act).unwrap(),
            Act::Deliver(to, act) => self.acts.deliver(&timer(to), *act).unwrap(),
            Act::Cast(to) => timer(to).do_send(Act::Cast(to - 1)),
            Act::Wait(_) => {}
            Act::Both(one, other) => [one, other].into_iter().for_each(|act| self.act(*act)),
            Act::Delete => self.acts.delete(),
            Act::Panic => panic!("the timer was told to"),
        }
    }
}

impl Handler<Act> for Timer {
    type Result = ();
    fn handle(&mut self, act: Act, _: &mut Context<Self>) {
        self.act(act);
    }
}

impl Handler<Due<Act>> for Timer {
    type Result = ResponseFuture<Result<(), Retry>>;
    fn handle(&mut self, due: Due<Act>, _: &mut Context<Self>) -> Self::Result {
        self.act(due.value.clone());
        let (log, clock) = (self.log.clone(), self.clock.clone());
        Box::pin(async move {
            match due.value {
                Act::Fail(times) if due.attempt <= times => Err(std::fmt::Error)?,
                Act::Wait(span) => {
                    tokio::time::sleep(span).await;
                    log.note("noted", clock.now());
                }
                _ => {}
            }
            Ok(())
        })
    }
}

impl Handler<Undelivered<Act>> for Timer {
    type Result = ();
    fn handle(&mut self, _: Undelivered<Act>, _: &mut Context<Self>) {
        self.log.note("returned", self.clock.now());
    }
}

/// Has no store, and a daily reminder from the time in its arguments.
pub(crate) struct Rooster(Log, Clock);

bird!(Rooster as "rooster" { Reminder });

impl Actor for Rooster {
    type Context = Context<Self>;
}

impl Bird for Rooster {
    type Args = SystemTime;
    async fn hatch(first: SystemTime, bird: &Hatching) -> anyhow::Result<Self> {
        if bird.clock().now() < first {
            bird.reminders().remind("crow", first).every(DAY).await?;
        }
        Ok(Self(bird.data::<Log>()?.clone(), bird.clock()))
    }
}

impl Handler<Reminder> for Rooster {
    type Result = ();
    fn handle(&mut self, _: Reminder, _: &mut Context<Self>) {
        self.0.note("crowed", self.1.now());
    }
}
