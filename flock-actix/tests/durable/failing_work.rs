//! What health says about work that a build can't do. `operating` tests the list and the remedies.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use flock_actix::reminders::Reminder;
use flock_actix::state::Undelivered;
use flock_actix::store::{Bytes, Status};
use flock_actix::watching::Problem;
use flock_actix::{Builder, Flock, Hatch, Hatching, MethodError, Stored, species};

use crate::bench::{Bench, HOUR, eventually};
use crate::buyer::{Act, Buyer, Kind, Op, job};
use crate::clerk::{self, tell};

/// A nest that runs the next of these builds after each restart.
async fn with_builds<const N: usize>(builds: [fn(Builder) -> Builder; N]) -> Bench {
    let starts = Arc::new(AtomicUsize::new(0));
    Bench::with(1, move |nest| builds[starts.fetch_add(1, Ordering::SeqCst)](nest)).await
}

/// Waits until the work of this many birds fails, and returns the problem's example.
async fn example(bench: &Bench, count: usize) -> String {
    let mut found = None;
    eventually(async || {
        found = bench.nest(0).health().problems.into_iter().find_map(|problem| match problem {
            Problem::WorkFails { birds, example, .. } if birds == count => Some(example),
            _ => None,
        });
        found.is_some()
    })
    .await;
    found.unwrap()
}

struct BrokenBuyer;

#[species("buyer", id = u64)]
impl BrokenBuyer {
    async fn hatch(_: u64, _: &Hatching) -> anyhow::Result<Self> {
        anyhow::bail!("a bug in the build")
    }

    fn reminded(&self, _: Reminder) {}
}

#[simulated::test]
async fn the_due_reminders_and_jobs_of_birds_that_can_not_hatch_fail() {
    let mut bench = with_builds([Builder::species::<Buyer>, Builder::species::<BrokenBuyer>]).await;
    bench.tell(1, [Op::Remind(HOUR)]).await;
    bench.tell(2, [job(Kind::Usual, "a", [Act::Wait])]).await;
    bench.tell(3, [Op::Remind(24 * HOUR)]).await;
    bench.flock.restart_all().await;
    bench.flock.advance(2 * HOUR).await;
    let example = example(&bench, 2).await;
    assert!(example.starts_with("the job a of buyer-2: its bird can't wake"), "{example}");
    assert!(example.contains("a bug in the build"), "{example}");
}

#[derive(Hatch)]
struct Payer(Stored<bool>, Flock);

#[species("payer", id = u64)]
impl Payer {
    fn pay(&mut self) -> Result<(), MethodError> {
        Ok(self.0.send(&self.1.by_id::<Self>(2)?, Deposit { cents: 500 })?)
    }

    #[message(type = Deposit)]
    fn deposit(&self, cents: u64) -> Result<(), String> {
        Err(format!("{cents} are too many"))
    }

    // The name that `bird!` gives it inside another macro.
    #[message(name = "Undelivered < Deposit >")]
    fn refund(&self, _: Undelivered<Deposit>) -> Result<(), MethodError> {
        Err("not yet".into())
    }
}

#[derive(Hatch)]
struct ForgetfulPayer;

#[species("payer", id = u64)]
impl ForgetfulPayer {
    fn reminded(&self, _: Reminder) {}
}

#[derive(Hatch)]
struct MendedPayer(Stored<bool>);

#[species("payer", id = u64)]
impl MendedPayer {
    fn refund(&mut self, _: Undelivered<Deposit>) {
        *self.0.write() = true;
    }

    fn is_refunded(&self) -> bool {
        *self.0.read()
    }
}

#[simulated::test]
async fn a_return_without_a_handler_names_its_receiver_and_a_wire_name_that_mends_it() {
    let mut bench = with_builds([
        Builder::species::<Payer>,
        Builder::species::<ForgetfulPayer>,
        Builder::species::<MendedPayer>,
    ])
    .await;
    bench.nest(0).by_id::<Payer>(1).unwrap().pay().await.unwrap().unwrap();
    bench.flock.advance(Duration::from_secs(600)).await;
    bench.flock.restart_all().await;
    bench.flock.advance(Duration::from_secs(600)).await;
    assert_eq!(
        example(&bench, 1).await,
        "the returned message from payer-1 to payer-2: the species has no handler with the wire \
         name \"Undelivered<Deposit>\"; if that was renamed, add it as an `alias`"
    );
    bench.flock.restart_all().await;
    bench.flock.advance(HOUR).await;
    assert_eq!(bench.nest(0).by_id::<MendedPayer>(1).unwrap().is_refunded().await, Ok(true));
}

#[simulated::test]
async fn a_message_is_not_shown_as_stalled_once_it_has_left_its_outbox() {
    let bench = Bench::new(1).await;
    bench.diary.note("2 is ill");
    let sender = bench.clerk(0, 1);
    tell(&sender, [clerk::Op::Send(2, vec![clerk::Op::Push(1)]), clerk::Op::Stop]).await;
    eventually(async || bench.problems().contains("outboxes are stalled")).await;
    // As if another nest had delivered it.
    let mut row = bench.store.row("clerk-1").await.unwrap();
    row.status = Status::Deleted;
    row.record = Bytes::new();
    row.wake_at = None;
    bench.store.overwrite(row).await;
    tokio::time::sleep(Duration::from_secs(15)).await;
    assert!(!bench.problems().contains("outboxes are stalled"), "{}", bench.problems());
}

#[simulated::test]
async fn a_job_that_ends_without_a_further_attempt_does_not_fail() {
    let bench = Bench::with_buyers(1, |nest| nest).await;
    bench.tell(1, [job(Kind::Usual, "a", [Act::Fail])]).await;
    example(&bench, 1).await;
    // The bird takes the job's result only when it has dozed.
    bench.tell(1, [Op::Cancel("a".into()), Op::Doze]).await;
    eventually(async || !bench.problems().contains("keeps failing")).await;
    assert_eq!(bench.diary.lines("offer"), [""; 0]);
}
