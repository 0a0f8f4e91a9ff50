//! Reminders with a value, on real nests.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use actix::prelude::*;
use flock_actix::birds::ById;
use flock_actix::calls::Chirp;
use flock_actix::reminders::{Due, Reminders, Retry};
use flock_actix::requests::RequestError;
use flock_actix::testing::TestFlock;
use flock_actix::turmoil;
use flock_actix::watching::Event;
use flock_actix::{Bird, Flock, Hatching, bird};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::common::{PATIENCE, until};
use crate::room::{NEVER, SOON};

/// The handler returns an error until this attempt.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Bill {
    paid_at_attempt: u32,
    /// The plain format of payloads can't represent `Some(None)`.
    note: Option<Option<String>>,
}

const fn bill(paid_at_attempt: u32) -> Bill {
    Bill { paid_at_attempt, note: Some(None) }
}

/// A value that can't be decoded once `HAS_CHANGED` is set, as after a careless deploy.
#[derive(Serialize, Deserialize)]
#[serde(try_from = "u8")]
struct Changed(u8);

static HAS_CHANGED: AtomicBool = AtomicBool::new(false);

impl TryFrom<u8> for Changed {
    type Error = &'static str;
    fn try_from(old: u8) -> Result<Self, Self::Error> {
        if HAS_CHANGED.load(Ordering::Relaxed) { Err("another type") } else { Ok(Self(old)) }
    }
}

/// What the flats of one test share.
#[derive(Clone, Default)]
struct Ledger(Arc<Mutex<Seen>>);

#[derive(Default)]
struct Seen {
    /// The handle of the instance that hatched last.
    reminders: Option<Reminders>,
    bills: Vec<(SystemTime, Due<Bill>)>,
    texts: Vec<String>,
}

impl Ledger {
    fn with<R>(&self, read: impl FnOnce(&mut Seen) -> R) -> R {
        read(&mut self.0.lock().expect("no panic under the lock"))
    }

    async fn until(&self, flock: &TestFlock, holds: impl Fn(&Seen) -> bool) {
        flock.eventually(PATIENCE, || async { self.with(|seen| holds(seen)) }).await;
    }

    async fn hatch(&self, nest: &Flock) -> Reminders {
        nest.by_id::<Flat>(7).expect("a name").send(Chirp).await.expect("it starts");
        self.with(|seen| seen.reminders.clone()).expect("it has hatched")
    }
}

async fn flats(nests: usize, idle: Duration) -> (TestFlock, Ledger) {
    let ledger = Ledger::default();
    let shared = ledger.clone();
    let flock = TestFlock::with(nests, move |nest| {
        nest.species::<Flat>().data(shared.clone()).idle_after::<Flat>(idle)
    });
    (flock.await, ledger)
}

struct Flat(Ledger, Reminders);

/// Sets a reminder with this name, for a bill that is paid at the third attempt.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "()")]
struct Charge(String);

// The list has no `Reminder`.
bird!(Flat as "flat" { Charge, Due<Bill> as "bill", Due<String>, Due<Changed> });

impl Actor for Flat {
    type Context = Context<Self>;
}

impl Bird for Flat {
    type Args = u32;
    async fn hatch(_: u32, bird: &Hatching) -> anyhow::Result<Self> {
        let ledger = bird.data::<Ledger>()?.clone();
        ledger.with(|seen| seen.reminders = Some(bird.reminders()));
        Ok(Self(ledger, bird.reminders()))
    }
}

impl ById for Flat {
    const PREFIX: &str = "flat-";
}

impl Handler<Charge> for Flat {
    type Result = ResponseFuture<()>;
    fn handle(&mut self, Charge(name): Charge, _: &mut Context<Self>) -> Self::Result {
        let set = self.1.remind(name, turmoil::now()).with(&bill(3));
        Box::pin(async { set.await.expect("the reminder is set") })
    }
}

impl Handler<Due<Bill>> for Flat {
    type Result = Result<(), Retry>;
    fn handle(&mut self, due: Due<Bill>, _: &mut Context<Self>) -> Self::Result {
        self.0.with(|seen| seen.bills.push((turmoil::now(), due.clone())));
        if due.attempt < due.value.paid_at_attempt { Err("no money".into()) } else { Ok(()) }
    }
}

impl Handler<Due<String>> for Flat {
    type Result = ResponseFuture<Result<(), Retry>>;
    fn handle(&mut self, due: Due<String>, _: &mut Context<Self>) -> Self::Result {
        self.0.with(|seen| seen.texts.push(due.value));
        Box::pin(async { Ok(()) })
    }
}

impl Handler<Due<Changed>> for Flat {
    type Result = Result<(), Retry>;
    fn handle(&mut self, _: Due<Changed>, _: &mut Context<Self>) -> Self::Result {
        Ok(())
    }
}

fn failure(event: &Event) -> Option<String> {
    assert!(!matches!(event, Event::Crashed { .. }), "{event}");
    let Event::ReminderFailed { bird, reminder, why } = event else { return None };
    Some(format!("{bird} {reminder} {why}"))
}

#[simulated::test]
async fn an_error_is_reported_and_tried_again_after_a_growing_pause() {
    let (flock, ledger) = flats(1, NEVER).await;
    let (reminders, mut events) = (ledger.hatch(flock.nest(0)).await, flock.nest(0).events());
    let at = SystemTime::UNIX_EPOCH;
    reminders.remind("rent", at).with(&bill(3)).every(SOON).await.expect("it is set");
    for _ in 0..2 {
        assert_eq!(until(&mut events, failure).await, "flat-7 rent no money");
    }
    ledger.until(&flock, |seen| seen.bills.len() >= 4).await;
    let bills = ledger.with(|seen| seen.bills[..4].to_vec());
    let attempts = bills.iter().map(|(_, due)| (due.attempt, due.due == at));
    assert_eq!(attempts.collect::<Vec<_>>(), [(1, true), (2, true), (3, true), (1, false)]);
    assert!(bills.iter().all(|(_, due)| due.value == bill(3)));
    for (n, at_least) in [(1, 900), (2, 1900)] {
        let pause = bills[n].0.duration_since(bills[n - 1].0).expect("a later time");
        assert!(pause.as_millis() >= at_least, "{pause:?}");
    }
}

#[simulated::test]
async fn a_value_and_its_attempts_survive_idle_ends_moves_and_a_killed_nest() {
    let (mut flock, ledger) = flats(3, SOON).await;
    let reached = |seen: &Seen, attempt| {
        let bills = seen.bills.iter().filter(|(_, due)| due.attempt == attempt);
        bills.map(|(_, due)| &due.name).collect::<BTreeSet<_>>().len()
    };
    for id in 0..30 {
        let flat = flock.nest(0).by_id::<Flat>(id).expect("a name");
        flat.send(Charge(id.to_string())).await.expect("it is set");
    }
    ledger.until(&flock, |seen| reached(seen, 2) == 30).await;
    let before = ledger.with(|seen| seen.bills.len());
    flock.kill(1).await;
    flock.start_nest("nest-1").await;
    flock.nest(2).leave().await.expect("it leaves");
    ledger.until(&flock, |seen| reached(seen, 3) == 30).await;
    let later = ledger.with(|seen| seen.bills.split_off(before));
    assert!(later.iter().all(|(_, due)| due.attempt > 1 && due.value == bill(3)), "{later:?}");
    flock.eventually(PATIENCE, || async { flock.nest(0).count().await == 0 }).await;
}

#[simulated::test]
async fn a_value_needs_a_handler_for_its_type_and_has_a_limit() {
    let (flock, ledger) = flats(2, NEVER).await;
    let reminders = ledger.hatch(flock.nest(0)).await;
    let now = || reminders.remind("rent", turmoil::now());
    assert_eq!(now().await, Err(RequestError::NoReminderHandler));
    assert_eq!(now().with(&7_u8).await, Err(RequestError::NoReminderHandler));
    // The encoding of a text adds three bytes.
    let (fits, too_long) = ("a".repeat(4093), "a".repeat(4094));
    assert!(matches!(now().with(&too_long).await, Err(RequestError::BadReminderValue(_))));
    assert_eq!(reminders.list().await, Ok(Vec::new()));
    now().with(&fits).await.expect("it is set");
    ledger.until(&flock, |seen| seen.texts == [fits.as_str()]).await;
}

#[simulated::test]
async fn a_value_that_cannot_be_decoded_is_reported_and_kept() {
    let (flock, ledger) = flats(1, NEVER).await;
    let (reminders, mut events) = (ledger.hatch(flock.nest(0)).await, flock.nest(0).events());
    let began = Instant::now();
    let set = reminders.remind("rent", turmoil::now()).with(&Changed(1));
    HAS_CHANGED.store(true, Ordering::Relaxed);
    set.await.expect("it is set");
    for _ in 0..3 {
        let why = until(&mut events, failure).await;
        assert!(why.contains("another type"), "{why}");
    }
    // The pauses are 1 s and 2 s, as after every delivery that doesn't reach the handler's end.
    assert!(began.elapsed() > Duration::from_millis(2800));
}
