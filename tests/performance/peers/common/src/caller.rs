//! Sends calls or casts until a round is over.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Instant;

use tokio::sync::mpsc;

use crate::{Order, Way};

/// With several callers, latency is sampled: one call in this many is recorded.
const SAMPLE: u64 = 16;

/// Casts have two senders, so that one sends while the other waits for the end of its window.
pub(crate) const CASTERS: usize = 2;

/// One of the concurrent callers of a round.
#[derive(Debug)]
pub struct Caller {
    pub(crate) order: Order,
    pub(crate) tally: Arc<Tally>,
    /// Takes the recorded latencies when the caller ends.
    pub(crate) end: mpsc::UnboundedSender<Vec<u32>>,
}

impl Caller {
    /// Sends messages until the round is over.
    pub async fn run(self, way: &impl Way) {
        let nanos = if self.order.casts {
            cast_on(way, &self.order, &self.tally).await;
            Vec::new()
        } else {
            call_on(way, &self.order, &self.tally).await
        };
        // Sending fails if the round has already timed out waiting for this caller.
        let _ = self.end.send(nanos);
    }
}

/// What all callers of a round share.
#[derive(Debug, Default)]
pub(crate) struct Tally {
    /// The answered calls, or the callee's latest count of casts.
    pub(crate) done: AtomicU64,
    /// The count that the callee reaches if no cast is lost.
    pub(crate) sent: AtomicU64,
    pub(crate) failed: AtomicU64,
    /// Whether latencies are recorded. True after the warm-up.
    pub(crate) keep: AtomicBool,
    pub(crate) over: AtomicBool,
}

impl Tally {
    async fn fail(&self) {
        self.failed.fetch_add(1, Ordering::Relaxed);
        // If messages fail immediately, their caller would otherwise starve other tasks.
        tokio::task::yield_now().await;
    }
}

/// Makes calls until the round is over. Returns the recorded latencies in nanoseconds.
async fn call_on(way: &impl Way, order: &Order, tally: &Tally) -> Vec<u32> {
    let data = vec![7; order.bytes];
    let mut nanos = Vec::new();
    let mut calls = 0;
    while !tally.over.load(Ordering::Relaxed) {
        calls += 1;
        let looked_at = order.in_flight == 1 || calls % SAMPLE == 0;
        let begun = (looked_at && tally.keep.load(Ordering::Relaxed)).then(Instant::now);
        match way.call(calls, data.clone()).await {
            Ok((n, data)) if n == calls && data.len() == order.bytes => {
                tally.done.fetch_add(1, Ordering::Relaxed);
            }
            _ => tally.fail().await,
        }
        if let Some(begun) = begun {
            nanos.push(u32::try_from(begun.elapsed().as_nanos()).unwrap_or(u32::MAX));
        }
    }
    nanos
}

/// Sends windows of casts until the round is over. Each window ends with a call for the count.
async fn cast_on(way: &impl Way, order: &Order, tally: &Tally) {
    let data = vec![7; order.bytes];
    let window = order.in_flight.div_ceil(CASTERS) as u64;
    while !tally.over.load(Ordering::Relaxed) {
        let first = tally.sent.fetch_add(window, Ordering::Relaxed);
        for n in first..first + window {
            // A refused cast never arrives, and so counts as lost.
            let _ = way.cast(n, data.clone()).await;
        }
        if let Ok(arrived) = way.arrived().await {
            tally.done.fetch_max(arrived, Ordering::Relaxed);
        } else {
            tally.fail().await;
        }
    }
}
