//! The items of all subscriptions to one other nest, which wait until that nest pulls them.
//!
//! One batch at a time is on its way to a nest. So feeds can't fill a link's send buffer, however
//! many there are.
//!
//! That also limits two nests to one batch per round trip. The last batch is kept until the next
//! pull acknowledges it, so a failed pull is simply repeated.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use flock_proto::{MessageId, NestId, Time, View};

use crate::base::codec;
use crate::base::collections::SortedMap;
use crate::base::error::CallError;
use crate::base::runtime::lock;
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::reply::ReplyTo;
use crate::engine::feeds::backlog::Backlog;
use crate::engine::feeds::presence::LeaveReason;
use crate::engine::feeds::record::OVERHEAD;
use crate::engine::feeds::wire::{
    self, Batch, Item, PULL, Pull, SIGNAL, Session, UNFOLLOW, Unfollow,
};
use crate::engine::feeds::{Feeds, Peer};

/// A batch is full at this weight. Each subscription may add [`MAX_PER_SUBSCRIPTION`] to it before the next
/// subscription is served.
const MAX_BATCH: usize = 256 << 10;
const MAX_PER_SUBSCRIPTION: usize = 32 << 10;

/// A pull is a long poll. It is answered after this time even if there is nothing to send.
pub(super) const LONG_POLL_TIME: Duration = Duration::from_secs(1);

/// A session ends if its nest doesn't pull for this long.
pub(super) const PULL_WITHIN: Duration = Duration::from_secs(10);

pub(super) struct PullServer {
    /// The nest that pulls.
    pub(super) nest: NestId,
    pub(super) session: Session,
    state: Mutex<State>,
}

struct State {
    peer: Peer,
    /// By subscription.
    queues: BTreeMap<u64, Queue>,
    /// The subscriptions whose queues aren't empty.
    ready: VecDeque<u64>,
    /// The pull that waits for an item.
    pull: Option<ReplyTo>,
    pulled: Time,
    /// How many batches were sent.
    sent: u64,
    /// The last of them, until it is acknowledged.
    last: Bytes,
    is_closed: bool,
}

struct Queue {
    items: VecDeque<Item>,
    backlog: Backlog,
}

fn weight(item: &Item) -> usize {
    match item {
        Item::Opened(_, record) | Item::Record(record) => record.weight(),
        Item::Joined(_) | Item::Closed | Item::Stopped => OVERHEAD,
    }
}

impl PullServer {
    pub(super) fn is_closed(&self) -> bool {
        lock(&self.state).is_closed
    }

    /// Queues an item. Returns `false` if it is a record for which there is no room.
    pub(super) fn push(&self, subscription: u64, item: Item) -> bool {
        let state = &mut *lock(&self.state);
        let Some(queue) = state.queues.get_mut(&subscription) else { return true };
        if matches!(item, Item::Record(_)) && !queue.backlog.has_room(weight(&item)) {
            return false;
        }
        if queue.items.is_empty() {
            state.ready.push_back(subscription);
        }
        queue.backlog.add(weight(&item));
        queue.items.push_back(item);
        state.answer_pull();
        true
    }

    fn on_pull(&self, number: u64, reply: ReplyTo, now: Time) {
        let mut state = lock(&self.state);
        state.pull.take().into_iter().for_each(ReplyTo::disarm);
        state.pulled = now;
        if !state.is_closed && number == state.sent {
            (state.pull, state.last) = (Some(reply), Bytes::new());
            if !state.ready.is_empty() {
                state.answer_pull();
            }
        } else if number.wrapping_add(1) == state.sent && !state.last.is_empty() {
            reply.send(Ok(state.last.clone()));
        } else {
            // The other nest asks for a batch that is neither the next nor the last. The next sweep closes the
            // subscriptions.
            state.is_closed = true;
            end_session(reply);
        }
    }
}

impl State {
    /// Sends the next batch if a pull waits for it.
    fn answer_pull(&mut self) {
        let Some(pull) = self.pull.take() else { return };
        match wire::encode(&Some(self.next_batch())) {
            Ok(batch) => {
                (self.last, self.sent) = (batch, self.sent + 1);
                pull.send(Ok(self.last.clone()));
            }
            Err(_) => {
                self.is_closed = true;
                end_session(pull);
            }
        }
    }

    fn next_batch(&mut self) -> Batch {
        let (mut batch, mut total) = (Batch::new(), 0);
        while total < MAX_BATCH
            && let Some(subscription) = self.ready.pop_front()
            && let Some(queue) = self.queues.get_mut(&subscription)
        {
            let (mut items, mut share) = (Vec::new(), 0);
            while share < MAX_PER_SUBSCRIPTION
                && let Some(item) = queue.items.pop_front()
            {
                share += weight(&item);
                items.push(item);
            }
            queue.backlog.remove(share);
            if items.last().is_some_and(Item::is_last) {
                self.queues.remove(&subscription);
            } else if queue.items.is_empty() {
                queue.items.shrink_to(16);
            } else {
                self.ready.push_back(subscription);
            }
            batch.push((subscription, items));
            total += share;
        }
        batch
    }

    /// Answers a pull that has waited long enough. If the session is over, returns what becomes of
    /// its followers.
    fn check(&mut self, view: &View, now: Time) -> Option<LeaveReason> {
        let waited = now.since(self.pulled);
        let is_due = self.pull.is_some() && waited >= LONG_POLL_TIME;
        if self.peer.is_gone(view, now) {
            return Some(LeaveReason::Gone);
        }
        if self.is_closed || waited >= PULL_WITHIN || (is_due && self.queues.is_empty()) {
            return Some(LeaveReason::Returns);
        }
        if is_due {
            self.answer_pull();
        }
        None
    }

    /// Returns the subscriptions that were open.
    fn close(&mut self) -> Vec<u64> {
        (self.is_closed, self.last) = (true, Bytes::new());
        self.pull.take().into_iter().for_each(end_session);
        self.ready.clear();
        std::mem::take(&mut self.queues).into_keys().collect()
    }
}

fn end_session(pull: ReplyTo) {
    pull.send(wire::encode(&None::<Batch>));
}

/// The pull servers of this nest, by the nest that pulls and by their numbers.
#[derive(Default)]
pub(super) struct PullServers(Mutex<SortedMap<(NestId, u64), Arc<PullServer>>>);

impl PullServers {
    pub(super) fn open_subscription(
        &self,
        plane: &DataPlane,
        nest: NestId,
        subscription: u64,
    ) -> Arc<PullServer> {
        let queue = Queue { items: VecDeque::new(), backlog: Backlog::new(&plane.memory) };
        let mut servers = lock(&self.0);
        let newest =
            servers.last_up_to(&(nest, u64::MAX)).filter(|((puller, _), _)| *puller == nest);
        let open = newest.map(|(_, server)| server.clone()).filter(|server| !server.is_closed());
        let server = open.unwrap_or_else(|| {
            let (number, now) = (Feeds::of(plane).fresh_number(), plane.now());
            let state = Mutex::new(State {
                peer: Peer::new(nest, now),
                queues: BTreeMap::new(),
                ready: VecDeque::new(),
                pull: None,
                pulled: now,
                sent: 0,
                last: Bytes::new(),
                is_closed: plane.is_closed(),
            });
            let server = Arc::new(PullServer { nest, session: Session(plane.me(), number), state });
            servers.insert((nest, number), server.clone());
            server
        });
        lock(&server.state).queues.insert(subscription, queue);
        server
    }

    /// Handles a call from another nest's pull client, or from one of its sockets.
    pub(super) fn on_call(
        &self,
        plane: &DataPlane,
        message: MessageId,
        body: &[u8],
        reply: ReplyTo,
    ) {
        let origin = reply.origin;
        let server = |session| self.find(origin, session);
        match message {
            PULL if let Ok(Pull(session, number)) = codec::decode(body) => match server(session) {
                Some(server) => server.on_pull(number, reply, plane.now()),
                None => end_session(reply),
            },
            UNFOLLOW if let Ok(Unfollow(followers)) = codec::decode(body) => {
                Feeds::of(plane).publishers.leave(Some(origin), &followers);
                reply.send(wire::encode(&()));
            }
            SIGNAL if let Ok(signal) = codec::decode(body) => {
                Feeds::of(plane).publishers.forward_signal(Some(origin), signal);
                reply.send(wire::encode(&()));
            }
            _ => {
                plane.losses.count_bad_frame();
                reply.fail(CallError::NotHeard);
            }
        }
    }

    fn find(&self, nest: NestId, session: Session) -> Option<Arc<PullServer>> {
        lock(&self.0).get(&(nest, session.1)).filter(|server| server.session == session).cloned()
    }

    pub(super) fn sweep(&self, plane: &DataPlane, view: &View, now: Time) {
        let mut over = Vec::new();
        lock(&self.0).retain(|_, server| {
            let mut state = lock(&server.state);
            let reason = state.check(view, now);
            reason.inspect(|reason| over.push((state.close(), *reason))).is_none()
        });
        for (subscriptions, reason) in over {
            subscriptions.into_iter().for_each(|subscription| {
                Feeds::of(plane).publishers.close_subscription(subscription, reason)
            });
        }
    }

    pub(super) fn close(&self) {
        std::mem::take(&mut *lock(&self.0))
            .values()
            .for_each(|server| _ = lock(&server.state).close());
    }
}
