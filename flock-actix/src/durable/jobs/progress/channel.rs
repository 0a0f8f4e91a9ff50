//! Carries the reports and checkpoints of one attempt to its bird, in order.

use std::collections::VecDeque;
use std::sync::Mutex;
use std::task::Waker;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;

use crate::runtime::bugs::{Bug, planted};
use crate::runtime::lock;

/// An attempt waits while its bird has yet to take this many items, or bytes.
const MAX_ITEMS: usize = 256;
const MAX_BYTES: usize = 1 << 20;

#[derive(Debug, Default)]
pub(crate) struct Channel {
    state: Mutex<State>,
    room: Notify,
    /// Tells the attempt's supervisor that the bird has lost what was reported.
    pub(crate) lost: Notify,
    /// Tells a test's clock that the attempt has sent something.
    #[cfg(feature = "testing")]
    pub(crate) activity: Notify,
}

#[derive(Debug, Default)]
struct State {
    items: VecDeque<Item>,
    bytes: usize,
    bird: Option<Waker>,
    is_closed: bool,
    has_reported: bool,
    /// When the bird has last taken an item, by the clock of its thread.
    taken_at: Option<Instant>,
}

#[derive(Debug)]
pub(crate) struct Item {
    pub(crate) value: Bytes,
    /// Set for a checkpoint. It gets the outcome of the commit.
    pub(crate) stored: Option<oneshot::Sender<Result<(), String>>>,
}

impl Channel {
    /// Returns `false` if the attempt is over for its bird.
    pub(crate) async fn send(&self, item: Item) -> bool {
        loop {
            let room = self.room.notified();
            {
                let mut state = lock(&self.state);
                if state.is_closed {
                    return false;
                }
                if state.items.len() < MAX_ITEMS && state.bytes < MAX_BYTES {
                    state.bytes += item.value.len();
                    state.items.push_back(item);
                    state.bird.take().into_iter().for_each(Waker::wake);
                    #[cfg(feature = "testing")]
                    self.activity.notify_one();
                    return true;
                }
            }
            room.await;
        }
    }

    /// Whether an item waits. If not, this task is woken by the next.
    pub(crate) fn poll(&self, bird: &Waker) -> bool {
        let mut state = lock(&self.state);
        if state.items.is_empty() {
            state.bird.get_or_insert_with(|| bird.clone()).clone_from(bird);
        }
        !state.items.is_empty()
    }

    /// Returns the next item, and whether no report came before it.
    pub(crate) fn take(&self) -> Option<(Item, bool)> {
        let mut state = lock(&self.state);
        let item = if planted(Bug::MixedReports) {
            state.items.pop_back()
        } else {
            state.items.pop_front()
        }?;
        state.bytes -= item.value.len();
        state.taken_at = Some(Instant::now());
        let is_first = !state.has_reported;
        state.has_reported |= item.stored.is_none();
        self.room.notify_waiters();
        Some((item, is_first))
    }

    pub(crate) fn is_empty(&self) -> bool {
        lock(&self.state).items.is_empty()
    }

    pub(crate) fn has_reported(&self) -> bool {
        lock(&self.state).has_reported
    }

    /// The time since the bird took the last report or checkpoint. `None` if the attempt has sent none.
    pub(crate) fn silent_for(&self) -> Option<Duration> {
        let state = lock(&self.state);
        // While items wait, the bird is slow and not the attempt, so the attempt must not time out.
        if state.items.is_empty() {
            state.taken_at.map(|it| it.elapsed())
        } else {
            Some(Duration::ZERO)
        }
    }

    /// Takes no further item. Those that were sent still arrive.
    pub(crate) fn close(&self) {
        lock(&self.state).is_closed = true;
        self.room.notify_waiters();
    }

    /// Like [`Self::close`], but drops the items that wait.
    pub(crate) fn discard(&self) {
        self.close();
        lock(&self.state).items.clear();
    }
}
