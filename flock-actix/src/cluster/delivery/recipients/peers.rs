//! The queues for all other nests. Each exists from its first use until its nest has ended.

use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use flock_proto::{NestName, Time};
use tokio::sync::Notify;

use crate::base::collections::SortedMap;
use crate::base::error::CallError;
use crate::base::runtime::lock;
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::recipients::endpoints::Caller;
use crate::cluster::delivery::recipients::groups::wire::Calls;
use crate::cluster::delivery::recipients::peer::{Full, Peer};
use crate::cluster::delivery::recipients::sender::{self, Sender};
use crate::cluster::delivery::recipients::wire::{Failure, GroupName, Id, Item, Outcome, Question};
use crate::cluster::delivery::recipients::{new_id, warn};

/// Far more than a flock has nests. The names come from received values.
const MAX_PEERS: usize = 4096;

/// How long a move waits for a nest that doesn't acknowledge. That outlasts a pause after which the nest is still a member.
const FLUSH_WITHIN: Duration = Duration::from_secs(5);

const PRUNE_CALLS_EVERY: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(crate) struct Peers {
    by_name: Mutex<SortedMap<NestName, Peer>>,
    pub(super) has_ack: Notify,
    pruned_calls: Mutex<Time>,
}

impl Peers {
    pub(super) fn send(
        &self,
        plane: &Arc<DataPlane>,
        to: &NestName,
        item: Item,
    ) -> Result<(), Full> {
        self.with_new_and_send(plane, to, |peer| peer.enqueue(item))?
    }

    /// Sends the outcome of a call that has come from the nest `to`.
    pub(super) fn answer(&self, plane: &Arc<DataPlane>, to: &NestName, call: Id, outcome: Outcome) {
        let turn = self.with(to, |peer| {
            if peer.enqueue(Item::Answer(call, outcome)).is_err() {
                plane.losses.lose_answer(to);
                let _ = peer.enqueue(Item::Answer(call, Err(CallError::OutcomeUnknown.into())));
            }
            peer.take_turn(|| plane.now())
        });
        if let Some(turn) = turn.flatten() {
            sender::send_now(plane, to, turn);
        }
    }

    pub(super) fn send_if_known(&self, to: &NestName, item: Item) {
        self.with(to, |peer| peer.push(item));
    }

    pub(super) fn call(
        &self,
        plane: &Arc<DataPlane>,
        to: &NestName,
        question: Question,
        caller: Box<dyn Caller>,
    ) {
        let mut refused = Some(caller);
        let _ = self.with_new_and_send(plane, to, |peer| {
            // The id is made under the lock, so that the ids grow along the queue.
            let call = new_id(plane);
            if peer.enqueue(Item::Call(call, question)).is_ok() {
                peer.start_deadline(|| plane.now());
                peer.calls.extend(refused.take().map(|caller| (call, caller)));
            }
        });
        if let Some(caller) = refused {
            caller.finish(plane, Err(CallError::Overloaded.into()));
        }
    }

    /// Calls these members of another nest with one copy of the message, unless their ids don't fit beside it.
    pub(crate) fn call_members(
        &self,
        plane: &Arc<DataPlane>,
        to: &NestName,
        group: &GroupName,
        mut callers: Vec<(Id, Box<dyn Caller>)>,
        message: &Bytes,
        within: Duration,
    ) {
        if callers.is_empty() {
            return;
        }
        let _ = self.with_new(plane, to, |peer| {
            while !callers.is_empty() {
                let next = callers.iter().take(Calls::room_beside(message));
                let members: Vec<_> = next.map(|(member, _)| (new_id(plane), *member)).collect();
                let (group, message) = (group.clone(), message.clone());
                let calls = Calls { group, members: members.clone(), message, within };
                if peer.push(Item::Calls(Box::new(calls))).is_err() {
                    break;
                }
                peer.start_deadline(|| plane.now());
                let sent = callers.drain(..members.len()).zip(members);
                peer.calls.extend(sent.map(|((_, caller), (call, _))| (call, caller)));
            }
        });
        for (_, refused) in callers {
            refused.finish(plane, Err(CallError::Overloaded.into()));
        }
    }

    pub(super) fn take_call(&self, nest: &NestName, call: Id) -> Option<Box<dyn Caller>> {
        self.with(nest, |peer| peer.calls.remove(&call))?
    }

    pub(super) fn with<R>(&self, nest: &NestName, then: impl FnOnce(&mut Peer) -> R) -> Option<R> {
        lock(&self.by_name).get_mut(nest).map(then)
    }

    /// Like [`Self::with`], but makes the queue if there is none.
    pub(super) fn with_new<R>(
        &self,
        plane: &Arc<DataPlane>,
        nest: &NestName,
        then: impl FnOnce(&mut Peer) -> R,
    ) -> Result<R, Full> {
        let mut peers = lock(&self.by_name);
        if let Some(peer) = peers.get_mut(nest) {
            return Ok(then(peer));
        }
        if plane.is_closed() || peers.len() >= MAX_PEERS {
            return Err(Full);
        }
        let peer = peers.entry(nest.clone()).or_insert(Peer::new(
            new_id(plane),
            plane.now(),
            &plane.settings.messages,
        ));
        plane.spawn(Sender::new(plane.clone(), nest.clone(), peer).run());
        Ok(then(peer))
    }

    /// Like [`Self::with_new`]. If no batch is in flight, this thread then sends what `enqueue` has queued.
    fn with_new_and_send<R>(
        &self,
        plane: &Arc<DataPlane>,
        nest: &NestName,
        enqueue: impl FnOnce(&mut Peer) -> R,
    ) -> Result<R, Full> {
        let (result, turn) =
            self.with_new(plane, nest, |peer| (enqueue(peer), peer.take_turn(|| plane.now())))?;
        if let Some(turn) = turn {
            sender::send_now(plane, nest, turn);
        }
        Ok(result)
    }

    /// Waits until the members have all that is queued for them now. A bird does so before it moves, so that the
    /// messages from its next nest don't overtake these.
    pub(crate) async fn flush(&self, plane: &DataPlane) {
        self.flush_within(plane, FLUSH_WITHIN).await;
    }

    /// Returns `false` if the time is up.
    pub(crate) async fn flush_within(&self, plane: &DataPlane, within: Duration) -> bool {
        let view = plane.view();
        let is_member = |nest: &NestName| view.members().iter().any(|member| member.name == *nest);
        let behind: Vec<_> = lock(&self.by_name)
            .iter()
            .filter(|(nest, peer)| peer.acknowledged < peer.queued && is_member(nest))
            .map(|(nest, peer)| (nest.clone(), peer.queued))
            .collect();
        behind.is_empty()
            || Box::pin(tokio::time::timeout(within, self.acknowledged(behind))).await.is_ok()
    }

    async fn acknowledged(&self, counts: Vec<(NestName, u64)>) {
        for (nest, count) in counts {
            loop {
                let next_ack = pin!(self.has_ack.notified());
                if self.with(&nest, |peer| peer.acknowledged >= count).unwrap_or(true) {
                    break;
                }
                next_ack.await;
            }
        }
    }

    /// Gives up the nests that have ended, and forgets the calls for which nobody waits.
    pub(super) fn sweep(&self, plane: &Arc<DataPlane>, now: Time) {
        let mut pruned = lock(&self.pruned_calls);
        let prunes = now >= *pruned + PRUNE_CALLS_EVERY;
        if prunes {
            *pruned = now;
        }
        let mut ended = Vec::new();
        let mut unsent = Vec::new();
        lock(&self.by_name).retain(|nest, peer| {
            if prunes {
                peer.calls.retain(|_, caller| caller.is_waiting());
            }
            let is_unresponsive = peer.is_unresponsive(now);
            let is_over =
                is_unresponsive || plane.recipients.departures.has_ended(nest, peer.process);
            if is_over {
                unsent.extend(peer.take_unsent_calls());
                // A nest that has left has no members, so nobody misses its broadcasts.
                let has_left = plane.recipients.departures.has_left(nest);
                let lost = peer.casts + if has_left { 0 } else { peer.broadcasts };
                ended.push((nest.clone(), lost, is_unresponsive));
            }
            !is_over
        });
        for caller in unsent {
            caller.finish(plane, Err(Failure::Gone));
        }
        for (nest, casts, is_unresponsive) in ended {
            self.has_ack.notify_waiters();
            plane.recipients.registry.give_up(&nest);
            let why = "that nest has ended before it had acknowledged them";
            plane.losses.lose_casts(
                casts,
                format_args!(
                    "up to {casts} messages to recipients or groups on {nest} are lost: {why}"
                ),
            );
            if is_unresponsive {
                let effect = "its recipients are disconnected";
                warn(
                    plane,
                    &format_args!("the nest {nest} hasn't answered for too long: {effect}"),
                );
            }
        }
    }

    /// How many calls wait for their answers.
    pub(crate) fn open_calls(&self) -> usize {
        lock(&self.by_name).values().map(|peer| peer.calls.len()).sum()
    }

    /// Returns how many casts and broadcasts may not have arrived.
    pub(super) fn close(&self) -> usize {
        let peers = std::mem::take(&mut *lock(&self.by_name));
        peers.values().map(|peer| peer.casts + peer.broadcasts).sum()
    }
}
