//! The task that sends the queue for one nest, one batch at a time.

use std::sync::Arc;
use std::time::Duration;

use flock_proto::{NestId, NestName, Via};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout_at};

use crate::base::error::CallError;
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::recipients::new_id;
use crate::cluster::delivery::recipients::peer::Peer;
use crate::cluster::delivery::recipients::wire::{
    self, Ack, BATCH, Failure, Head, Id, Item, Question,
};

/// How often an empty batch asks whether the other nest is still the same process.
const HEARTBEAT: Duration = Duration::from_secs(2);

const ACK_WITHIN: Duration = Duration::from_secs(5);

/// The lowest expected throughput, in bytes per second. A large batch gets the time that it needs at this rate, or
/// each repeat would be late, too.
const SLOWEST_LINK: u64 = 128 << 10;

const RETRY_AFTER: Duration = Duration::from_millis(50);

pub(super) struct Sender {
    plane: Arc<DataPlane>,
    to: NestName,
    queue: Id,
    has_items: Arc<Notify>,
    /// The incarnation that has turned out to run a version without recipients. It isn't asked again.
    old_nest: Option<NestId>,
}

impl Sender {
    pub(super) fn new(plane: Arc<DataPlane>, to: NestName, peer: &Peer) -> Self {
        Self { plane, to, queue: peer.id, has_items: peer.has_items.clone(), old_nest: None }
    }

    pub(super) async fn run(mut self) {
        while self.send_next().await.is_some() {}
    }

    /// `None` once the queue is gone.
    async fn send_next(&mut self) -> Option<()> {
        let heartbeat = Instant::now() + HEARTBEAT;
        while self.with_peer(|peer| peer.is_empty())?
            && timeout_at(heartbeat, self.has_items.notified()).await.is_ok()
        {}
        let items = self.with_peer(Peer::take_batch)?;
        let their_queue = self.deliver(&items).await?;
        let recipients = &self.plane.recipients;
        let now = self.plane.now();
        if self.with_peer(|peer| peer.on_ack(&items, their_queue, now))? {
            for actor in recipients.registry.proxies_for(&self.to) {
                recipients.peers.send_if_known(&self.to, Item::Watch(actor));
            }
        }
        recipients.peers.has_ack.notify_waiters();
        Some(())
    }

    /// Repeats a batch until it is acknowledged. Returns the id of the other nest's queue.
    async fn deliver(&mut self, items: &[Item]) -> Option<Id> {
        let plane = self.plane.clone();
        let mut encoded: Option<(NestId, Vec<u8>)> = None;
        loop {
            // Don't repeat a batch after a long freeze of this process. The receiver may have forgotten it, and
            // would handle it twice.
            let now = plane.now();
            if !self.with_peer(|peer| peer.is_unresponsive(now))?
                && let Some((nest, via)) = self.member()
            {
                if self.old_nest == Some(nest) {
                    let is_first_receiver = encoded.is_none_or(|(first, _)| first == nest);
                    return Some(self.answer_for_old_nest(nest, items, is_first_receiver));
                }
                let (_, body) = encoded.get_or_insert_with(|| (nest, self.encode(items, nest)));
                let within = ACK_WITHIN + Duration::from_secs(body.len() as u64 / SLOWEST_LINK);
                match plane.call_service(nest, BATCH, body, within).await {
                    Ok(Ack::Handled(their_queue)) => return Some(their_queue),
                    // Over a relay, these may come from the relay.
                    Ok(Ack::WrongNest) | Err(CallError::NoSuchBird) if via != Via::Link => {}
                    Ok(Ack::WrongNest) | Err(CallError::NoSuchBird | CallError::NotHeard) => {
                        self.old_nest = Some(nest);
                    }
                    Err(error) => tracing::trace!(to = %self.to, "a batch is repeated: {error}"),
                }
            }
            sleep(RETRY_AFTER).await;
        }
    }

    fn encode(&self, items: &[Item], first_receiver: NestId) -> Vec<u8> {
        let from = self.plane.name.clone();
        let head = Head { from, to: self.to.clone(), batch: new_id(&self.plane), first_receiver };
        wire::encode_batch(&head, items)
    }

    fn member(&self) -> Option<(NestId, Via)> {
        let view = self.plane.members.load();
        let newest = view.members().iter().rfind(|member| member.name == self.to)?;
        Some((newest.id, newest.via))
    }

    /// A nest up to version 0.1.6 has no recipients and no members of groups.
    fn answer_for_old_nest(&self, nest: NestId, items: &[Item], is_first_receiver: bool) -> Id {
        let recipients = &self.plane.recipients;
        for item in items {
            match *item {
                Item::Watch(actor) => recipients.registry.on_ended(&self.to, actor),
                Item::Call(call, ref question)
                    if let Some(caller) = recipients.peers.take_call(&self.to, call) =>
                {
                    // After a rollback, the process before may have handled the call.
                    let is_unhandled =
                        is_first_receiver || matches!(question, Question::Members(_));
                    let failure =
                        if is_unhandled { Failure::Gone } else { CallError::OutcomeUnknown.into() };
                    caller.finish(&self.plane, Err(failure));
                }
                _ => {}
            }
        }
        Id(nest, 0)
    }

    fn with_peer<R>(&self, then: impl FnOnce(&mut Peer) -> R) -> Option<R> {
        let peers = &self.plane.recipients.peers;
        peers.with(&self.to, |peer| (peer.id == self.queue).then(|| then(peer)))?
    }
}
