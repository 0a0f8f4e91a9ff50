//! The program of a nest. It executes the orders on its standard input, many at a time, and ends
//! when the input closes.

use std::io::{self, Write as _};
use std::sync::atomic::Ordering;
use std::time::Duration;

use anyhow::{Context as _, Result};
use flock_actix::{BirdRef, CallError, Flock, Hears, NestState, Wire};
use serde_json::{Value, json};
use tokio::sync::mpsc;

use crate::birds::{
    Answer, Atomic, InActorFuture, InFuture, ORDERED_PANIC, Plain, Resident, SUPERSEDED, Sleeper,
    Whole,
};
use crate::protocol::{Call, Kind, Order, Outcome, Settings, Tally, is_resident};

/// Shorter than the usual pause between two calls to a bird that is rarely called.
const IDLE_AFTER: Duration = Duration::from_millis(150);

/// Short, so that clients go on while a nest is away. Calls through the router have the default.
const DEADLINE: Duration = Duration::from_secs(2);

/// Runs the nest.
///
/// # Errors
/// The nest can't join, or an order is malformed.
pub fn run() -> Result<()> {
    hide_ordered_panics();
    let (sender, mut lines) = mpsc::unbounded_channel();
    std::thread::spawn(move || {
        io::stdin().lines().map_while(Result::ok).try_for_each(|line| sender.send(line))
    });
    actix::System::new().block_on(async {
        let Settings { name, store } =
            serde_json::from_str(&lines.recv().await.context("no settings")?)?;
        let nest = Flock::builder("faults").name(name).bind("127.0.0.1:0").store(store.as_str());
        let nest = nest.species::<Resident>().species::<Sleeper>();
        // No number of ordered panics may ground a bird.
        let nest = nest.idle_after::<Sleeper>(IDLE_AFTER).restarts(1000, Duration::from_secs(1));
        let flock = nest.join().await?;
        while let Some(line) = lines.recv().await {
            let (flock, (id, order)) = (flock.clone(), serde_json::from_str::<(u64, _)>(&line)?);
            actix::spawn(async move {
                let result = execute(&flock, order).await;
                // The write fails if the test has ended.
                let _ = writeln!(io::stdout(), "{}", json!((id, result)));
            });
        }
        Ok(())
    })
}

fn hide_ordered_panics() {
    let show = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        if panic.payload_as_str() != Some(ORDERED_PANIC) {
            show(panic);
        }
    }));
}

async fn execute(flock: &Flock, order: Order) -> Value {
    match order {
        Order::Call(call) => json!(outcome(match is_resident(call.bird) {
            true => make(flock, &resident(flock, call.bird), call).await,
            false => make(flock, &sleeper(flock, call.bird), call).await,
        })),
        Order::Start(bird) => {
            let name = resident(flock, bird).name().to_string();
            json!(as_text(flock.start_or_get::<Resident>(&name, bird).await.map(drop)))
        }
        Order::List(bird) => json!(as_text(match is_resident(bird) {
            true => resident(flock, bird).send(Whole).await,
            false => sleeper(flock, bird).send(Whole).await,
        })),
        Order::Members => {
            let up = flock.nests().await.into_iter().filter(|nest| nest.state == NestState::Up);
            let mut names: Vec<_> = up.map(|nest| nest.name.to_string()).collect();
            names.sort_unstable();
            json!(names)
        }
        Order::Tally => json!(Tally {
            idle_ends: flock.counters().await.idle_ends,
            superseded: SUPERSEDED.load(Ordering::Relaxed),
        }),
        Order::Cut(names) => {
            flock.cut(names);
            Value::Null
        }
        Order::Heal => {
            flock.heal();
            Value::Null
        }
        Order::Leave => json!(as_text(flock.leave().await.map(drop))),
    }
}

fn resident(flock: &Flock, bird: usize) -> BirdRef<Resident> {
    flock.bird(&format!("resident-{bird}")).expect("the name is valid")
}

fn sleeper(flock: &Flock, bird: usize) -> BirdRef<Sleeper> {
    flock.by_id::<Sleeper>(bird).expect("the name is valid")
}

fn as_text<T>(result: Result<T, impl ToString>) -> Result<T, String> {
    result.map_err(|error| error.to_string())
}

async fn make<B>(flock: &Flock, bird: &BirdRef<B>, call: Call) -> Result<Answer, CallError>
where
    B: Hears<Plain> + Hears<InFuture> + Hears<InActorFuture> + Hears<Atomic>,
{
    let router = call.by_router.then_some(flock);
    match call.kind {
        Kind::Plain => send(router, bird, Plain(call.work)).await,
        Kind::ResponseFuture => send(router, bird, InFuture(call.work)).await,
        Kind::ResponseActFuture => send(router, bird, InActorFuture(call.work)).await,
        Kind::AtomicResponse => send(router, bird, Atomic(call.work)).await,
    }
}

async fn send<B: Hears<M>, M: Wire>(
    router_of: Option<&Flock>,
    bird: &BirdRef<B>,
    message: M,
) -> Result<M::Result, CallError> {
    let Some(flock) = router_of else { return bird.send(message).deadline(DEADLINE).await };
    let routed = flock.router().send(flock_actix::Call::new(bird, message)).await;
    routed.unwrap_or(Err(CallError::Leaving))
}

/// Sorts the errors by what their documentation promises.
fn outcome(result: Result<Answer, CallError>) -> Outcome {
    match result {
        Ok((view, by)) => Outcome::Answered { view, by },
        Err(CallError::NoSuchBird) => Outcome::NoSuchBird,
        Err(CallError::Crashed) => Outcome::Crashed,
        Err(
            error @ (CallError::NotStored { .. }
            | CallError::NotHatched { .. }
            | CallError::Grounded { .. }
            | CallError::WrongSpecies { .. }
            | CallError::NotHeard
            | CallError::Unbound
            | CallError::OldNests
            | CallError::NoEligibleNest
            | CallError::UnknownSpecies
            | CallError::NoQuorum),
        ) => Outcome::Refused(format!("{error:?}")),
        Err(error) => Outcome::Unknown(format!("{error:?}")),
    }
}
