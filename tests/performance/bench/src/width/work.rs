//! Runs one row once.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use flock_actix::BirdRef;
use tokio::runtime::Handle;

use super::birds::Mirror;
use super::lives::{self, Life};
use super::messages::{Arrived, Load, Note, Ping};
use super::nests::Stage;
use super::ways::{CallWay, CastWay};
use crate::calls::casts::{CASTERS, settled};

/// What a row does.
pub(super) enum Work {
    /// Callers repeat a step until the time is over.
    Steps(Arc<Step>),
    /// Starts and stops this many birds in bulk.
    Bulk(usize),
    /// A nest leaves, and its birds move with states of this many bytes.
    Leave(usize),
}

pub(super) enum Step {
    Call(CallWay, Load),
    /// A window of casts, and a call that ends it. `counter` runs in the receivers' process.
    Window {
        way: CastWay,
        load: Load,
        counter: BirdRef<Mirror>,
    },
    Life(Life),
}

/// How many messages are in flight, and where their callers run.
#[derive(Clone)]
pub(super) struct Callers {
    pub(super) in_flight: usize,
    /// A multi-threaded runtime. `None` means the bench's own actix thread.
    pub(super) tokio: Option<Handle>,
}

/// The result of one run.
#[derive(Clone, Copy, Debug)]
pub(super) struct Outcome {
    pub(super) done: u64,
    /// What has failed, or has never arrived.
    pub(super) lost: u64,
    pub(super) took: Duration,
    /// The CPU time of all processes. It is unknown if threads end during the run.
    pub(super) cpu: Option<Duration>,
}

impl Outcome {
    pub(super) fn rate(&self) -> f64 {
        self.done as f64 / self.took.as_secs_f64()
    }

    pub(super) fn cpu_us(&self) -> f64 {
        self.cpu.unwrap_or_default().as_secs_f64() * 1e6 / self.done as f64
    }
}

impl Work {
    /// Whether the work takes as long as it needs, whatever the span is.
    pub(super) fn has_fixed_size(&self) -> bool {
        !matches!(self, Self::Steps(_))
    }

    /// Whether the work starts birds that it doesn't stop.
    pub(super) fn keeps_birds(&self) -> bool {
        matches!(self, Self::Steps(step) if matches!(**step, Step::Life(Life::OnDemand(_))))
    }

    pub(super) async fn run(
        &self,
        callers: &Callers,
        stage: &Stage,
        span: Duration,
    ) -> anyhow::Result<Outcome> {
        let cpu = stage.cpu()?;
        let begun = Instant::now();
        let (done, lost) = match self {
            Self::Steps(step) => steps(step, callers, span).await?,
            Self::Bulk(birds) => lives::bulk(&stage.keyed.flock, *birds).await,
            Self::Leave(bytes) => return lives::leave(*bytes).await,
        };
        let took = begun.elapsed();
        Ok(Outcome { done, lost, took, cpu: Some(stage.cpu()?.saturating_sub(cpu)) })
    }
}

/// Returns how much was done, and how much was lost. A cast counts once for each actor it reaches.
async fn steps(step: &Arc<Step>, callers: &Callers, span: Duration) -> anyhow::Result<(u64, u64)> {
    let Step::Window { way, counter, .. } = &**step else {
        return repeat(step, callers, callers.in_flight, span).await;
    };
    let earlier = counter.send(Arrived).await?;
    let (ended, failed) = repeat(step, callers, CASTERS, span).await?;
    let sent = (ended + failed) * callers.in_flight.div_ceil(CASTERS) as u64 * way.receivers();
    let arrived = settled(sent, async || Ok(counter.send(Arrived).await? - earlier)).await?;
    Ok((arrived, failed + sent.abs_diff(arrived)))
}

/// Repeats a step in this many tasks. Returns how often it has succeeded, and how often failed.
async fn repeat(
    step: &Arc<Step>,
    callers: &Callers,
    tasks: usize,
    span: Duration,
) -> anyhow::Result<(u64, u64)> {
    let is_over = Arc::new(AtomicBool::new(false));
    let spawn = |_| {
        let task = step.clone().until(is_over.clone(), callers.in_flight.div_ceil(tasks));
        match &callers.tokio {
            Some(runtime) => runtime.spawn(task),
            None => actix::spawn(task),
        }
    };
    let tasks: Vec<_> = (0..tasks).map(spawn).collect();
    // A thread instead of a timer, because the codec's steps never yield.
    std::thread::spawn(move || {
        std::thread::sleep(span);
        is_over.store(true, Ordering::Relaxed);
    });
    let mut all = (0, 0);
    for task in tasks {
        let (done, failed) = task.await?;
        all = (all.0 + done, all.1 + failed);
    }
    Ok(all)
}

impl Step {
    async fn until(self: Arc<Self>, is_over: Arc<AtomicBool>, window: usize) -> (u64, u64) {
        let mut done = 0;
        let mut failed = 0;
        loop {
            match self.take(done, window).await {
                Some(()) => done += 1,
                None => failed += 1,
            }
            if is_over.load(Ordering::Relaxed) {
                return (done, failed);
            }
        }
    }

    /// Returns `None` if the step has failed.
    async fn take(&self, n: u64, window: usize) -> Option<()> {
        match self {
            Self::Call(way, load) => {
                (way.call(Ping { n, load: load.clone() }).await?.n == n).then_some(())
            }
            Self::Window { way, load, .. } => {
                (0..window).for_each(|_| way.cast(Note(Some(load.clone()))));
                way.end_window().await
            }
            Self::Life(life) => life.live().await,
        }
    }
}
