//! Sends casts to birds in another process, and counts those that arrive.
//!
//! The programs for other libraries use the same method: see `tests/performance/peers/common`.

use std::cell::Cell;
use std::rc::Rc;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use flock_actix::BirdRef;

use super::birds::{Caller, STRIDE};
use super::echo::{Arrived, Echo, Note};
use super::meter::{CallCounts, Measured, Meter};

/// Casts have two senders, so that one sends while the other waits for the end of its window.
pub(crate) const CASTERS: usize = 2;

/// A cast counts as lost if none has arrived for this long.
const LOST_AFTER: Duration = Duration::from_secs(1);

impl Caller {
    /// Sends casts, at most `in_flight` at a time. Lost casts count as failed.
    pub(crate) async fn casts(
        &self,
        meter: &Meter,
        in_flight: usize,
        bytes: usize,
    ) -> anyhow::Result<Measured> {
        let counter = self.birds.first().context("no bird was started")?;
        let earlier = counter.send(Arrived).await?;
        let round = Rc::new(Round {
            birds: self.birds.clone(),
            data: vec![7; bytes],
            window: in_flight.div_ceil(CASTERS) as u64,
            counts: Rc::default(),
            sent: Cell::new(earlier),
            arrived: Cell::new(earlier),
        });
        let cast_on = |first| tokio::task::spawn_local(round.clone().cast_on(first));
        let casters: Vec<_> = (0..CASTERS).map(cast_on).collect();
        let mut measured = meter.measure(&round.counts).await?;
        for caster in casters {
            caster.await?;
        }
        let sent = round.sent.get();
        let arrived = settled(sent, async || Ok(counter.send(Arrived).await?)).await?;
        measured.failed += sent.abs_diff(arrived);
        Ok(measured)
    }
}

/// What the senders share.
struct Round {
    birds: Rc<[BirdRef<Echo>]>,
    data: Vec<u8>,
    window: u64,
    counts: Rc<CallCounts>,
    /// The count that the callee reaches if no cast is lost.
    sent: Cell<u64>,
    /// The callee's latest count.
    arrived: Cell<u64>,
}

impl Round {
    /// Sends a window of casts to one bird after the other. Each ends with a call for the count.
    async fn cast_on(self: Rc<Self>, mut at: usize) {
        while let Some(bird) = self.birds.get(at).filter(|_| !self.counts.is_over()) {
            let first = self.sent.replace(self.sent.get() + self.window);
            for n in first..first + self.window {
                bird.do_send(Note { n, data: self.data.clone() });
            }
            if let Ok(arrived) = bird.send(Arrived).await {
                self.counts.add(arrived.saturating_sub(self.arrived.get()));
                self.arrived.update(|known| known.max(arrived));
            } else {
                self.counts.fail(1);
                // If calls fail immediately, this loop would otherwise starve other tasks.
                tokio::task::yield_now().await;
            }
            at = (at + STRIDE) % self.birds.len();
        }
    }
}

/// Waits until the receiver's count of casts reaches `sent` or stops rising. Returns that count.
pub(crate) async fn settled(
    sent: u64,
    count: impl AsyncFn() -> anyhow::Result<u64>,
) -> anyhow::Result<u64> {
    let mut arrived = 0;
    let mut since = Instant::now();
    while arrived < sent && since.elapsed() < LOST_AFTER {
        match count().await? {
            more if more > arrived => (arrived, since) = (more, Instant::now()),
            _ => tokio::time::sleep(Duration::from_millis(1)).await,
        }
    }
    Ok(arrived)
}
