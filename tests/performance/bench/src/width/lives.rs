//! Starts, stops and moves.

use std::time::{Duration, Instant};

use actix::ArbiterHandle;
use anyhow::ensure;
use flock_actix::Flock;
use flock_actix::calls::Chirp;
use futures_util::future::join_all;

use super::birds::{Mirror, Mover, OnDemand};
use super::messages::{Grow, Pid};
use super::nests::{self, FAR, NEAR, PATIENCE, plain_mirror, unused_id, unused_name};
use super::work::Outcome;

/// The number of birds on a nest that leaves.
pub(super) const MOVERS: u64 = 6000;

/// Time for new nests to finish exchanging their registries.
const SETTLE: Duration = Duration::from_millis(300);

/// A way to start an actor.
pub(super) enum Life {
    /// Starts a plain actor, calls it, and drops its address.
    Plain(ArbiterHandle),
    /// Starts a bird on either nest, and stops it.
    ByHash(Flock),
    /// Starts a bird on the far nest, and stops it.
    ByLabel(Flock),
    /// Calls a bird that doesn't run yet.
    OnDemand(Flock),
}

impl Life {
    /// Returns `None` if anything has failed.
    pub(super) async fn live(&self) -> Option<()> {
        match self {
            Self::Plain(arbiter) => plain_mirror(arbiter).send(Pid).await.ok().map(drop),
            Self::ByHash(flock) | Self::ByLabel(flock) => {
                let name = unused_name();
                let start = flock.start::<Mirror>(&name, ());
                if matches!(self, Self::ByLabel(_)) { start.on(FAR) } else { start }.await.ok()?;
                flock.stop(&name).await.ok().map(drop)
            }
            Self::OnDemand(flock) => {
                flock.by_id::<OnDemand>(unused_id()).ok()?.send(Chirp).await.ok().map(drop)
            }
        }
    }
}

/// Starts and stops birds in bulk. Returns for how many that has succeeded, and for how many failed.
pub(super) async fn bulk(flock: &Flock, birds: usize) -> (u64, u64) {
    let names: Vec<_> = (0..birds).map(|_| unused_name()).collect();
    let started = flock.start_many::<Mirror>(names.iter().map(|name| (name, ()))).await;
    let stopped = flock.stop_many(&names).await;
    let done = started.ok().count().min(stopped.ok().count());
    (done as u64, (birds - done) as u64)
}

/// Times the leave of a nest in a new flock. A third nest then checks that each bird runs in the
/// other process, with its state of `bytes`.
pub(super) async fn leave(bytes: usize) -> anyhow::Result<Outcome> {
    let key = nests::new_key()?;
    let leaver = nests::host(&key, NEAR)?.join().await?;
    let names: Vec<_> = (0..MOVERS).map(|n| format!("mover-{n}")).collect();
    leaver.start_many::<Mover>(names.iter().map(|name| (name, ()))).await.into_result()?;
    let witness = nests::nest(&key)?.seeds([nests::address(&leaver)?]).join().await?;
    let heir = nests::far_nest(&leaver, &key)?;
    leaver.ready(3, PATIENCE).await?;
    tokio::time::sleep(SETTLE).await;
    let grown = grow(&leaver, &names, bytes, (std::process::id(), bytes)).await;
    ensure!(grown == MOVERS, "only {grown} birds run on the nest that leaves");

    let begun = Instant::now();
    leaver.leave().await?;
    let took = begun.elapsed();

    let done = grow(&witness, &names, 0, (heir.pid(), bytes)).await;
    witness.leave().await?;
    Ok(Outcome { done, lost: MOVERS - done, took, cpu: None })
}

/// Sends [`Grow`] to each bird. Returns how many gave the expected answer.
async fn grow(flock: &Flock, names: &[String], bytes: usize, expected: (u32, usize)) -> u64 {
    let ask = async |name: &String| flock.bird::<Mover>(name).ok()?.send(Grow(bytes)).await.ok();
    let mut right = 0;
    for names in names.chunks(500) {
        let answers = join_all(names.iter().map(ask)).await;
        right += answers.into_iter().filter(|answer| *answer == Some(expected)).count() as u64;
    }
    right
}
