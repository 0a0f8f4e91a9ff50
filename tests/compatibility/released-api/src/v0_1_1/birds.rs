//! Birds on demand, idle ends, reminders and labels, as users write them.

use std::time::{Duration, SystemTime};

use actix::prelude::*;
use flock_actix::{
    Awake, Bird, BirdRef, CallError, Flock, Gone, Hatching, KeepAwake, OnDemand, Remind, Reminder,
    Reminders, RequestError, SnapshotError, Standby, bird,
};
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};

use crate::birds::{Add, Deaf};
use crate::{gives, is};

/// Time-out, longer than any step takes even on a busy machine.
pub(crate) const PATIENCE: Duration = Duration::from_secs(30);

/// Sets the reminder "air" for this time.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "bool")]
pub(super) struct AirAt(pub(super) SystemTime);

/// Tells a test what its birds do.
pub(super) struct Notes(UnboundedSender<String>);

pub(super) struct Room {
    total: u64,
    reminders: Reminders,
    notes: Option<UnboundedSender<String>>,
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
        let notes = bird.data::<Notes>().ok().map(|Notes(notes)| notes.clone());
        Ok(Self { total, reminders: bird.reminders(), notes })
    }

    fn before_idle_end(&mut self) -> ResponseFuture<anyhow::Result<()>> {
        self.note(format!("saved {}", self.total));
        Box::pin(async { Ok(()) })
    }
}

impl Room {
    fn note(&self, text: String) {
        self.notes.iter().for_each(|notes| drop(notes.send(text.clone())));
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

    fn handle(&mut self, Reminder { name, due, every, .. }: Reminder, _: &mut Context<Self>) {
        let _: (SystemTime, Option<Duration>) = (due, every);
        self.note(is::<String>(name));
    }
}

fn hatching(bird: &Hatching, room: &mut Room) {
    let _: fn(&Hatching) -> anyhow::Result<&String> = Hatching::data::<String>;
    let _: fn(&Hatching) -> Awake = Hatching::awake;
    let _: fn(&Hatching) -> Reminders = Hatching::reminders;
    let _: fn(&Awake) -> KeepAwake = Awake::keep;
    let _: fn(&BirdRef<Deaf>, Duration) -> KeepAwake = BirdRef::keep_awake;
    let _: fn(&str) -> Option<u64> = <Room as OnDemand>::args;
    let _saved: ResponseFuture<anyhow::Result<()>> = <Room as Bird>::before_idle_end(room);
    let _: &'static [&'static str] = <Deaf as Bird>::NEST_LABELS;
    let _: fn(&SnapshotError) -> Result<u32, SnapshotError> = SnapshotError::read::<u32>;
    const SPREAD: Standby = Standby::WHEN_ASKED.spread();
    let (Gone, _) = (Gone, (SPREAD, bird));
}

fn reminders(reminders: Reminders, time: SystemTime) {
    let _: fn(Remind, Duration) -> Remind = Remind::every;
    let set = is::<Remind>(reminders.remind("air", time));
    drop(reminders.remind(String::from("air"), time));
    // The futures must not borrow from the handle or the name.
    let (cancel, list) = (reminders.cancel(&String::from("air")), reminders.list());
    drop(reminders);
    gives::<Result<(), RequestError>>(set.into_future());
    gives::<Result<(), RequestError>>(cancel);
    gives::<Result<Vec<Reminder>, RequestError>>(list);
}

#[actix::test]
async fn a_call_starts_a_bird_that_saves_its_state_when_idle_and_gets_its_reminder() {
    let (notes, mut noted) = unbounded_channel();
    let nest = Flock::builder("hotel").species::<Room>().label("hotel").data(Notes(notes));
    let nest = nest.idle_after::<Room>(Duration::from_millis(50));
    let flock = nest.local().await.expect("it starts");
    let room = |name| flock.bird::<Room>(name).expect("a name");
    for name in ["hall", "room-0"] {
        assert_eq!(room(name).send(Add(1)).await, Err(CallError::NoSuchBird));
    }
    let mut next = async || tokio::time::timeout(PATIENCE, noted.recv()).await.expect("a note");
    assert_eq!(room("room-41").send(Add(2)).await, Ok(42));
    assert_eq!(next().await.as_deref(), Some("saved 42"));
    assert_eq!(room("room-41").send(AirAt(SystemTime::now())).await, Ok(true));
    while next().await.as_deref() != Some("air") {}
}
