//! Calls to a bird that isn't durable.

use std::time::{Duration, Instant};

use actix::prelude::*;
use anyhow::{Context as _, Result, bail};
use flock_actix::birds::Hears;
use flock_actix::{Bird, BirdRef, Builder, Flock, Hatching, bird};
use serde::{Deserialize, Serialize};

/// The calls in flight between two nests.
const BATCH: u64 = 256;

/// Valgrind makes a nest fifty times slower.
pub(crate) const PATIENCE: Duration = Duration::from_secs(60);

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "u64")]
pub(crate) struct Get;

struct Counter(u64);

bird!(Counter as "counter" { Get });

impl Actor for Counter {
    type Context = Context<Self>;
}

impl Bird for Counter {
    type Args = ();

    async fn hatch((): (), _: &Hatching) -> Result<Self> {
        Ok(Self(0))
    }
}

impl Handler<Get> for Counter {
    type Result = u64;

    fn handle(&mut self, _: Get, _: &mut Context<Self>) -> u64 {
        self.0
    }
}

/// The scene and the number of calls on the command line.
pub(crate) fn arguments() -> Result<(String, u64)> {
    let word = |at| std::env::args().nth(at).context("usage: counted-calls SCENE CALLS [STORE]");
    Ok((word(1)?, word(2)?.parse()?))
}

pub(crate) fn nest(name: &str) -> Builder {
    Flock::builder("counted").kill_on_drop().name(name).bind("127.0.0.1:0")
}

pub(crate) async fn play(scene: &str, calls: u64) -> Result<()> {
    let host = nest("host").species::<Counter>().join().await?;
    match scene {
        "local" => call_locally::<Counter>(&host, calls).await,
        "remote" => call_remotely(&host, calls).await,
        _ => bail!("unknown scene: {scene}"),
    }
}

/// Starts a bird, and calls it from its own thread, one call at a time.
pub(crate) async fn call_locally<B>(flock: &Flock, calls: u64) -> Result<()>
where
    B: Bird<Args = ()> + Hears<Get>,
{
    let bird = start::<B>(flock).await?;
    on_worker(flock, async move || {
        for _ in 0..calls {
            bird.send(Get).await?;
        }
        Ok(())
    })
    .await
}

async fn call_remotely(host: &Flock, calls: u64) -> Result<()> {
    start::<Counter>(host).await?;
    let seed = host.address().context("the nest has no address")?.to_string();
    // With the weight 0, the caller's nest takes no birds.
    let caller = nest("caller").weight(0).seeds([seed]).form_after(PATIENCE).join().await?;
    let bird = caller.bird::<Counter>("bird")?;
    on_worker(&caller, async move || {
        // Valgrind translates code when it first runs. That can take long enough to break the link.
        let begun = Instant::now();
        while call_in_a_batch(&bird).await.is_err() && begun.elapsed() < PATIENCE {}
        for _ in 0..calls / BATCH {
            call_in_a_batch(&bird).await?;
        }
        Ok(())
    })
    .await
}

async fn call_in_a_batch(bird: &BirdRef<Counter>) -> Result<()> {
    let send = |_| bird.send(Get).deadline(PATIENCE).at_once();
    for reply in (0..BATCH).map(send).collect::<Vec<_>>() {
        reply.await?;
    }
    Ok(())
}

pub(crate) async fn start<B: Bird<Args = ()>>(flock: &Flock) -> Result<BirdRef<B>> {
    Ok(flock.start::<B>("bird", ()).deadline(PATIENCE).await?)
}

pub(crate) async fn on_worker(
    flock: &Flock,
    work: impl AsyncFnOnce() -> Result<()> + Send + 'static,
) -> Result<()> {
    let (outcome, ended) = tokio::sync::oneshot::channel();
    let worker = flock.arbiters().into_iter().next().context("the nest has no worker")?;
    worker.spawn_fn(|| drop(actix::spawn(async move { outcome.send(work().await) })));
    ended.await?
}
