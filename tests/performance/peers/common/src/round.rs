//! One round of calls, and its measurement.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::ensure;
use tokio::sync::mpsc;

use crate::usage::cpu_of;
use crate::{Call, Found, Order, Task};

/// Duration of the warm-up before each measurement. It lets both processes adapt their batch sizes.
pub const WARM: Duration = Duration::from_millis(100);

/// With several callers, latency is sampled: one call in this many is recorded.
const SAMPLE: u64 = 16;

/// How long to wait for outstanding replies after a round ends. Unanswered calls count as failed.
const PATIENCE: Duration = Duration::from_secs(10);

/// What all callers of a round share.
#[derive(Debug, Default)]
struct Tally {
    done: AtomicU64,
    failed: AtomicU64,
    /// Whether latencies are recorded. True after the warm-up.
    keep: AtomicBool,
    over: AtomicBool,
}

pub(crate) async fn run(
    way: &impl Call,
    order: &Order,
    spawn: &impl Fn(Task),
) -> anyhow::Result<Found> {
    ensure!(order.in_flight > 0, "in_flight must be at least 1");
    let tally = Arc::<Tally>::default();
    let (end, mut ended) = mpsc::unbounded_channel();
    for _ in 0..order.in_flight {
        let (way, order, tally, end) = (way.clone(), *order, tally.clone(), end.clone());
        spawn(Box::pin(async move {
            let nanos = call_on(&way, &order, &tally).await;
            // Sending fails if the round has already timed out waiting for this caller.
            let _ = end.send(nanos);
        }));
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
    let (mut nanos, mut hung) = (Vec::new(), order.in_flight as u64);
    while let Ok(Some(more)) = tokio::time::timeout(PATIENCE, ended.recv()).await {
        nanos.extend(more);
        hung -= 1;
    }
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
        failed: tally.failed.load(Ordering::Relaxed) + hung,
    })
}

/// Makes calls until the round is over. Returns the recorded latencies in nanoseconds.
async fn call_on(way: &impl Call, order: &Order, tally: &Tally) -> Vec<u32> {
    let data = vec![7; order.bytes];
    let (mut nanos, mut calls) = (Vec::new(), 0);
    while !tally.over.load(Ordering::Relaxed) {
        calls += 1;
        let looked_at = order.in_flight == 1 || calls % SAMPLE == 0;
        let begun = (looked_at && tally.keep.load(Ordering::Relaxed)).then(Instant::now);
        match way.call(calls, data.clone()).await {
            Ok((n, data)) if n == calls && data.len() == order.bytes => {
                tally.done.fetch_add(1, Ordering::Relaxed);
            }
            _ => {
                tally.failed.fetch_add(1, Ordering::Relaxed);
                // Yield explicitly. If calls fail immediately, this loop would otherwise starve
                // other tasks.
                tokio::task::yield_now().await;
            }
        }
        if let Some(begun) = begun {
            nanos.push(u32::try_from(begun.elapsed().as_nanos()).unwrap_or(u32::MAX));
        }
    }
    nanos
}
