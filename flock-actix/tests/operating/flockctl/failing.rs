//! Jobs, reminders, messages and returns that fail, as an operator sees and mends them.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use flock_actix::jobs::{Attempt, AttemptError, Done, Job};
use flock_actix::reminders::Due;
use flock_actix::state::Undelivered;
use flock_actix::testing::{TestClock, TestFlock};
use flock_actix::{Bird, Flock, Hatch, Hatching, MethodError, Stored, species};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::flockctl::diary::operated;
use crate::flockctl::program::{Ctl, row};

#[derive(Clone, Default)]
struct Mended(Arc<AtomicBool>);

impl Mended {
    fn check(&self) -> Result<(), MethodError> {
        if self.0.load(Ordering::SeqCst) { Ok(()) } else { Err("it is \x1b[2J down".into()) }
    }
}

#[derive(Serialize, Deserialize)]
struct Charge;

impl Job for Charge {
    type Output = ();

    async fn run(self, attempt: Attempt) -> Result<(), AttemptError> {
        let tomorrow = |why| AttemptError::retry_after(Duration::from_secs(86_400), why);
        attempt.data::<Mended>()?.check().map_err(tomorrow)
    }
}

#[derive(Hatch)]
struct Till {
    log: Stored<Vec<String>>,
    flock: Flock,
    #[hatch(data)]
    mended: Mended,
}

#[species("till", id = u64)]
impl Till {
    pub(crate) fn pay(&mut self) -> Result<String, MethodError> {
        Ok(self.log.run("charge", Charge)?)
    }

    fn charged(&mut self, done: Done<Charge>) {
        self.log.write().push(format!("{:?}", done.result.map_err(|error| error.kind)));
    }

    /// Sets a reminder, and sends two messages, of which one returns.
    pub(crate) fn tangle(&mut self) -> Result<(), MethodError> {
        self.log.remind_with("tea", Duration::ZERO, &())?;
        self.log.send(&self.flock.by_id::<Self>(8)?, Note { is_welcome: false })?;
        Ok(self.log.deliver(&self.flock.by_id::<Self>(9)?, Note { is_welcome: false })?)
    }

    pub(crate) fn remind_in_a_minute(&mut self) -> Result<(), MethodError> {
        Ok(self.log.remind_with("tea", Duration::from_secs(60), &())?)
    }

    fn reminded(&mut self, _: Due<()>) -> Result<(), MethodError> {
        self.log.write().push("reminded".into());
        self.mended.check()
    }

    #[message(type = Note)]
    fn note(&self, is_welcome: bool) -> Result<(), String> {
        is_welcome.then_some(()).ok_or("no, thank you".into())
    }

    pub(crate) fn send_bill(&mut self) -> Result<(), MethodError> {
        Ok(self.log.deliver(&self.flock.by_id::<Self>(9)?, Bill { cents: 5 })?)
    }

    #[message(type = Bill)]
    fn bill(&mut self, cents: u64) -> Result<(), MethodError> {
        self.log.write().push(format!("billed {cents}"));
        self.mended.check()
    }

    fn take_back(&mut self, _: Undelivered<Note>) -> Result<(), MethodError> {
        self.log.write().push("returned".into());
        self.mended.check()
    }

    pub(crate) fn log(&self) -> (Vec<String>, usize) {
        (self.log.read().clone(), self.log.outbox_len() + self.log.jobs().len())
    }
}

async fn tills(nests: usize) -> (TestFlock, TestClock, Mended) {
    let (clock, mended) = (TestClock::default(), Mended::default());
    let shared = (clock.clone(), mended.clone());
    let flock = TestFlock::with(nests, move |nest| {
        let nest = operated(nest).species::<Till>().idle_after::<Till>(Duration::from_millis(50));
        nest.clock(&shared.0).data(shared.1.clone())
    });
    (flock.await, clock, mended)
}

fn listed(ctl: &Ctl, count: usize) -> Vec<Value> {
    let work =
        |out: &str| serde_json::from_str::<Value>(out).unwrap()["work"].as_array().unwrap().clone();
    work(&ctl.until("failing --json", |run| work(&run.out).len() == count).out)
}

async fn has_log(flock: &TestFlock, id: u64, lines: &[&str]) {
    let till = flock.nest(0).by_id::<Till>(id).unwrap();
    let wanted = (lines.iter().map(ToString::to_string).collect(), 0);
    flock.eventually(Duration::from_secs(60), async || till.log().await.unwrap() == wanted).await;
}

#[tokio::test]
async fn failing_jobs_of_sleeping_birds_are_seen_after_a_restart_and_can_be_retried_or_dropped() {
    let (mut flock, clock, mended) = tills(2).await;
    let mut keys = Vec::new();
    for id in 1..=5 {
        keys.push(flock.nest(0).by_id::<Till>(id).unwrap().pay().await.unwrap().unwrap());
    }
    flock.advance(Duration::ZERO).await;
    flock.nest(0).stop("till-5").await.unwrap();
    clock.set_ahead(Duration::from_secs(40));
    flock.restart_all().await;
    let ctl = Ctl::of(flock.nest(0));

    let work = listed(&ctl, 5);
    let first = work.iter().find(|item| item["bird"] == "till-1").unwrap();
    assert_eq!((&first["id"], &first["attempts"]), (&json!(keys[0]), &json!(1)));
    assert!(
        first["next_attempt_ms"].as_u64()
            > first["since_ms"].as_u64().map(|since| since + 86_000_000)
    );
    let text = ctl.ok("failing");
    assert_eq!(row(&text, "till-1")[1..5], ["job", "charge", "Charge", "1"]);
    assert!(
        text.contains("down") && text.contains("its bird is stopped") && !text.contains('\x1b')
    );
    ctl.until("status", |run| run.code == 7 && run.out.contains("work keeps failing in"));
    let mut failing = 0;
    for nest in flock.nests() {
        let metrics = nest.metrics().await;
        let gauge = metrics
            .lines()
            .find_map(|line| line.strip_prefix("flock_failing_birds{species=\"till\"} "));
        failing += gauge.unwrap().parse::<u32>().unwrap();
        assert!(nest.health().ready);
    }
    assert_eq!((failing, flock.nest(0).count().await), (5, 0));

    ctl.fails("retry", 2, "--all");
    ctl.fails("drop till-1", 8, "hint: add --yes");
    ctl.fails("retry till-7", 3, "check the bird's name");
    assert!(ctl.ok("drop --work Refund -y").starts_with("dropped: 0"));
    assert_eq!(ctl.ok(&format!("drop --work {} -y", keys[0])), "dropped: 1\n");
    assert_eq!(ctl.ok("drop till-5 -y"), "dropped: 1\n");
    has_log(&flock, 1, &["Err(Dropped)"]).await;
    mended.0.store(true, Ordering::SeqCst);
    assert_eq!(ctl.ok("retry till-2"), "retried: 1\n");
    assert_eq!(ctl.ok("retry --all"), "retried: 2\n");
    for id in 2..=4 {
        has_log(&flock, id, &["Ok(())"]).await;
    }
    has_log(&flock, 5, &[]).await;
    ctl.until("status", |run| run.code == 0);
}

#[tokio::test]
async fn failing_reminders_messages_and_returns_are_in_the_same_list() {
    let (flock, _, mended) = tills(1).await;
    let ctl = Ctl::of(flock.nest(0));
    flock.nest(0).by_id::<Till>(1).unwrap().tangle().await.unwrap().unwrap();
    // The next attempts are then minutes away.
    flock.advance(Duration::from_secs(520)).await;
    let work = listed(&ctl, 3);
    for (kind, error) in [("reminder", "down"), ("return", "down"), ("message", "no, thank you")] {
        let found = work.iter().find(|item| item["kind"] == kind).unwrap();
        assert!(found["error"].as_str().unwrap().contains(error), "{found}");
    }
    let status: Value = serde_json::from_str(&ctl.run("status --json").out).unwrap();
    let till = status["calls"]
        .as_array()
        .unwrap()
        .iter()
        .find(|species| species["name"] == "till")
        .unwrap();
    for name in ["Due<()>", "Note", "Undelivered<Note>"] {
        let message = till["messages"]
            .as_array()
            .unwrap()
            .iter()
            .find(|message| message["name"] == name)
            .unwrap();
        assert!(message["handled"].as_u64() >= Some(10) && message["calls"] == 0, "{message}");
    }

    assert_eq!(ctl.ok("drop --kind message -y"), "dropped: 1\n");
    assert_eq!(ctl.ok("drop till-1 --work tea -y"), "dropped: 1\n");
    mended.0.store(true, Ordering::SeqCst);
    assert_eq!(ctl.ok("retry --species till"), "retried: 1\n");
    has_log(&flock, 1, &["returned"]).await;
    listed(&ctl, 0);
}

#[tokio::test]
async fn a_retry_sends_a_stalled_message_at_once_and_it_takes_effect_once() {
    let (flock, _, mended) = tills(1).await;
    let (ctl, till) = (Ctl::of(flock.nest(0)), |id| flock.nest(0).by_id::<Till>(id).unwrap());
    till(1).send_bill().await.unwrap().unwrap();
    flock.advance(Duration::from_secs(520)).await;
    assert_eq!(ctl.ok("retry --kind message"), "retried: 1\n");
    mended.0.store(true, Ordering::SeqCst);
    ctl.ok("retry till-1");
    assert_eq!(till(9).log().await.unwrap().0, ["billed 5"]);
    has_log(&flock, 1, &[]).await;
    has_log(&flock, 9, &["billed 5"]).await;
}

/// A flock with one till, which has a failing job and a reminder that is due in a minute. It runs the build
/// `B` from then on, and `Till` again once that is mended and restarted.
async fn with_faulty_build<B: Bird>() -> (TestFlock, Mended) {
    let (is_deployed, mended) = (Arc::new(AtomicBool::new(false)), Mended::default());
    let shared = (is_deployed.clone(), mended.clone());
    let mut flock = TestFlock::with(1, move |nest| {
        let nest = operated(nest).data(shared.1.clone());
        if shared.0.load(Ordering::SeqCst) && shared.1.check().is_err() {
            nest.species::<B>()
        } else {
            nest.species::<Till>()
        }
    })
    .await;
    let till = flock.nest(0).by_id::<Till>(1).unwrap();
    till.pay().await.unwrap().unwrap();
    flock.advance(Duration::from_secs(86_340)).await;
    till.remind_in_a_minute().await.unwrap().unwrap();
    is_deployed.store(true, Ordering::SeqCst);
    flock.restart_all().await;
    flock.advance(Duration::from_secs(120)).await;
    (flock, mended)
}

struct BrokenTill;

#[species("till", id = u64)]
impl BrokenTill {
    async fn hatch(_: u64, _: &Hatching) -> anyhow::Result<Self> {
        anyhow::bail!("a bug in the build")
    }

    fn reminded(&self, _: Due<()>) {}
}

#[tokio::test]
async fn the_work_of_a_bird_that_can_not_wake_can_be_retried_and_dropped() {
    let (mut flock, mended) = with_faulty_build::<BrokenTill>().await;
    let ctl = Ctl::of(flock.nest(0));
    listed(&ctl, 2);
    assert_eq!(ctl.ok("retry till-1"), "retried: 2\n");
    assert_eq!(ctl.ok("drop --all -y"), "dropped: 2\n");
    listed(&ctl, 0);
    mended.0.store(true, Ordering::SeqCst);
    flock.restart_all().await;
    flock.advance(Duration::from_secs(120)).await;
    has_log(&flock, 1, &["Err(Dropped)"]).await;
}

#[derive(Serialize, Deserialize)]
struct ChargeInCurrency {
    currency: String,
}

impl Job for ChargeInCurrency {
    type Output = ();

    async fn run(self, _: Attempt) -> Result<(), AttemptError> {
        Ok(())
    }
}

#[derive(Hatch)]
struct ForeignTill;

#[species("till", id = u64)]
impl ForeignTill {
    #[message(name = "Done<Charge>")]
    fn charged(&self, _: Done<ChargeInCurrency>) {}

    fn reminded(&self, _: Due<()>) {}
}

#[tokio::test]
async fn one_drop_removes_a_job_that_the_build_can_not_read() {
    let (mut flock, mended) = with_faulty_build::<ForeignTill>().await;
    let ctl = Ctl::of(flock.nest(0));
    ctl.until("failing --json", |run| run.out.contains("this build can't read the job"));
    assert_eq!(ctl.ok("drop till-1 -y"), "dropped: 1\n");
    mended.0.store(true, Ordering::SeqCst);
    flock.restart_all().await;
    has_log(&flock, 1, &[]).await;
}
