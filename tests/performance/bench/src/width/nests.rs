//! The nests and their processes.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use actix::{Actor as _, Addr, Arbiter, ArbiterHandle};
use anyhow::{Context as _, bail};
use flock_actix::nests::{ClusterKey, Rebalancing};
use flock_actix::{BirdRef, Builder, Flock};

use super::birds::{Mirror, Mover, OnDemand, Relay};
use super::messages::Pid;
use crate::calls::echo::{Child, end_with_the_parent};
use crate::calls::meter::cpu_of;

/// The first argument that makes this program run as the far nest.
const AS_FAR: &str = "width-nest";

/// The environment variables of the far nest. An empty key means none.
const SEED: &str = "FLOCK_BENCH_SEED";
const KEY: &str = "FLOCK_BENCH_KEY";

/// The labels of the nest in this process, and of the one in the other.
pub(super) const NEAR: &str = "near";
pub(super) const FAR: &str = "far";

/// Time-out for nests to see each other.
pub(super) const PATIENCE: Duration = Duration::from_secs(60);

/// Everything that runs during the whole bench.
pub(super) struct Stage {
    pub(super) keyed: Pair,
    pub(super) keyless: Pair,
    /// The thread of the plain actors.
    pub(super) arbiter: ArbiterHandle,
}

impl Stage {
    pub(super) async fn start() -> anyhow::Result<Self> {
        let keyed = Pair::start(&new_key()?).await?;
        let keyless = Pair::start("").await?;
        Ok(Self { keyed, keyless, arbiter: Arbiter::new().handle() })
    }

    /// The CPU time of all processes so far.
    pub(super) fn cpu(&self) -> anyhow::Result<Duration> {
        let pids = [std::process::id(), self.keyed.child.pid(), self.keyless.child.pid()];
        pids.into_iter().map(cpu_of).sum()
    }
}

pub(super) fn plain_mirror(arbiter: &ArbiterHandle) -> Addr<Mirror> {
    Mirror::start_in_arbiter(arbiter, |_| Mirror::default())
}

/// A flock of a near and a far nest, with a bird on each.
pub(super) struct Pair {
    pub(super) flock: Flock,
    pub(super) near: BirdRef<Mirror>,
    pub(super) far: BirdRef<Mirror>,
    child: Child,
}

impl Pair {
    async fn start(key: &str) -> anyhow::Result<Self> {
        let flock = host(key, NEAR)?.join().await?;
        let child = far_nest(&flock, key)?;
        flock.ready(2, PATIENCE).await?;
        let near = placed_by_hash(&flock, std::process::id()).await?;
        let far = placed_by_hash(&flock, child.pid()).await?;
        Ok(Self { flock, near, far, child })
    }
}

/// Starts birds without a label until one runs in the process `pid`.
pub(super) async fn placed_by_hash(flock: &Flock, pid: u32) -> anyhow::Result<BirdRef<Mirror>> {
    for _ in 0..100 {
        let bird = flock.start::<Mirror>(&unused_name(), ()).await?;
        if bird.send(Pid).await? == pid {
            return Ok(bird);
        }
    }
    bail!("no bird was placed in the process {pid}")
}

pub(super) fn unused_name() -> String {
    format!("bird-{}", unused_id())
}

pub(super) fn unused_id() -> u64 {
    static NEXT: AtomicU64 = AtomicU64::new(1_000_000);
    NEXT.fetch_add(1, Ordering::Relaxed)
}

pub(super) fn new_key() -> anyhow::Result<String> {
    Ok(ClusterKey::generate()?.reveal())
}

/// A nest without species.
pub(super) fn nest(key: &str) -> anyhow::Result<Builder> {
    let nest = Flock::builder("width").bind("127.0.0.1:0").rebalancing(Rebalancing::Passive);
    Ok(if key.is_empty() { nest } else { nest.key(key.parse()?) })
}

/// A nest that can run all birds.
pub(super) fn host(key: &str, label: &str) -> anyhow::Result<Builder> {
    let nest = nest(key)?.label(label).species::<Mirror>().species::<Relay>();
    Ok(nest.species::<OnDemand>().species::<Mover>())
}

pub(super) fn address(flock: &Flock) -> anyhow::Result<String> {
    Ok(flock.address().context("the nest has no address")?.to_string())
}

/// Starts a process whose nest joins the flock of `seed`.
pub(super) fn far_nest(seed: &Flock, key: &str) -> anyhow::Result<Child> {
    Child::start_with(AS_FAR, &[(SEED, &address(seed)?), (KEY, key)])
}

/// Runs this program as the far nest, if `word` says so.
pub(crate) fn play(word: &str) -> Option<anyhow::Result<()>> {
    (word == AS_FAR).then(|| {
        end_with_the_parent()?;
        actix::System::new().block_on(async {
            let nest = host(&std::env::var(KEY)?, FAR)?.seeds([std::env::var(SEED)?]);
            let flock = nest.join().await?;
            println!("{}", address(&flock)?);
            std::future::pending().await
        })
    })
}
