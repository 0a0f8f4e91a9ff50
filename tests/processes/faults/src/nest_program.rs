//! The program of a nest. It executes the orders on its standard input, many at a time, and ends
//! when the input closes.

use std::io::{self, Write as _};
use std::sync::atomic::Ordering;
use std::time::Duration;

use anyhow::{Context as _, Result};
use flock_actix::birds::{Hears, Wire};
use flock_actix::calls::CallError;
use flock_actix::nests::NestState;
use flock_actix::state::Durable;
use flock_actix::{Bird, BirdRef, Builder, Flock};
use flock_workloads::buyers::{self, Buyer};
use flock_workloads::clerks::{self, Clerk, ClerkCalls as _};
use flock_workloads::errors::is_refusal;
use flock_workloads::filing::CLERKS;
use flock_workloads::followers::Followers;
use flock_workloads::list::Whole;
use flock_workloads::purchases::Ledger;
use flock_workloads::tenants::{self, Tenant};
use flock_workloads::transactions::{self, Purse};
use flock_workloads::views;
use serde_json::{Value, json};
use tokio::sync::mpsc;

use crate::accounts::{Account, Pay, Show};
use crate::birds::{
    Answer, Atomic, InActorFuture, InFuture, ORDERED_PANIC, Plain, Resident, SUPERSEDED, Sleeper,
};
use crate::deadline::{self, within};
use crate::protocol::{
    Call, CallMode, FOLLOWED, Kind, Order, Outcome, Settings, Tally, Workload, is_resident,
};
use crate::provider;
use crate::stall;
use crate::store_link::StoreLink;

/// Shorter than the usual pause between two calls to a bird that is rarely called.
const IDLE_AFTER: Duration = Duration::from_millis(150);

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
        let settings: Settings = serde_json::from_str(&lines.recv().await.context("no settings")?)?;
        let (link, followers) = (StoreLink::new(&settings)?, Followers::default());
        let flock = join(&settings, &link, &followers).await?;
        while let Some(line) = lines.recv().await {
            let (flock, (id, order)) = (flock.clone(), serde_json::from_str::<(u64, _)>(&line)?);
            let (link, followers) = (link.clone(), followers.clone());
            actix::spawn(async move {
                let result = execute(&flock, &link, &followers, order).await;
                // The write fails if the test has ended.
                let _ = writeln!(io::stdout(), "{}", json!((id, result)));
            });
        }
        Ok(())
    })
}

async fn join(settings: &Settings, link: &StoreLink, followers: &Followers) -> Result<Flock> {
    let nest =
        Flock::builder("faults").kill_on_drop().name(settings.name.as_str()).bind("127.0.0.1:0");
    // No number of ordered panics may ground a bird.
    let nest =
        nest.store(link.clone()).restarts(1000, Duration::from_secs(1)).species::<Resident>();
    if settings.is_stranger {
        return Ok(nest.join().await?);
    }
    let nest = if settings.stays_awake { nest.stay_awake() } else { nest };
    if settings.workload == Workload::Purses {
        let flock = may_sleep::<Purse>(transactions::add_to(nest), settings).join().await?;
        followers.add(0, flock.by_id::<Purse>(0usize)?);
        return Ok(flock);
    }
    let nest = may_sleep::<Sleeper>(nest.species::<Sleeper>(), settings);
    let nest = nest.species::<Tenant>().idle_after::<Tenant>(deadline::SHORTEST);
    let nest = clerks::add_to(nest).idle_after::<Clerk>(IDLE_AFTER);
    let nest =
        buyers::add_to(nest, provider::Client(settings.provider)).idle_after::<Buyer>(IDLE_AFTER);
    let nest = if settings.has_views { views::add_to(nest) } else { nest };
    let flock = nest.species::<Account>().join().await?;
    for bird in FOLLOWED {
        if CLERKS.contains(&bird) {
            followers.add(bird, clerk(&flock, bird));
        } else if is_resident(bird) {
            followers.add(bird, resident(&flock, bird));
        } else {
            followers.add(bird, sleeper(&flock, bird));
        }
    }
    Ok(flock)
}

async fn round_members(flock: &Flock) -> u64 {
    let metrics = flock.metrics().await;
    let value = metrics
        .lines()
        .find_map(|line| line.strip_prefix("flock_transaction_round_members_total "));
    value.and_then(|text| text.parse().ok()).unwrap_or(0)
}

fn may_sleep<B: Bird>(nest: Builder, settings: &Settings) -> Builder {
    if settings.stays_awake { nest } else { nest.idle_after::<B>(IDLE_AFTER) }
}

fn hide_ordered_panics() {
    let show = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        if panic.payload_as_str() != Some(ORDERED_PANIC) {
            show(panic);
        }
    }));
}

async fn execute(flock: &Flock, link: &StoreLink, followers: &Followers, order: Order) -> Value {
    match order {
        Order::Call(call) => json!(outcome(if is_resident(call.bird) {
            make(flock, &resident(flock, call.bird), call).await
        } else {
            make(flock, &sleeper(flock, call.bird), call).await
        })),
        Order::Start(bird) => {
            let name = resident(flock, bird).name().to_string();
            json!(as_text(flock.start_or_get::<Resident>(&name, bird).await.map(drop)))
        }
        Order::List(bird) => json!(as_text(if CLERKS.contains(&bird) {
            clerk(flock, bird).whole(Whole).await
        } else if is_resident(bird) {
            resident(flock, bird).send(Whole).await
        } else {
            sleeper(flock, bird).send(Whole).await
        })),
        Order::Transfer(transfer) => {
            let call = account(flock, transfer.payer).send(Pay(transfer));
            let call = call.once(transfer.id.to_le_bytes());
            json!(as_text(within(async |time| call.deadline(time).await).await).flatten())
        }
        Order::Book(id) => json!(as_text(account(flock, id).send(Show).fresh().await).flatten()),
        Order::File(filing) => json!(within(|time| clerks::file(flock, filing, time)).await),
        Order::Files(id) => json!(as_text(clerk(flock, id).settled_files().await).flatten()),
        Order::Buy(purchase) => json!(within(|time| buyers::buy(flock, purchase, time)).await),
        Order::Ledger(id) => {
            let ledger = flock.stored_state::<Ledger>(&buyer(flock, id)).await;
            json!(as_text(ledger.map(Option::unwrap_or_default)))
        }
        Order::Tenant(name, operation) => json!(tenants::execute(flock, &name, operation).await),
        Order::Tenants => json!(as_text(tenants::stored(flock).await)),
        Order::Query(subject, bird) => json!(views::query(flock, subject, bird).await),
        Order::Operate(operation) => {
            json!(within(|time| transactions::execute(flock, &operation, time)).await)
        }
        Order::Purses => json!(as_text(transactions::settled(flock).await)),
        Order::Sightings => json!(followers.sightings()),
        Order::Shown(bird) => json!(followers.shown(bird)),
        Order::SetLink(state) => {
            link.set(state);
            Value::Null
        }
        Order::UseStore => {
            drop(flock.stored_birds::<Resident>(None, 1).await);
            Value::Null
        }
        Order::RowsRead => json!(link.residents_read()),
        Order::Members => json!(members(flock).await),
        Order::Tally => json!(Tally {
            idle_ends: flock.counters().await.idle_ends,
            superseded: SUPERSEDED.load(Ordering::Relaxed),
            lost_confirmations: link.lost_confirmations(),
            round_members: round_members(flock).await,
        }),
        Order::Cut(names) => {
            flock.cut(names);
            Value::Null
        }
        Order::Heal => {
            flock.heal();
            Value::Null
        }
        Order::Stall(true) => {
            stall::begin(flock).await;
            Value::Null
        }
        Order::Stall(false) => {
            stall::end().await;
            Value::Null
        }
        Order::Leave => json!(as_text(flock.leave().await.map(drop))),
    }
}

async fn members(flock: &Flock) -> Vec<String> {
    let up = flock.nests().await.into_iter().filter(|nest| nest.state == NestState::Up);
    let mut names: Vec<_> = up.map(|nest| nest.name.to_string()).collect();
    names.sort_unstable();
    names
}

fn resident(flock: &Flock, bird: usize) -> BirdRef<Resident> {
    flock.bird(&format!("resident-{bird}")).expect("the name is valid")
}

fn sleeper(flock: &Flock, bird: usize) -> BirdRef<Sleeper> {
    flock.by_id::<Sleeper>(bird).expect("the name is valid")
}

fn account(flock: &Flock, id: usize) -> BirdRef<Account> {
    flock.by_id::<Account>(id).expect("the name is valid")
}

fn clerk(flock: &Flock, id: usize) -> BirdRef<Clerk> {
    flock.by_id::<Clerk>(id).expect("the name is valid")
}

fn buyer(flock: &Flock, id: usize) -> BirdRef<Buyer> {
    flock.by_id::<Buyer>(id).expect("the name is valid")
}

fn as_text<T>(result: Result<T, impl ToString>) -> Result<T, String> {
    result.map_err(|error| error.to_string())
}

async fn make<B>(flock: &Flock, bird: &BirdRef<B>, call: Call) -> Result<Answer, CallError>
where
    B: Durable + Hears<Plain> + Hears<InFuture> + Hears<InActorFuture> + Hears<Atomic>,
{
    match call.kind {
        Kind::Plain => send(flock, bird, call, Plain(call.work)).await,
        Kind::ResponseFuture => send(flock, bird, call, InFuture(call.work)).await,
        Kind::ResponseActFuture => send(flock, bird, call, InActorFuture(call.work)).await,
        Kind::AtomicResponse => send(flock, bird, call, Atomic(call.work)).await,
    }
}

async fn send<B: Durable + Hears<M>, M: Wire>(
    flock: &Flock,
    bird: &BirdRef<B>,
    call: Call,
    message: M,
) -> Result<M::Result, CallError> {
    let key = call.work.action.number().unwrap_or_default().to_le_bytes();
    match call.mode {
        CallMode::Direct => within(async |time| bird.send(message).deadline(time).await).await,
        CallMode::Fresh => {
            within(async |time| bird.send(message).fresh().deadline(time).await).await
        }
        CallMode::Keyed => {
            within(async |time| bird.send(message).once(key).deadline(time).await).await
        }
        // These calls have the default deadline.
        CallMode::Router => {
            let routed = flock.router().send(flock_actix::Call::new(bird, message)).await;
            routed.unwrap_or(Err(CallError::Leaving))
        }
    }
}

/// Sorts the errors by what their documentation promises.
fn outcome(result: Result<Answer, CallError>) -> Outcome {
    match result {
        Ok((view, by)) => Outcome::Answered { view, by },
        Err(CallError::NoSuchBird) => Outcome::NoSuchBird,
        Err(CallError::KeyReused) => Outcome::KeyReused,
        Err(CallError::Crashed) => Outcome::Crashed,
        Err(error) if is_refusal(&error) => Outcome::Refused(format!("{error:?}")),
        Err(error) => Outcome::Unknown(format!("{error:?}")),
    }
}
