//! Sends the queue for one nest, one batch at a time.
//!
//! A task on the data thread awaits each acknowledgement, repeats batches, and sends what has been queued meanwhile.
//! If no batch is in flight, the thread that queues an item sends it itself, which saves the wake-up of that task.
//! In a burst it wakes the task instead, so that the next items share the batch.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use flock_proto::NestName;
use tokio::time::{sleep, timeout};

use crate::base::runtime::backoff::Backoff;
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::recipients::batch::{Batch, newest_member};
use crate::cluster::delivery::recipients::peer::{OwnTurn, Peer};
use crate::cluster::delivery::recipients::wire::{Ack, Id, Item};

/// How often an empty batch asks whether the other nest is still the same process.
const HEARTBEAT: Duration = Duration::from_secs(2);

/// The pauses between the attempts at one batch.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_millis(400));

/// Makes the first attempt on the current thread, and leaves the rest to the queue's task.
pub(super) fn send_now(plane: &Arc<DataPlane>, to: &NestName, turn: OwnTurn) {
    let OwnTurn { queue, mut batch, task } = turn;
    if let Some(receiver) = newest_member(plane, to) {
        batch.send(plane, to, receiver);
    }
    let ack = batch.attempt.clone();
    plane.recipients.peers.with(to, |peer| (peer.id == queue).then(|| peer.end_turn(batch)));
    if ack.is_none_or(|ack| ack.poll_end(&Context::from_waker(&task)).is_ready()) {
        task.wake();
    }
}

pub(super) struct Sender {
    plane: Arc<DataPlane>,
    to: NestName,
    queue: Id,
}

impl Sender {
    pub(super) const fn new(plane: Arc<DataPlane>, to: NestName, peer: &Peer) -> Self {
        Self { plane, to, queue: peer.id }
    }

    pub(super) async fn run(self) {
        while self.send_next().await.is_some() {}
    }

    /// `None` once the queue is gone.
    async fn send_next(&self) -> Option<()> {
        let mut batch = match timeout(HEARTBEAT, self.next_batch(false)).await {
            Ok(batch) => batch,
            Err(_) => self.next_batch(true).await,
        }?;
        let their_queue = self.deliver(&mut batch).await?;
        let recipients = &self.plane.recipients;
        let now = self.plane.now();
        if self.with_peer(|peer| peer.on_ack(&batch.items, their_queue, now))? {
            for actor in recipients.registry.proxies_for(&self.to) {
                recipients.peers.send_if_known(&self.to, Item::Watch(actor));
            }
        }
        recipients.peers.has_ack.notify_waiters();
        Some(())
    }

    fn next_batch(&self, may_be_empty: bool) -> impl Future<Output = Option<Batch>> {
        poll_fn(move |cx| {
            let batch = self.with_peer(|peer| peer.poll_batch(cx, may_be_empty));
            batch.map_or(Poll::Ready(None), |batch| batch.map(Some))
        })
    }

    /// Repeats a batch until it is acknowledged. Returns the id of the other nest's queue.
    async fn deliver(&self, batch: &mut Batch) -> Option<Id> {
        let mut backoff = BACKOFF;
        loop {
            // Don't repeat a batch after a long freeze of this process. The receiver may have forgotten it, and
            // would handle it twice.
            let now = self.plane.now();
            if batch.attempt.is_none()
                && !self.with_peer(|peer| peer.is_unresponsive(now))?
                && let Some(receiver) = newest_member(&self.plane, &self.to)
            {
                batch.send(&self.plane, &self.to, receiver);
            }
            if let Some(ack) = batch.attempt.take() {
                match poll_fn(|cx| ack.poll(cx)).await {
                    Ok(Ack(their_queue)) => return Some(their_queue),
                    Err(error) => tracing::trace!(to = %self.to, "a batch is repeated: {error}"),
                }
            } else {
                // Nothing was sent, so the next look burdens nobody.
                backoff = BACKOFF;
            }
            sleep(backoff.advance()).await;
        }
    }

    fn with_peer<R>(&self, then: impl FnOnce(&mut Peer) -> R) -> Option<R> {
        let peers = &self.plane.recipients.peers;
        peers.with(&self.to, |peer| (peer.id == self.queue).then(|| then(peer)))?
    }
}
