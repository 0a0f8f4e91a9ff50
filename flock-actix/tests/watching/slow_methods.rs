//! The time of each method, in the metrics and on the live page.

use std::time::Duration;

use actix::prelude::*;
use flock_actix::jobs::Done;
use flock_actix::reminders::Reminder;
use flock_actix::testing::MemoryStore;
use flock_actix::transactions::Transact as _;
use flock_actix::{Bird, Flock, Hatch, Hatching, Stored, bird, species};
use serde::{Deserialize, Serialize};

use crate::client::{is_installed, poll};
use crate::common::{Add, Counter};
use crate::fixtures::{start_browser, watched};
use crate::mails::{Mail, Reader, send};
use crate::metrics::value;
use crate::page::{DESKTOP, HOSTILE, visit};

const SLOW: Duration = Duration::from_millis(120);

/// [`SLOW`], less the longest tick of the coarse clock.
const AT_LEAST: f64 = 0.11;

fn compute() {
    std::thread::sleep(SLOW);
}

/// Each of its slow methods is reached in another way.
#[derive(Hatch)]
struct Report {
    state: Stored<u32>,
    flock: Flock,
}

#[species("report", id = u32)]
impl Report {
    fn begin(&mut self) {
        self.state.remind("sum", Duration::ZERO).unwrap();
        self.state.run("mail", Mail::Accepted).unwrap();
        self.state.deliver(&self.flock.by_id::<Self>(2).unwrap(), ByOutbox {}).unwrap();
    }

    fn by_call(&self) {
        compute();
    }

    #[message(type = ByCast)]
    fn by_cast(&self) {
        compute();
    }

    fn by_reminder(&mut self, _: Reminder) {
        compute();
    }

    fn by_job(&mut self, _: Done<Mail>) {
        compute();
    }

    #[message(type = ByOutbox)]
    fn by_outbox(&mut self) {
        compute();
    }

    #[message(inbox)]
    fn by_inbox(&mut self) {
        compute();
    }

    fn by_transaction(&mut self) {
        compute();
    }
}

/// A plain actor.
struct Plain;

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "()")]
struct AtOnce;

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "()")]
struct InFuture;

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "()")]
struct InActorFuture;

/// Takes its time without occupying the thread.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "()")]
struct Wait;

bird!(Plain as "plain" { AtOnce, InFuture, InActorFuture, Wait });

impl Actor for Plain {
    type Context = Context<Self>;
}

impl Bird for Plain {
    type Args = ();

    async fn hatch((): (), _: &Hatching) -> anyhow::Result<Self> {
        Ok(Self)
    }
}

impl Handler<AtOnce> for Plain {
    type Result = ();

    fn handle(&mut self, _: AtOnce, _: &mut Context<Self>) {
        compute();
    }
}

impl Handler<InFuture> for Plain {
    type Result = ResponseFuture<()>;

    fn handle(&mut self, _: InFuture, _: &mut Context<Self>) -> Self::Result {
        Box::pin(async { compute() })
    }
}

impl Handler<InActorFuture> for Plain {
    type Result = ResponseActFuture<Self, ()>;

    fn handle(&mut self, _: InActorFuture, _: &mut Context<Self>) -> Self::Result {
        Box::pin(async { compute() }.into_actor(self))
    }
}

impl Handler<Wait> for Plain {
    type Result = ResponseFuture<()>;

    fn handle(&mut self, _: Wait, _: &mut Context<Self>) -> Self::Result {
        Box::pin(tokio::time::sleep(5 * SLOW))
    }
}

async fn nest(store: &MemoryStore) -> Flock {
    let nest = watched(Flock::builder("shop")).store(store.clone());
    nest.species::<Report>().species::<Plain>().species::<Reader>().local().await.unwrap()
}

#[track_caller]
fn assert_slow(nest: &Flock, labels: &str) {
    for metric in ["flock_handler_seconds_total", "flock_longest_handler_seconds"] {
        let query = format!("{metric} {labels}");
        poll(|| (&query, value(nest, &query)), |(_, seconds)| *seconds >= AT_LEAST);
    }
    assert_eq!(value(nest, &format!("flock_handled_messages_total {labels}")), 1.0, "{labels}");
}

#[tokio::test]
async fn a_method_has_its_time_whatever_has_called_it() {
    let store = MemoryStore::new();
    let nest = nest(&store).await;
    let report = nest.by_id::<Report>(1).unwrap();
    report.begin().await.unwrap();
    report.do_send(ByCast {});
    report.by_call().await.unwrap();
    let transaction = report.transaction("sum", "key", &()).run(async |tx| {
        tx.call(report.by_transaction()).await;
        Ok::<_, ()>(())
    });
    transaction.await.unwrap().unwrap();
    store.insert_into_inbox("shop", "report-3", "by_inbox", "{}").commit();
    for message in
        ["ByCall", "ByCast", "Reminder", "Done<Mail>", "ByOutbox", "ByInbox", "ByTransaction"]
    {
        assert_slow(&nest, &format!("report {message}"));
    }
}

#[tokio::test]
async fn a_handler_has_the_time_of_its_future_but_not_of_its_waits() {
    let nest = nest(&MemoryStore::new()).await;
    let plain = nest.start::<Plain>("plain", ()).await.unwrap();
    let (waited, ..) = tokio::join!(
        plain.send(Wait),
        plain.send(AtOnce),
        plain.send(InFuture),
        plain.send(InActorFuture)
    );
    waited.unwrap();
    for message in ["AtOnce", "InFuture", "InActorFuture"] {
        assert_slow(&nest, &format!("plain {message}"));
    }
    assert!(value(&nest, "flock_handler_seconds_total plain Wait") < 3.0 * AT_LEAST);
}

#[tokio::test]
async fn one_slow_run_among_many_fast_ones_is_found() {
    let nest = nest(&MemoryStore::new()).await;
    let plain = nest.start::<Plain>("plain", ()).await.unwrap();
    let counter = nest.start::<Counter>("busy", 0).await.unwrap();
    // More than a thread measures by the exact clock.
    for _ in 0..300 {
        counter.send(Add(1)).await.unwrap();
    }
    plain.send(AtOnce).await.unwrap();
    assert_slow(&nest, "plain AtOnce");
}

#[tokio::test]
async fn the_page_marks_the_slow_method_and_shows_the_limit_key_of_a_failing_job() {
    if !is_installed("chromedriver") {
        return;
    }
    let nest = nest(&MemoryStore::new()).await;
    let counter = nest.start::<Counter>("innocent", 0).await.unwrap();
    let report = nest.by_id::<Report>(1).unwrap();
    report.do_send(ByCast {});
    counter.send(Add(1)).await.unwrap();
    send(&nest, 0..1, Mail::FailedFor { tenant: HOSTILE.into() }).await;

    let browser = start_browser("slow-method");
    browser.emulate(DESKTOP, "light");
    visit(&browser, &nest);
    browser.wait_for("#species", "Longest run");
    let marked =
        "[...document.querySelectorAll('#species tr.message:has(.bad)')].map(row => row.innerText)";
    poll(|| browser.evaluate(marked).to_string(), |rows| rows.contains("ByCast"));
    browser.screenshot("overview");
    browser.click("nav [href='#failing']");
    browser.wait_for("#failing-view", &format!("limit key {HOSTILE}"));
    browser.screenshot("failing");
}
