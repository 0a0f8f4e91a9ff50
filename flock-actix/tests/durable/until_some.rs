//! How a wait for an outcome ends.

use std::time::Duration;

use actix::{ActorContext, AsyncContext, Context};
use flock_actix::calls::CallError;
use flock_actix::jobs::{Attempt, AttemptError, Done, Job};
use flock_actix::testing::TestFlock;
use flock_actix::{BirdRef, Hatch, MethodError, Stored, species};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

const SECOND: Duration = Duration::from_secs(1);

type Verdict = Result<(), String>;

#[derive(Serialize, Deserialize)]
struct Charge(Duration);

impl Job for Charge {
    type Output = ();

    async fn run(self, _: Attempt) -> Result<(), AttemptError> {
        sleep(self.0).await;
        Ok(())
    }
}

#[derive(Hatch)]
struct Order(Stored<Option<Verdict>>);

#[species("order", id = u64)]
impl Order {
    fn pay(&mut self, takes: Duration) -> Result<(), MethodError> {
        self.0.run("charge", Charge(takes))?;
        Ok(())
    }

    fn charged(&mut self, _: Done<Charge>) {
        self.close(Some(Ok(())));
    }

    fn close(&mut self, verdict: Option<Verdict>) {
        *self.0.write() = verdict;
        self.0.delete();
    }

    fn close_by_timer(&mut self, ctx: &mut Context<Self>) {
        ctx.run_later(SECOND, |order, _| order.close(Some(Ok(()))));
    }

    fn retire(&mut self, ctx: &mut Context<Self>) {
        *self.0.write() = Some(Ok(()));
        ctx.stop();
    }

    fn receipt(&self) -> Result<Option<()>, String> {
        self.0.read().clone().transpose()
    }

    fn verdict(&self) -> Option<Verdict> {
        self.0.read().clone()
    }
}

async fn shop() -> TestFlock {
    TestFlock::with(2, |nest| nest.species::<Order>()).await
}

fn order(flock: &TestFlock, id: u64) -> BirdRef<Order> {
    flock.nest(0).by_id(id).unwrap()
}

/// Makes the call while the wait is under way, and returns the outcome of the wait.
async fn during<T>(wait: impl Future<Output = T>, call: impl IntoFuture) -> T {
    let later = async {
        sleep(SECOND).await;
        call.await
    };
    tokio::join!(wait, later).0
}

#[simulated::test]
async fn a_waiter_gets_the_result_with_which_a_job_deletes_the_bird_also_while_it_renews_its_call()
{
    let flock = shop().await;
    let waits = (4980..5020).map(|millis| {
        let order = order(&flock, millis);
        tokio::spawn(async move {
            order.pay(Duration::from_millis(millis)).await.unwrap().unwrap();
            order.verdict().until_some().await
        })
    });
    for wait in waits.collect::<Vec<_>>() {
        assert_eq!(wait.await.unwrap(), Ok(Ok(())));
    }
}

#[simulated::test]
async fn a_waiter_sees_the_last_state_of_a_bird_that_ends_itself_or_learns_that_it_is_gone() {
    let flock = shop().await;
    let [a, b, c, d] = [1, 2, 3, 4].map(|id| order(&flock, id));
    let outcomes = [
        during(a.verdict().until_some(), a.close(Some(Ok(())))).await,
        during(b.verdict().until_some(), b.close_by_timer()).await,
        during(c.verdict().until_some(), c.retire()).await,
        during(d.verdict().until_some(), d.close(None)).await,
    ];
    assert_eq!(outcomes, [Ok(Ok(())), Ok(Ok(())), Ok(Ok(())), Err(CallError::NoSuchBird)]);
}

#[simulated::test]
async fn a_wait_that_times_out_counts_as_one_call() {
    let flock = TestFlock::with(1, |nest| nest.species::<Order>()).await;
    let wait = order(&flock, 1).verdict().until_some().deadline(7 * SECOND);
    assert_eq!(wait.await, Err(CallError::TimedOut));
    let metrics = flock.nest(0).metrics().await;
    assert!(metrics.contains("flock_calls_total{route=\"local\",outcome=\"timed_out\"} 1\n"));
}

#[simulated::test]
async fn a_wait_for_a_result_goes_on_at_ok_none_and_ends_with_a_value_or_an_error() {
    let flock = shop().await;
    for (id, verdict) in [(1, Ok(())), (2, Err("declined".to_owned()))] {
        let order = order(&flock, id);
        let outcome = during(order.receipt().until_some(), order.close(Some(verdict.clone())));
        assert_eq!(outcome.await, Ok(verdict));
    }
}

/// Generic code needs no further bounds than these.
fn _wait<B, M, T>(call: flock_actix::calls::Outgoing<B, M>) -> flock_actix::calls::UntilSome<T>
where
    B: flock_actix::birds::Hears<M> + flock_actix::state::Durable,
    M: flock_actix::birds::Wire + actix::Message<Result = Option<T>>,
    T: Send + 'static,
    Option<T>: Serialize + serde::de::DeserializeOwned,
{
    call.until_some::<T>()
}
