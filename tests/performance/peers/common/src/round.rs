//! One round of calls or casts, and its measurement.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use anyhow::ensure;
use tokio::sync::mpsc;

use crate::caller::{CASTERS, Caller, Tally};
use crate::usage::cpu_of;
use crate::{Found, Order, Way};

/// Duration of the warm-up before each measurement. It lets both processes adapt their batch sizes.
pub const WARM: Duration = Duration::from_millis(100);

/// How long to wait for outstanding replies after a round ends. Unanswered calls count as failed.
const PATIENCE: Duration = Duration::from_secs(10);

/// A cast counts as lost if none has arrived for this long.
const LOST_AFTER: Duration = Duration::from_secs(1);

pub(crate) async fn run(
    way: &impl Way,
    order: &Order,
    spawn: &impl Fn(Caller),
) -> anyhow::Result<Found> {
    ensure!(order.in_flight > 0, "in_flight must be at least 1");
    let tally = Arc::<Tally>::default();
    if order.casts {
        let earlier = way.arrived().await?;
        tally.done.store(earlier, Ordering::Relaxed);
        tally.sent.store(earlier, Ordering::Relaxed);
    }
    let callers = if order.casts { CASTERS } else { order.in_flight };
    let (end, mut ended) = mpsc::unbounded_channel();
    for _ in 0..callers {
        spawn(Caller { order: *order, tally: tally.clone(), end: end.clone() });
    }
    drop(end);
    let cpu = || anyhow::Ok((cpu_of(std::process::id())?, cpu_of(order.callee)?));
    tokio::time::sleep(WARM).await;
    tally.keep.store(true, Ordering::Relaxed);
    let (done, before, begun) = (tally.done.load(Ordering::Relaxed), cpu()?, Instant::now());
    tokio::time::sleep(Duration::try_from_secs_f64(order.seconds)?).await;
    let (took, after) = (begun.elapsed(), cpu()?);
    let done = tally.done.load(Ordering::Relaxed) - done;
    tally.over.store(true, Ordering::Relaxed);
    let mut nanos = Vec::new();
    let mut hung = callers as u64;
    while let Ok(Some(more)) = tokio::time::timeout(PATIENCE, ended.recv()).await {
        nanos.extend(more);
        hung -= 1;
    }
    let lost = if order.casts { lost(way, tally.sent.load(Ordering::Relaxed)).await? } else { 0 };
    nanos.sort_unstable();
    let at = |part: f64| {
        let last = nanos.len().saturating_sub(1);
        let nanos = nanos.get((last as f64 * part).round() as usize).copied();
        f64::from(nanos.unwrap_or_default()) / 1000.0
    };
    let each = |after: Duration, before: Duration| {
        after.saturating_sub(before).as_secs_f64() * 1e6 / done.max(1) as f64
    };
    Ok(Found {
        rate: done as f64 / took.as_secs_f64(),
        p50_us: at(0.5),
        p99_us: at(0.99),
        p999_us: at(0.999),
        caller_cpu_us: each(after.0, before.0),
        callee_cpu_us: each(after.1, before.1),
        failed: tally.failed.load(Ordering::Relaxed) + hung + lost,
    })
}

/// Waits for the casts that are still on their way. Returns how many of `sent` never arrive.
async fn lost(way: &impl Way, sent: u64) -> anyhow::Result<u64> {
    let mut arrived = 0;
    let mut since = Instant::now();
    while arrived < sent && since.elapsed() < LOST_AFTER {
        match tokio::time::timeout(PATIENCE, way.arrived()).await?? {
            more if more > arrived => (arrived, since) = (more, Instant::now()),
            _ => tokio::time::sleep(Duration::from_millis(1)).await,
        }
    }
    Ok(sent.saturating_sub(arrived))
}
