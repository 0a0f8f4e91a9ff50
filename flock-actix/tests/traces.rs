//! Tests spans and distributed traces. This is a single test, because it installs the global
//! subscriber.

use std::fs::{self, File};
use std::time::{Duration, SystemTime};

use crate::common::{Add, Counter, PATIENCE, counter, lone, seed, start_on};
use crate::own_process::is_own_process;
use actix::prelude::*;
use flock_actix::jobs::{Attempt, AttemptError, Done, Job};
use flock_actix::reminders::Reminder;
use flock_actix::testing::{MemoryStore, TestFlock};
use flock_actix::{Bird, BirdRef, Call, Hatch, Hatching, Stored, bird, species};
use opentelemetry::trace::{SpanId, Status, TracerProvider};
use opentelemetry_sdk::trace::{InMemorySpanExporter, SdkTracerProvider, SpanData};
use tracing::{Instrument, info_span};
use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::prelude::*;

/// Passes each message on to a counter, from the asynchronous part of its handler.
struct Proxy(BirdRef<Counter>);

impl Actor for Proxy {
    type Context = Context<Self>;
}

impl Bird for Proxy {
    type Args = BirdRef<Counter>;

    async fn hatch(to: BirdRef<Counter>, _: &Hatching) -> anyhow::Result<Self> {
        Ok(Self(to))
    }
}

bird!(Proxy as "proxy" { Add });

impl Handler<Add> for Proxy {
    type Result = ResponseFuture<u64>;

    fn handle(&mut self, add: Add, _: &mut Context<Self>) -> Self::Result {
        let call = self.0.send(add);
        Box::pin(async { call.await.unwrap() })
    }
}

#[derive(serde::Serialize, serde::Deserialize)]
struct Charge;

impl Job for Charge {
    type Output = ();

    async fn run(self, _: Attempt) -> Result<(), AttemptError> {
        async { Ok(()) }.instrument(info_span!("request")).await
    }
}

#[derive(Hatch)]
struct Order(Stored<bool>);

#[species("order", id = u64)]
impl Order {
    pub(crate) fn pay(&mut self) {
        self.0.run("charge", Charge).unwrap();
    }

    fn charged(&mut self, _: Done<Charge>) {
        self.0.delete();
    }

    #[message(inbox)]
    fn ship(&mut self) {
        self.0.remind("arrival", Duration::ZERO).unwrap();
    }

    fn arrive(&mut self, _: Reminder) {
        drop(info_span!("signature"));
    }
}

/// Has its reminders in memory.
struct Alarm;

#[species("alarm", id = u64)]
impl Alarm {
    async fn hatch(_: u64, bird: &Hatching) -> anyhow::Result<Self> {
        let set = bird.reminders().remind("bell", SystemTime::now());
        actix::spawn(async { set.await.unwrap() });
        Ok(Self)
    }

    fn ring(&mut self, _: Reminder) {}

    fn wake(&self) {}
}

const WARNINGS: &str = concat!(env!("CARGO_TARGET_TMPDIR"), "/warnings.log");

fn attribute(span: &SpanData, key: &str) -> String {
    span.attributes
        .iter()
        .filter(|pair| pair.key.as_str() == key)
        .map(|pair| pair.value.to_string())
        .collect()
}

/// Follows child spans down from `root`. Returns each span's name and `nest` attribute, if any.
fn chain(spans: &[SpanData], root: &str) -> Vec<String> {
    let chain = std::iter::successors(spans.iter().find(|span| span.name == root), |parent| {
        let (trace, id) = (parent.span_context.trace_id(), parent.span_context.span_id());
        spans.iter().find(|span| span.parent_span_id == id && span.span_context.trace_id() == trace)
    });
    chain
        .map(|span| format!("{} {}", span.name, attribute(span, "nest")).trim().to_owned())
        .collect()
}

fn install_subscriber() -> InMemorySpanExporter {
    let exporter = InMemorySpanExporter::default();
    let provider = SdkTracerProvider::builder().with_simple_exporter(exporter.clone()).build();
    let log = tracing_subscriber::fmt::layer().with_writer(File::create(WARNINGS).unwrap());
    let traces = tracing_opentelemetry::layer().with_tracer(provider.tracer("test"));
    tracing_subscriber::registry().with(traces).with(log.with_filter(LevelFilter::WARN)).init();
    exporter
}

#[tokio::test]
async fn one_trace_covers_a_call_over_two_nests_and_only_expected_warnings_are_logged() {
    if !is_own_process(&[]) {
        return;
    }
    let exporter = install_subscriber();
    let spans = || exporter.get_finished_spans().unwrap();
    let flock = TestFlock::with(2, |nest| nest.species::<Counter>().species::<Proxy>()).await;
    let (nest, (name, near)) = (flock.nest(0), start_on::<Counter>(&flock, 0, || 0).await);
    let far = nest.bird::<Proxy>(&start_on::<Proxy>(&flock, 1, || near.clone()).await.0).unwrap();

    far.send(Add(1)).instrument(info_span!("call")).await.unwrap();
    info_span!("cast").in_scope(|| far.do_send(Add(1)));
    let routed = info_span!("router").in_scope(|| Call::new(&near, Add(1)));
    // Creating a call asks the subscriber about spans. That must not suppress the next log line.
    drop(Call::new(&near, Add(1)));
    tracing::warn!("the program's own warning");
    nest.router().send(routed).await.unwrap().unwrap();
    for expected in [
        &["call", "flock.call", "flock.handle nest-1", "flock.call", "flock.handle nest-0"][..],
        &["cast", "flock.cast", "flock.handle nest-1", "flock.call", "flock.handle nest-0"],
        &["router", "flock.call", "flock.handle nest-0"],
    ] {
        flock.eventually(PATIENCE, async || chain(&spans(), expected[0]) == expected).await;
    }

    // A cast's span ends at once, so that a chain of casts doesn't keep all its spans in memory.
    info_span!("endless").in_scope(|| near.do_send(crate::common::Ponder));
    assert_eq!(chain(&spans(), "endless"), ["endless", "flock.cast"]);

    let wait_for = async |name: &str, key: &str, value: &str| {
        let find =
            || spans().into_iter().find(|span| span.name == name && attribute(span, key) == value);
        flock.eventually(PATIENCE, async || find().is_some()).await;
        find().unwrap()
    };
    counter(nest, "nobody").send(Add(1)).await.unwrap_err();
    let failed = wait_for("flock.call", "outcome", "no_such_bird").await;
    assert!(matches!(failed.status, Status::Error { .. }));
    wait_for("flock.join", "nest", "nest-1").await;
    wait_for("flock.hatch", "bird", &name).await;

    // The attempt at a job and the method that takes its result belong to the call that has started it.
    let store = MemoryStore::new();
    let inbox = store.clone();
    let host = move |nest: flock_actix::Builder| {
        nest.store(store.clone()).species::<Order>().species::<Alarm>()
    };
    let shop = TestFlock::with(1, host).await;
    shop.nest(0).by_id::<Order>(1).unwrap().pay().await.unwrap();
    let call = wait_for("flock.handle", "message_type", "Pay").await.span_context;
    let attempt = wait_for("flock.job", "job", "Charge").await;
    for span in [&attempt, &wait_for("flock.handle", "message_type", "Done<Charge>").await] {
        assert_eq!(
            (span.span_context.trace_id(), span.parent_span_id),
            (call.trace_id(), call.span_id())
        );
    }
    assert_eq!(chain(&spans(), "flock.job"), ["flock.job", "request"]);

    // Rows of the inbox and reminders begin traces of their own, with their names.
    inbox.insert_into_inbox("test", "order-2", "ship", "{}").commit();
    let row = wait_for("flock.inbox", "method", "ship").await;
    let handler = wait_for("flock.handle", "message_type", "Ship").await;
    assert_eq!(handler.parent_span_id, row.span_context.span_id());
    assert_eq!(
        attribute(&wait_for("flock.reminder", "reminder", "arrival").await, "outcome"),
        "ok"
    );
    assert_eq!(
        chain(&spans(), "flock.reminder"),
        ["flock.reminder", "flock.handle nest-0", "signature"]
    );
    shop.nest(0).by_id::<Alarm>(1).unwrap().wake().await.unwrap();
    let bell = wait_for("flock.reminder", "reminder", "bell").await.span_context.span_id();
    assert!(spans().iter().any(|span| span.name == "flock.handle" && span.parent_span_id == bell));

    // A healthy flock logs no warning. The log has a per-layer filter, which must lose neither the
    // program's warnings nor Flock's.
    let log = || fs::read_to_string(WARNINGS).unwrap();
    assert!(log().lines().count() == 1 && log().contains("the program's own warning"), "{}", log());

    // A move has a span, and a call's trace follows the bird to its new nest.
    nest.stop(far.name().as_str()).await.unwrap();
    let late = lone("test").name("late").seeds([seed(nest)]);
    let late = late.form_after(PATIENCE).join().await.unwrap();
    nest.set_weight(0).await.unwrap();
    flock.nest(1).leave().await.unwrap();
    wait_for("flock.move", "to", "late").await;
    near.send(Add(1)).instrument(info_span!("moved")).await.unwrap();
    assert_ne!(wait_for("flock.handle", "nest", "late").await.parent_span_id, SpanId::INVALID);
    assert_eq!(late.counters().await.unknown_frames, 0);
    // The move of `near` has interrupted its endless cast.
    let (log, expected) = (log(), ["the program's own warning", "(1 × Ponder)"]);
    assert!(log.lines().all(|line| expected.iter().any(|text| line.contains(text))), "{log}");
}
