//! Stores that earlier builds have written open in this one, whole.
//!
//! The files in `fixtures` never change. Each holds what `fill` wrote when its format was new.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use actix::prelude::*;
use flock_actix::birds::ById;
use flock_actix::calls::CallError;
use flock_actix::reminders::{Due, Reminder, Retry, Schedule};
use flock_actix::requests::RequestError;
use flock_actix::store::Status;
use flock_actix::testing::TestClock;
use flock_actix::{Bird, BirdRef, Flock, Hatching, Stored, bird};
use harness::{PATIENCE, TempDir};
use serde::{Deserialize, Serialize};

use crate::helpers::{FLOCK, postgres, until};

const DAY: Duration = Duration::from_secs(86_400);

/// When the reminders are due: in the year 2106.
fn far_future() -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_secs(1 << 32)
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Luggage {
    weights: BTreeMap<String, f64>,
    /// `Some(None)` needs the extended payload format.
    tag: Option<Option<u128>>,
    fired: Vec<String>,
}

struct Guest {
    name: String,
    luggage: Stored<Luggage>,
}

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "()")]
struct CheckIn;

/// Asks for the arguments, the state, and the name and period of each reminder.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "Account")]
struct Show;

type Account = (String, Luggage, Vec<(String, Option<Duration>)>);

bird!(Guest as "guest", durable { CheckIn, Show, Reminder, Due<u32> as "bill" });

impl Actor for Guest {
    type Context = Context<Self>;
}

impl ById for Guest {
    const PREFIX: &str = "guest-";
}

impl Bird for Guest {
    type Args = String;

    async fn hatch(name: String, bird: &Hatching) -> anyhow::Result<Self> {
        Ok(Self { name, luggage: bird.state_with(3, |_| Ok(Luggage::default()))? })
    }
}

fn luggage() -> Luggage {
    Luggage {
        weights: [("Köfferchen 🧳".into(), 19.9)].into(), tag: Some(None), fired: Vec::new()
    }
}

impl Handler<CheckIn> for Guest {
    type Result = ();

    fn handle(&mut self, _: CheckIn, _: &mut Context<Self>) {
        *self.luggage.write() = luggage();
        self.luggage.remind("breakfast", Schedule::at(far_future()).every(7 * DAY)).unwrap();
        self.luggage.remind_with("bill", far_future() + DAY, &120_u32).unwrap();
    }
}

impl Handler<Show> for Guest {
    type Result = MessageResult<Show>;

    fn handle(&mut self, _: Show, _: &mut Context<Self>) -> Self::Result {
        let reminders =
            self.luggage.reminders().into_iter().map(|reminder| (reminder.name, reminder.every));
        MessageResult((self.name.clone(), self.luggage.read().clone(), reminders.collect()))
    }
}

impl Handler<Reminder> for Guest {
    type Result = ();

    fn handle(&mut self, reminder: Reminder, _: &mut Context<Self>) {
        assert_eq!(reminder.due, far_future());
        self.luggage.write().fired.push(reminder.name);
    }
}

impl Handler<Due<u32>> for Guest {
    type Result = Result<(), Retry>;

    fn handle(&mut self, bill: Due<u32>, _: &mut Context<Self>) -> Self::Result {
        self.luggage.write().fired.push(format!("{} of {}", bill.name, bill.value));
        Ok(())
    }
}

async fn nest(url: &str, clock: &TestClock) -> Flock {
    let nest = Flock::builder(FLOCK).store(url).label("lift").clock(clock);
    nest.species::<Guest>().local().await.unwrap()
}

async fn show(guest: &BirdRef<Guest>) -> Result<Account, CallError> {
    guest.send(Show).deadline(PATIENCE).await
}

/// Writes a started bird with a label, a bird on demand, a stopped bird and a deleted one.
async fn fill(url: &str) {
    let nest = nest(url, &TestClock::default()).await;
    nest.start::<Guest>("suite 'A'", "Ada".into()).on("lift").deadline(PATIENCE).await.unwrap();
    for name in ["suite 'A'", "guest-bob", "guest-stopped", "guest-deleted"] {
        nest.bird::<Guest>(name).unwrap().send(CheckIn).deadline(PATIENCE).await.unwrap();
    }
    nest.stop("guest-stopped").deadline(PATIENCE).await.unwrap();
    nest.delete("guest-deleted").deadline(PATIENCE).await.unwrap();
    nest.leave().await.unwrap();
}

async fn check(url: &str) {
    let clock = TestClock::default();
    let nest = nest(url, &clock).await;
    let guest = |name| nest.bird::<Guest>(name).unwrap();
    let listed = nest.stored_birds::<Guest>(None, 10).await.unwrap();
    let listed: Vec<_> = listed.iter().map(|bird| (bird.name.as_str(), bird.status)).collect();
    let (live, stopped) = (Status::Live, Status::Stopped);
    assert_eq!(listed, [("guest-bob", live), ("guest-stopped", stopped), ("suite 'A'", live)]);

    let again = nest.start::<Guest>("suite 'A'", "Eve".into()).deadline(PATIENCE).await;
    assert!(matches!(again, Err(RequestError::AlreadyExists { .. })), "{again:?}");
    let reminders = vec![("breakfast".to_owned(), Some(7 * DAY)), ("bill".to_owned(), None)];
    assert_eq!(show(&guest("suite 'A'")).await, Ok(("Ada".into(), luggage(), reminders)));
    assert_eq!(nest.whereis("suite 'A'").await.unwrap().unwrap().labels, ["lift"]);
    assert_eq!(show(&guest("guest-stopped")).await, Ok(("stopped".into(), luggage(), vec![])));
    assert_eq!(show(&guest("guest-deleted")).await.unwrap().1, Luggage::default());

    clock.set_ahead((far_future() + 2 * DAY).duration_since(SystemTime::now()).unwrap());
    until("the reminders wake their bird", async || nest.alive("guest-bob").await.unwrap()).await;
    let fired = async || show(&guest("guest-bob")).await.unwrap().1.fired;
    until("both have fired", async || fired().await == ["breakfast", "bill of 120"]).await;
}

#[actix::test]
async fn a_sqlite_file_of_this_build_holds_what_the_fixtures_hold() {
    let folder = TempDir::new().unwrap();
    let url = format!("sqlite:{}", folder.path().join("hotel.db").display());
    fill(&url).await;
    check(&url).await;
}

#[actix::test]
async fn a_sqlite_file_of_format_1_opens() {
    let folder = TempDir::new().unwrap();
    let path = folder.path().join("hotel.db");
    std::fs::write(&path, include_bytes!("fixtures/format-1.sqlite")).unwrap();
    check(&format!("sqlite:{}", path.display())).await;
}

#[actix::test]
#[ignore = "needs PostgreSQL"]
async fn a_postgres_database_of_format_1_opens() {
    let Some(server) = postgres("") else { return };
    server.query(include_str!("fixtures/format-1.sql")).unwrap();
    check(&server.url()).await;
}
