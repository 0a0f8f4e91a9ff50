//! `jobs`, `restart`, and the jobs of one bird.

use std::time::Duration;

use flock_actix::jobs::{Attempt, AttemptError, Done, Job, JobPolicy};
use flock_actix::reminders::Reminder;
use flock_actix::testing::TestFlock;
use flock_actix::{Flock, Hatch, Stored, species};
use harness::TempDir;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::common::{PATIENCE, wait_until};
use crate::fixtures::TOKEN;
use crate::flockctl::program::{Ctl, Run, row};
use crate::flockctl::stores::{both, on, postgres, sqlite};
use crate::mails::{Mail, Reader, send};

#[derive(Serialize, Deserialize)]
struct Webhook {
    hangs: bool,
}

impl Job for Webhook {
    type Output = ();

    const POLICY: JobPolicy = JobPolicy::new().timeout(Duration::MAX).at_once_per_key(1);

    fn limit_key(&self) -> Option<String> {
        Some("acme".into())
    }

    async fn run(self, attempt: Attempt) -> Result<(), AttemptError> {
        if self.hangs && attempt.number() == 1 { std::future::pending().await } else { Ok(()) }
    }
}

#[derive(Hatch)]
struct Customer {
    results: Stored<Vec<String>>,
    #[hatch(default)]
    calls: u32,
}

#[species("customer", id = u32)]
impl Customer {
    fn notify(&mut self, hangs: bool) {
        self.results.remind("later", Duration::from_secs(3600)).unwrap();
        self.results.run("hook", Webhook { hangs }).unwrap();
        self.calls += 1;
    }

    fn first_result(&self) -> Option<String> {
        self.results.read().first().cloned()
    }

    fn calls_and_reminders(&self) -> (u32, usize) {
        (self.calls, self.results.reminders().len())
    }

    fn notified(&mut self, done: Done<Webhook>) {
        self.results.write().push(format!(
            "{} {:?}",
            done.attempts,
            done.result.map_err(|error| error.kind)
        ));
    }

    fn later(&self, _: Reminder) {}
}

async fn nest(store: &str) -> Flock {
    let nest = Flock::builder("hooks").store(store).http("127.0.0.1:0").http_token(TOKEN);
    nest.species::<Customer>().join().await.unwrap()
}

async fn result(nest: &Flock, id: u32) -> String {
    nest.by_id::<Customer>(id)
        .unwrap()
        .first_result()
        .until_some()
        .deadline(PATIENCE)
        .await
        .unwrap()
}

fn figures(run: &Run) -> Value {
    serde_json::from_str::<Value>(&run.out).unwrap()["types"][0].clone()
}

#[tokio::test]
async fn a_hung_job_is_found_and_ended_or_restarted_and_its_bird_keeps_its_reminder() {
    let folder = TempDir::new().unwrap();
    let nest = nest(&sqlite(&folder, "store.db")).await;
    let ctl = Ctl::of(&nest);
    for id in [1, 2] {
        nest.by_id::<Customer>(id).unwrap().notify(true).await.unwrap();
    }
    let keys = json!([{ "key": "acme", "running": 1, "waiting": 1 }]);
    let all = figures(&ctl.until("jobs --json", |run| figures(run)["keys"] == keys));
    assert_eq!(
        [&all["oldest_running"]["bird"], &all["oldest_waiting"]["bird"]],
        ["customer-1", "customer-2"]
    );
    assert_eq!(row(&ctl.ok("jobs"), "Webhook")[..4], ["Webhook", "1", "1", "customer-1"]);
    assert!(nest.metrics().await.contains("flock_waiting_jobs{type=\"Webhook\"} 1"));
    assert_eq!(row(&ctl.ok("bird customer-1"), "hook")[..3], ["hook", "Webhook", "running"]);

    ctl.ok("restart customer-1");
    let bird = nest.by_id::<Customer>(1).unwrap();
    assert_eq!(bird.calls_and_reminders().await, Ok((0, 1)));
    assert_eq!(ctl.json("drop --all --yes")["changed"], 0);
    assert_eq!(ctl.json("drop customer-1 --work hook --yes")["changed"], 1);
    assert_eq!(result(&nest, 1).await, "1 Err(Dropped)");

    ctl.until("jobs --json", |run| figures(run)["oldest_running"]["bird"] == "customer-2");
    ctl.fails("restart customer-2 --job other", 1, "no attempt at such a job runs");
    ctl.ok("restart customer-2 --job hook");
    assert_eq!(result(&nest, 2).await, "2 Ok(())");
    ctl.fails("restart customer-9", 3, "no bird");
}

#[tokio::test]
async fn a_paused_type_begins_no_job_on_any_nest_through_a_restart() {
    let folder = TempDir::new().unwrap();
    let server = postgres();
    for store in both(&folder, server.as_ref()) {
        let first = nest(&store).await;
        let second = nest(&store).await;
        Ctl::of(&first).fails("jobs pause Mail", 1, "only: Webhook");
        Ctl::of(&first).ok("jobs pause Webhook");
        let is_told = |nest: &Flock| format!("{:?}", nest.health().problems).contains("JobsPaused");
        wait_until("the other nest knows", async || is_told(&second)).await;
        second.by_id::<Customer>(1).unwrap().notify(false).await.unwrap();
        first.leave().await.unwrap();
        second.leave().await.unwrap();

        let third = nest(&store).await;
        assert!(is_told(&third));
        third.by_id::<Customer>(2).unwrap().notify(false).await.unwrap();
        let ctl = Ctl::of(&third);
        ctl.until("jobs --json", |run| figures(run)["waiting"] == 2);
        ctl.ok("jobs resume Webhook");
        assert_eq!([result(&third, 1).await, result(&third, 2).await], ["1 Ok(())"; 2]);
    }
}

#[tokio::test]
async fn pauses_of_format_1_are_read() {
    let folder = TempDir::new().unwrap();
    let store = sqlite(&folder, "store.db");
    on(&store).ok(concat!(
        "store import ",
        env!("CARGO_MANIFEST_DIR"),
        "/tests/stores/fixtures/pauses-1.jsonl"
    ));
    let nest = nest(&store).await;
    assert_eq!(figures(&Ctl::of(&nest).run("jobs --json"))["paused"], true);
}

#[tokio::test]
async fn the_status_names_an_outage_once_and_the_list_counts_its_jobs() {
    let flock =
        TestFlock::with(2, |nest| nest.http("127.0.0.1:0").http_token(TOKEN).species::<Reader>())
            .await;
    let ctl = Ctl::of(flock.nest(0));
    send(flock.nest(0), 0..30, Mail::Throttled("no\x1b[2J".into())).await;
    send(flock.nest(0), 30..34, Mail::Refused("no\x1b[2J".into())).await;
    let status = ctl.until("status", |run| run.out.contains("34 attempts"));
    assert_eq!((status.code, status.out.matches("Last error: no").count()), (7, 1), "{status:?}");
    assert!(status.out.contains("nest-0, nest-1") && !status.out.contains('\x1b'), "{status:?}");
    let list = ctl.until("jobs", |run| row(&run.out, "Mail").ends_with(&["30", "0", "4"]));
    assert!(list.out.contains("LAST ERROR") && !list.out.contains('\x1b'), "{list:?}");
}

#[tokio::test]
async fn a_failing_job_is_listed_with_its_limit_key() {
    let flock =
        TestFlock::with(1, |nest| nest.http("127.0.0.1:0").http_token(TOKEN).species::<Reader>())
            .await;
    send(flock.nest(0), 0..1, Mail::FailedFor { tenant: "acme\x1b[2J".into() }).await;
    let list = Ctl::of(flock.nest(0)).until("failing", |run| run.out.contains("reader-0")).out;
    assert!(list.contains("LIMIT KEY") && !list.contains('\x1b'), "{list}");
    assert!(row(&list, "reader-0")[4].starts_with("acme"), "{list}");
}
