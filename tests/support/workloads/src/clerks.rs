//! A durable species with methods. Its turns change all that a turn can change, and many then fail.

use std::time::Duration;

use flock_actix::birds::Clock;
use flock_actix::calls::CallError;
use flock_actix::feeds::{Feed, Publishes};
use flock_actix::reminders::Due;
use flock_actix::state::{StoredMap, Undelivered};
use flock_actix::{Builder, Flock, Hatch, MethodError, Stored, species};
use serde::{Deserialize, Serialize};

use crate::errors::is_refusal;
use crate::filing::{Edit, Ending, Files, Filing, Glance, Reply, Step, edits, neighbour};
use crate::list::{View, Whole};
use crate::marks::Marks;

/// Long enough for other turns to come between.
const REMIND_AFTER: Duration = Duration::from_millis(50);

#[derive(Hatch)]
pub struct Clerk {
    state: Stored<State>,
    unnamed: StoredMap<String, u64>,
    // One name begins with the other, and clearing either must leave the other alone.
    #[hatch(map = "file")]
    first: StoredMap<String, u64>,
    #[hatch(map = "files")]
    second: StoredMap<String, u64>,
    feed: Feed<Self>,
    flock: Flock,
    clock: Clock,
    /// The numbers of the later steps that have returned `Err` on this nest.
    #[hatch(data)]
    failed: Marks<u64>,
}

#[derive(Default, Serialize, Deserialize)]
pub struct State {
    pub list: Vec<u64>,
    padding: String,
}

impl Publishes for Clerk {
    type Event = u64;
    type Presence = ();
}

#[species("clerk", id = usize)]
impl Clerk {
    pub fn file(&mut self, filing: Filing) -> Result<Glance, Glance> {
        let glance = Glance::new(
            View::of(&self.state.read().list),
            [&self.unnamed.read(), &self.first.read(), &self.second.read()],
        );
        self.begin(filing).and(Ok(glance)).or(Err(glance))
    }

    fn remember(&mut self, due: Due<Filing>) -> Result<(), MethodError> {
        self.follow_up(Step::Reminded, due.value)
    }

    #[message(type = Receive)]
    fn receive(&mut self, filing: Filing, padding: String) -> Result<(), MethodError> {
        drop(padding);
        self.follow_up(Step::Received, filing)
    }

    fn take_back(&mut self, back: Undelivered<Receive>) -> Result<(), MethodError> {
        self.follow_up(Step::Returned, back.message.filing)
    }

    #[message(type = Accept)]
    fn accept(&mut self, filing: Filing) -> Result<(), MethodError> {
        self.follow_up(Step::Delivered, filing)
    }

    pub fn whole(&self, #[message] _whole: Whole) -> Vec<u64> {
        self.state.read().list.clone()
    }

    pub fn settled_files(&self) -> Result<Files, String> {
        let maps = [&self.unnamed, &self.first, &self.second].map(|map| map.read().clone());
        match (self.state.outbox_len(), self.state.reminders().as_slice()) {
            (0, []) => Ok(Files { list: self.state.read().list.clone(), maps }),
            (messages, due) => Err(format!("{messages} messages are left, and {due:?}")),
        }
    }
}

impl Clerk {
    fn begin(&mut self, filing: Filing) -> Result<(), MethodError> {
        self.write(Step::Called.number(filing.id));
        if filing.ending != Ending::Ok {
            self.cancel_reminders();
        }
        let next = self.flock.by_id::<Self>(neighbour(filing.clerk))?;
        self.state.remind_with(&filing.id.to_string(), REMIND_AFTER, &filing)?;
        self.state.send(&next, Receive { filing, padding: String::new() })?;
        self.state.deliver(&next, Accept { filing })?;
        match filing.ending {
            Ending::Ok => {}
            Ending::Err => return Err("the call asked for an error".into()),
            Ending::FullOutbox => loop {
                self.state.send(&next, Receive { filing, padding: "x".repeat(60_000) })?;
            },
            Ending::LargeState => self.state.write().padding = "x".repeat(1 << 20),
            Ending::LongKey => _ = self.second.insert("x".repeat(512), 0),
        }
        Ok(())
    }

    fn follow_up(&mut self, step: Step, filing: Filing) -> Result<(), MethodError> {
        let number = step.number(filing.id);
        self.write(number);
        if filing.may_fail(self.clock.now()) && self.failed.lock().insert(number) {
            self.cancel_reminders();
            return Err("this is the first attempt".into());
        }
        Ok(())
    }

    fn write(&mut self, number: u64) {
        self.state.write().list.push(number);
        self.feed.publish(&number);
        let maps = [&mut self.unnamed, &mut self.first, &mut self.second];
        for (edit, map, key) in edits(number) {
            match edit {
                Edit::Insert => _ = maps[map].insert(key, number),
                Edit::Add => {
                    maps[map].get_mut(&key).into_iter().for_each(|mut value| *value += number)
                }
                Edit::Remove => _ = maps[map].remove(&key),
                Edit::Clear => maps[map].clear(),
            }
        }
    }

    /// Only turns that will fail do this, so all reminders must fire nevertheless.
    fn cancel_reminders(&mut self) {
        for reminder in self.state.reminders() {
            self.state.cancel_reminder(&reminder.name);
        }
    }
}

pub fn add_to(nest: Builder) -> Builder {
    nest.species::<Clerk>().data(Marks::<u64>::default())
}

/// Calls the filing's clerk.
pub async fn file(flock: &Flock, filing: Filing, deadline: Duration) -> Reply {
    let call = flock.by_id::<Clerk>(filing.clerk).expect("the name is valid").file(filing);
    let result = if filing.is_keyed {
        call.once(filing.id.to_le_bytes()).deadline(deadline).await
    } else {
        call.deadline(deadline).await
    };
    match result {
        Ok(answer) => answer.map_or_else(Reply::Err, Reply::Ok),
        Err(CallError::NotEncodable(_)) => Reply::OverLimit,
        Err(CallError::TryLater { .. }) if filing.ending == Ending::FullOutbox => Reply::OverLimit,
        Err(error @ (CallError::NoSuchBird | CallError::KeyReused | CallError::Crashed)) => {
            Reply::Wrong(format!("{error:?}"))
        }
        Err(error) if is_refusal(&error) => Reply::Refused(format!("{error:?}")),
        Err(error) => Reply::Unknown(format!("{error:?}")),
    }
}
