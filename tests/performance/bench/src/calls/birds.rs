//! Sends calls to birds in another process. The calling nest runs no birds itself.

use std::future::Future;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use actix::{Actor as _, Addr, Recipient};
use anyhow::Context as _;
use flock_actix::calls::CallError;
use flock_actix::{BirdRef, Call, Flock, Router};
use tokio::sync::oneshot;

use super::echo::{Echo, FLOCK, Ping, Pong, StartPlainActor};
use super::meter::{CallCounts, Measured, Meter, SAMPLE};

/// How calls are made.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Face {
    /// The caller uses `bird.send(…)` on one of the nest's own threads, as a bird does when it
    /// calls another bird.
    Ref,
    /// The caller uses `bird.send(…)` in a `LocalSet` on a thread that doesn't belong to the nest,
    /// as the handlers of actix-web do.
    Outside,
    /// The caller uses `bird.send(…)` on tokio's multi-threaded runtime, as the handlers of axum do.
    Tokio,
    /// Like `Outside`, but the caller sends a message to the nest's [`Router`].
    Router,
    /// Like `Router`, with a router that runs on the caller's thread.
    OwnRouter,
    /// Like `Outside`, but all calls go to one plain actix actor, through a [`Recipient`] that the
    /// other process has sent.
    Recipient,
}

/// After bird `n`, a caller calls bird `n + STRIDE`. `STRIDE` is coprime with the number of birds,
/// so each caller reaches all of them.
pub(crate) const STRIDE: usize = 97;

/// The calling nest. It runs no birds itself, and holds references to the callee's birds.
#[derive(Debug)]
pub(crate) struct Caller {
    flock: Flock,
    pub(super) birds: Rc<[BirdRef<Echo>]>,
}

impl Caller {
    /// Joins the flock of the nest at address `at`, and starts `birds` birds on that nest.
    pub(crate) async fn join(at: &str, birds: usize) -> anyhow::Result<Self> {
        let flock = flock_tests::builder(FLOCK)?
            .name("caller")
            .seeds([at])
            .weight(0)
            .form_after(Duration::from_secs(60))
            .species::<Echo>()
            .join()
            .await?;
        let birds = start_birds(&flock, birds).await?;
        Ok(Self { flock, birds: birds.into() })
    }

    /// Runs `in_flight` concurrent callers. Each calls one bird after the other.
    pub(crate) async fn calls(
        &self,
        meter: &Meter,
        in_flight: usize,
        bytes: usize,
        birds: usize,
        face: Face,
    ) -> anyhow::Result<Measured> {
        let way = match face {
            Face::Router => Way::Router(self.flock.router()),
            Face::OwnRouter => Way::Router(Router::default().start()),
            Face::Recipient => {
                let bird = self.birds.first().context("no bird was started")?;
                Way::Recipient(bird.send(StartPlainActor).await?.recipient)
            }
            Face::Ref | Face::Outside | Face::Tokio => Way::Ref,
        };
        let birds = self.birds.get(..birds).context("fewer birds were started")?.to_vec();
        if face == Face::Tokio {
            return on_many_threads(meter, in_flight, bytes, birds.into(), way).await;
        }
        let meter = meter.clone();
        let run = move || async move {
            let counts = Rc::<CallCounts>::default();
            let birds: Rc<[BirdRef<Echo>]> = birds.into();
            let caller = |first| {
                let (birds, counts, way) = (birds.clone(), counts.clone(), way.clone());
                tokio::task::spawn_local(async move {
                    call_on(&birds, first, bytes, &counts, &way, in_flight == 1).await;
                })
            };
            let callers: Vec<_> = (0..in_flight).map(caller).collect();
            let measured = meter.measure(&counts).await?;
            for caller in callers {
                caller.await?;
            }
            Ok(measured)
        };
        if face == Face::Ref { self.on_a_worker(run).await } else { run().await }
    }

    /// Runs `run` on one of the nest's worker threads, to mimic a bird calling other birds.
    async fn on_a_worker<F: Future<Output = anyhow::Result<Measured>> + 'static>(
        &self,
        run: impl FnOnce() -> F + Send + 'static,
    ) -> anyhow::Result<Measured> {
        let worker =
            self.flock.arbiters().into_iter().next().context("the nest has no worker thread")?;
        let (tell, told) = oneshot::channel();
        worker.spawn_fn(move || {
            tokio::task::spawn_local(async move {
                // Sending fails only if nobody waits for the result.
                let _ = tell.send(run().await);
            });
        });
        told.await.context("the worker has ended")?
    }
}

pub(crate) async fn start_birds(flock: &Flock, birds: usize) -> anyhow::Result<Vec<BirdRef<Echo>>> {
    let names = (0..birds).map(|n| (format!("bird/account/{n:08}"), ()));
    Ok(flock.start_many::<Echo>(names).deadline(Duration::from_secs(60)).await.into_result()?)
}

/// Like [`Caller::calls`], on a multi-threaded runtime. Measures only the rate, including that of
/// the warm-up: counters that the threads share would slow them down.
async fn on_many_threads(
    meter: &Meter,
    in_flight: usize,
    bytes: usize,
    birds: Arc<[BirdRef<Echo>]>,
    way: Way,
) -> anyhow::Result<Measured> {
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    let (is_over, begun) = (Arc::new(AtomicBool::new(false)), Instant::now());
    let caller = |first: usize| {
        let (birds, is_over, way) = (birds.clone(), is_over.clone(), way.clone());
        runtime.spawn(async move {
            let (data, mut calls, mut failed) = (vec![7; bytes], 0, 0);
            while !is_over.load(Ordering::Relaxed) {
                let bird = &birds[(first + calls as usize * STRIDE) % birds.len()];
                calls += 1;
                let pong = way.call(bird, Ping { n: calls, data: data.clone() }).await;
                failed += u64::from(!pong.is_ok_and(|pong| pong.n == calls));
            }
            (calls, failed)
        })
    };
    let callers: Vec<_> = (0..in_flight).map(caller).collect();
    tokio::time::sleep(meter.total()).await;
    is_over.store(true, Ordering::Relaxed);
    let (mut calls, mut failed) = (0, 0);
    for caller in callers {
        let made = caller.await?;
        (calls, failed) = (calls + made.0, failed + made.1);
    }
    let rate = calls as f64 / begun.elapsed().as_secs_f64();
    runtime.shutdown_background();
    Ok(Measured { rate, failed, ..Measured::default() })
}

#[derive(Clone, Debug)]
enum Way {
    Ref,
    Router(Addr<Router>),
    /// Calls this actor in place of each bird.
    Recipient(Recipient<Ping>),
}

impl Way {
    async fn call(&self, to: &BirdRef<Echo>, ping: Ping) -> Result<Pong, CallError> {
        match self {
            Self::Ref => to.send(ping).await,
            Self::Router(router) => {
                let sent = router.send(Call::new(to, ping)).await;
                sent.unwrap_or(Err(CallError::Leaving))
            }
            Self::Recipient(actor) => actor.send(ping).await.map_err(|_| CallError::Interrupted),
        }
    }
}

async fn call_on(
    birds: &[BirdRef<Echo>],
    first: usize,
    bytes: usize,
    counts: &CallCounts,
    way: &Way,
    alone: bool,
) {
    let data = vec![7; bytes];
    let (mut at, mut calls) = (first % birds.len(), 0);
    while let Some(bird) = birds.get(at).filter(|_| !counts.is_over()) {
        calls += 1;
        let begun = (alone || calls % SAMPLE == 0).then(Instant::now);
        let ping = Ping { n: calls, data: data.clone() };
        match way.call(bird, ping).await {
            Ok(pong) if pong.n == calls && pong.data.len() == bytes => counts.add(1),
            _ => counts.fail(1),
        }
        if let Some(begun) = begun {
            counts.took(begun);
        }
        at = (at + STRIDE) % birds.len();
    }
}
