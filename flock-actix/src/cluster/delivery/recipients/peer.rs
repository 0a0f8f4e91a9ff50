//! The queue and the open calls for one other nest.

use std::collections::VecDeque;
use std::mem;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use flock_proto::{NestId, Time};

use crate::base::collections::SortedMap;
use crate::cluster::delivery::recipients::GIVE_UP_AFTER;
use crate::cluster::delivery::recipients::batch::Batch;
use crate::cluster::delivery::recipients::endpoints::Caller;
use crate::cluster::delivery::recipients::wire::{Id, Item, MAX_ITEMS, Question};
use crate::cluster::memory::messages::{MessageBudget, QueueCharge};

/// Only a batch with a single item is larger.
const MAX_BATCH_BYTES: usize = 1 << 20;

/// The receiver handles a batch without a pause, and each broadcast may have thousands of members there.
const BATCH_BROADCASTS: usize = 64;

pub(crate) struct Full;

/// Who sends the next batch.
enum Turn {
    /// The queue's task is sending one, or has been woken for that.
    Task,
    /// None is in flight, so any thread may send the next.
    Free,
    /// Another thread has an [`OwnTurn`].
    Taken,
    /// That thread has made its attempt. The task takes over.
    Sent(Batch),
}

/// The duty to send this batch, and then to call [`Peer::end_turn`].
#[must_use]
pub(super) struct OwnTurn {
    pub(super) queue: Id,
    pub(super) batch: Batch,
    /// Must be woken when the attempt has its outcome.
    pub(super) task: Waker,
}

pub(super) struct Peer {
    /// Identifies this queue.
    pub(super) id: Id,
    turn: Turn,
    /// Whether the last batch had several items. The next item is then left to the task, so that more can join it.
    /// If it went alone, the others would wait for its acknowledgement.
    is_busy: bool,
    /// Wakes the task that sends the queue.
    task: Waker,
    pub(super) calls: SortedMap<Id, Box<dyn Caller>>,
    queue: VecDeque<Item>,
    /// The deadlines of the items in the queue, by the number of items that were queued before each.
    deadlines: VecDeque<(u64, Time)>,
    /// An estimate from `Item::size`.
    size: usize,
    charge: QueueCharge,
    /// How many items were ever queued, how many were taken for a batch, and how many were acknowledged.
    pub(super) queued: u64,
    taken: u64,
    pub(super) acknowledged: u64,
    /// The casts and the broadcasts in the queue and in the unacknowledged batch.
    pub(super) casts: usize,
    pub(super) broadcasts: usize,
    /// The newest process of this name from which a recipient or a batch has come.
    pub(super) process: NestId,
    last_ack: Time,
    /// The id of the peer's queue for this nest.
    their_queue: Option<Id>,
    last_acknowledged_call: Option<Id>,
}

impl Peer {
    pub(super) fn new(id: Id, now: Time, budget: &Arc<MessageBudget>) -> Self {
        Self {
            id,
            turn: Turn::Task,
            is_busy: false,
            task: Waker::noop().clone(),
            calls: SortedMap::new(),
            queue: VecDeque::new(),
            deadlines: VecDeque::new(),
            size: 0,
            charge: QueueCharge::new(budget),
            queued: 0,
            taken: 0,
            acknowledged: 0,
            casts: 0,
            broadcasts: 0,
            process: NestId(0),
            last_ack: now,
            their_queue: None,
            last_acknowledged_call: None,
        }
    }

    /// Queues an item for the task.
    pub(super) fn push(&mut self, item: Item) -> Result<(), Full> {
        self.enqueue(item)?;
        self.wake_if_free();
        Ok(())
    }

    /// Follows [`Self::enqueue`]. Returns a batch if the current thread is to send it, and else leaves that to the task.
    pub(super) fn take_turn(&mut self, now: impl FnOnce() -> Time) -> Option<OwnTurn> {
        if !matches!(self.turn, Turn::Free) || self.is_busy || self.is_unresponsive(now()) {
            self.wake_if_free();
            return None;
        }
        self.turn = Turn::Taken;
        Some(OwnTurn { queue: self.id, batch: self.take_batch(), task: self.task.clone() })
    }

    pub(super) fn end_turn(&mut self, batch: Batch) {
        self.turn = Turn::Sent(batch);
    }

    /// Gives the task its next batch. While it waits, other threads may take turns.
    pub(super) fn poll_batch(&mut self, cx: &Context<'_>, may_be_empty: bool) -> Poll<Batch> {
        self.turn = match mem::replace(&mut self.turn, Turn::Task) {
            Turn::Sent(batch) => return Poll::Ready(batch),
            Turn::Taken => Turn::Taken,
            _ if may_be_empty || !self.queue.is_empty() => return Poll::Ready(self.take_batch()),
            _ => Turn::Free,
        };
        self.task.clone_from(cx.waker());
        Poll::Pending
    }

    fn wake_if_free(&mut self) {
        if matches!(self.turn, Turn::Free) {
            self.turn = Turn::Task;
            self.task.wake_by_ref();
        }
    }

    pub(super) fn enqueue(&mut self, item: Item) -> Result<(), Full> {
        let (budget, is_cast) =
            (&self.charge.budget, matches!(item, Item::Cast(..) | Item::Broadcast(_)));
        let is_full =
            self.size >= budget.link || (self.size >= MAX_BATCH_BYTES && !budget.has_room(is_cast));
        if is_full && item.payload().is_some() {
            return Err(Full);
        }
        if let Item::Watch(actor) = item {
            self.note_process(actor);
        }
        self.size += item.size();
        self.charge.set(self.size);
        self.queued += 1;
        self.casts += usize::from(matches!(item, Item::Cast(..)));
        self.broadcasts += usize::from(matches!(item, Item::Broadcast(_)));
        self.queue.push_back(item);
        Ok(())
    }

    /// Makes the deadline of the item that was just queued count from now, if it has one.
    pub(super) fn start_deadline(&mut self, now: impl FnOnce() -> Time) {
        if let Some(within) = self.queue.back_mut().and_then(Item::within_mut) {
            self.deadlines.push_back((self.queued - 1, now() + *within));
        }
    }

    pub(super) fn note_process(&mut self, Id(process, _): Id) {
        self.process = self.process.max(process);
    }

    /// Takes the items for the next batch, without the calls for which nobody waits any more.
    fn take_batch(&mut self) -> Batch {
        let mut batch = Vec::with_capacity(self.queue.len().min(MAX_ITEMS));
        let mut deadlines = Vec::new();
        let mut size = 0;
        let mut broadcasts = 0;
        while batch.len() < MAX_ITEMS
            && broadcasts < BATCH_BROADCASTS
            && let Some(item) =
                self.queue.pop_front_if(|item| size == 0 || size + item.size() <= MAX_BATCH_BYTES)
        {
            let deadline = self.deadlines.pop_front_if(|(number, _)| *number == self.taken);
            self.taken += 1;
            broadcasts += usize::from(matches!(item, Item::Broadcast(_) | Item::Calls(_)));
            size += item.size();
            let is_awaited = |call| self.calls.get(&call).is_some_and(|caller| caller.is_waiting());
            if item.calls().next().is_none() || item.calls().any(is_awaited) {
                deadlines.extend(deadline.map(|(_, deadline)| (batch.len(), deadline)));
                batch.push(item);
            }
        }
        self.is_busy = batch.len() > 1;
        self.size -= size;
        self.charge.set(self.size);
        if self.queue.is_empty() {
            self.queue.shrink_to(MAX_ITEMS);
            self.deadlines.shrink_to(MAX_ITEMS);
        }
        Batch::new(batch, deadlines)
    }

    /// Returns whether the peer has forgotten the earlier batches. Their calls end then.
    pub(super) fn on_ack(&mut self, batch: &[Item], their_queue: Id, now: Time) -> bool {
        let has_forgotten =
            self.their_queue.replace(their_queue).is_some_and(|id| id != their_queue);
        if has_forgotten {
            self.calls.retain(|call, _| Some(*call) > self.last_acknowledged_call);
        }
        for item in batch {
            self.last_acknowledged_call = item.calls().last().or(self.last_acknowledged_call);
            self.casts -= usize::from(matches!(item, Item::Cast(..)));
            self.broadcasts -= usize::from(matches!(item, Item::Broadcast(_)));
        }
        self.acknowledged = self.taken;
        self.last_ack = now;
        has_forgotten
    }

    /// Takes the callers whose calls have never left this nest.
    pub(super) fn take_unsent_calls(&mut self) -> impl Iterator<Item = Box<dyn Caller>> {
        let has_message = |item: &&Item| !matches!(item, Item::Call(_, Question::Group(_)));
        let calls = self.queue.iter().filter(has_message).flat_map(Item::calls);
        calls.filter_map(|call| self.calls.remove(&call))
    }

    pub(super) fn is_unresponsive(&self, now: Time) -> bool {
        // The small items are never refused, and so could fill the queue without a limit.
        now >= self.last_ack + GIVE_UP_AFTER || self.size / 2 >= self.charge.budget.link
    }
}

impl Drop for Peer {
    fn drop(&mut self) {
        // The task then finds its queue gone, and ends.
        self.task.wake_by_ref();
    }
}

#[cfg(test)]
mod tests {
    use crate::cluster::delivery::recipients::peer::*;

    fn item(number: u64) -> Item {
        Item::Ended(Id(NestId(1), number))
    }

    fn poll(peer: &mut Peer, may_be_empty: bool) -> Poll<Vec<Item>> {
        let cx = Context::from_waker(Waker::noop());
        peer.poll_batch(&cx, may_be_empty).map(|batch| batch.items)
    }

    fn turn_for(peer: &mut Peer, number: u64, now: Time) -> Option<OwnTurn> {
        assert!(peer.enqueue(item(number)).is_ok());
        peer.take_turn(|| now)
    }

    #[test]
    fn while_a_thread_has_its_turn_nobody_else_sends() {
        let now = Time::default();
        let mut peer = Peer::new(Id(NestId(1), 0), now, &MessageBudget::new(1 << 20));
        assert!(poll(&mut peer, false).is_pending());
        let first = turn_for(&mut peer, 1, now).expect("no batch is in flight");
        assert!(turn_for(&mut peer, 2, now).is_none());
        assert!(poll(&mut peer, true).is_pending(), "not even a heartbeat");
        peer.end_turn(first.batch);
        assert!(turn_for(&mut peer, 3, now).is_none());
        assert_eq!(poll(&mut peer, false), Poll::Ready(vec![item(1)]));
        assert_eq!(poll(&mut peer, false), Poll::Ready(vec![item(2), item(3)]));
    }

    #[test]
    fn after_a_batch_of_several_items_the_next_item_waits_for_company() {
        let now = Time::default();
        let mut peer = Peer::new(Id(NestId(1), 0), now, &MessageBudget::new(1 << 20));
        assert!(turn_for(&mut peer, 1, now).is_none() && turn_for(&mut peer, 2, now).is_none());
        assert_eq!(poll(&mut peer, false), Poll::Ready(vec![item(1), item(2)]));
        assert!(poll(&mut peer, false).is_pending());
        assert!(turn_for(&mut peer, 3, now).is_none());
        assert_eq!(poll(&mut peer, false), Poll::Ready(vec![item(3)]));
        assert!(poll(&mut peer, false).is_pending());
        assert!(turn_for(&mut peer, 4, now).is_some(), "the last item went alone");
    }

    #[test]
    fn only_the_task_sends_after_a_long_freeze() {
        let now = Time::default();
        let mut peer = Peer::new(Id(NestId(1), 0), now, &MessageBudget::new(1 << 20));
        assert!(poll(&mut peer, false).is_pending());
        assert!(turn_for(&mut peer, 1, now + GIVE_UP_AFTER).is_none());
        assert_eq!(poll(&mut peer, false), Poll::Ready(vec![item(1)]));
    }
}
