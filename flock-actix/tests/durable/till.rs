//! A bird with a feed, with slow reminders, and with a state that it shares with its futures.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use actix::prelude::*;
use flock_actix::birds::ById;
use flock_actix::calls::CallError;
use flock_actix::feeds::{Feed, Publishes};
use flock_actix::reminders::{Reminder, Schedule};
use flock_actix::state::StoredMap;
use flock_actix::turmoil;
use flock_actix::{Bird, BirdRef, Hatching, Stored, bird};
use serde::{Deserialize, Serialize};

use crate::bench::{Diary, HOUR, PATIENCE};

/// The ids of the tills whose `hatch` sets a reminder: each hour, once in an hour, and each
/// [`SHORT_PERIOD`] through the handle of birds in memory.
pub(crate) const HOURLY: u64 = 101;
pub(crate) const ONCE: u64 = 102;
pub(crate) const BY_HANDLE: u64 = 103;

const SHORT_PERIOD: Duration = Duration::from_millis(700);

pub(crate) struct Till {
    total: Rc<RefCell<Stored<u64>>>,
    lines: StoredMap<u64, ()>,
    feed: Feed<Self>,
    diary: Diary,
}

/// The answer is the number of lines. Whatever waits, waits for the note "go on".
#[derive(Debug, Message, Serialize, Deserialize)]
#[rtype(result = "usize")]
pub(crate) enum Ring {
    Count,
    Add(u64),
    /// Sets a reminder that is due at once. Its handler writes, waits, and adds a line.
    Charge,
    Panic,
}

/// Waits in a `ResponseFuture`, and then writes. With `true`, it holds the guard meanwhile.
#[derive(Debug, Message, Serialize, Deserialize)]
#[rtype(result = "()")]
pub(crate) struct Recount(pub(crate) bool);

bird!(Till as "till", durable { Ring, Recount, Reminder });

impl ById for Till {
    const PREFIX: &str = "till-";
}

impl Actor for Till {
    type Context = Context<Self>;
}

impl Publishes for Till {
    type Event = u64;
    type Presence = ();
}

impl Bird for Till {
    type Args = u64;

    async fn hatch(id: u64, bird: &Hatching) -> anyhow::Result<Self> {
        let mut total: Stored<u64> = bird.state()?;
        match id {
            HOURLY => total.remind("bill", Schedule::after(HOUR).every(HOUR))?,
            ONCE => total.remind("bill", HOUR)?,
            BY_HANDLE => {
                let first = turmoil::now() + SHORT_PERIOD;
                bird.reminders().remind("bill", first).every(SHORT_PERIOD).await?;
            }
            _ => {}
        }
        let (total, diary) = (Rc::new(RefCell::new(total)), bird.data::<Diary>()?.clone());
        Ok(Self { total, lines: bird.map()?, feed: bird.feed()?, diary })
    }
}

impl Handler<Ring> for Till {
    type Result = usize;

    fn handle(&mut self, ring: Ring, _: &mut Context<Self>) -> usize {
        match ring {
            Ring::Count => {}
            Ring::Add(line) => {
                self.lines.insert(line, ());
                self.feed.publish(&line);
            }
            Ring::Charge => self.total.borrow_mut().remind("charge", Duration::ZERO).unwrap(),
            Ring::Panic => panic!("on purpose"),
        }
        self.lines.read().len()
    }
}

impl Handler<Recount> for Till {
    type Result = ResponseFuture<()>;

    #[expect(clippy::await_holding_refcell_ref, reason = "the tests are about this mistake")]
    fn handle(&mut self, Recount(holds): Recount, _: &mut Context<Self>) -> Self::Result {
        let (total, diary) = (self.total.clone(), self.diary.clone());
        Box::pin(async move {
            let mut total = total.borrow_mut();
            let guard = holds.then(|| total.write());
            diary.note("recounts");
            diary.has("go on", 1).await;
            drop(guard);
            *total.write() += 1;
        })
    }
}

impl Handler<Reminder> for Till {
    type Result = ResponseActFuture<Self, ()>;

    fn handle(&mut self, reminder: Reminder, _: &mut Context<Self>) -> Self::Result {
        self.diary.note(format!("fired {}", reminder.name));
        *self.total.borrow_mut().write() += 1;
        if reminder.name == "bill" {
            return Box::pin(fut::ready(()));
        }
        let diary = self.diary.clone();
        let wait = async move { diary.has("go on", 1).await };
        Box::pin(wait.into_actor(self).map(|(), till, _| _ = till.lines.insert(0, ())))
    }
}

pub(crate) async fn ring(till: &BirdRef<Till>, ring: Ring) -> Result<usize, CallError> {
    till.send(ring).deadline(PATIENCE).await
}
