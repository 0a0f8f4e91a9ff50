//! The messages of one sender that wait for a commit, and those that wait behind them.

use std::collections::{HashMap, VecDeque};
use std::sync::{Arc, Mutex, OnceLock};

use tokio::sync::oneshot;

use crate::base::runtime::lock;
use crate::base::runtime::panics::caught;
use crate::cluster::memory::messages::{MessageBudget, QueueCharge};

/// What has become of the turn or the transaction that has sent a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TurnOutcome {
    Committed,
    Undone,
    Unknown,
}

/// The outcome of one turn, shared by its messages. It is empty until the outcome is known.
pub(super) type SharedOutcome = Arc<OnceLock<TurnOutcome>>;

/// Passes its messages on in their order, on the thread that learns the outcome for which the first has waited.
#[derive(Default)]
pub(crate) struct SendQueue(Mutex<State>);

#[derive(Default)]
struct State {
    messages: VecDeque<QueuedMessage>,
    /// The bytes that wait for each receiver. A message counts until it has been passed on.
    bytes: HashMap<u64, usize>,
    /// The size of `messages`.
    total: usize,
    charge: Option<QueueCharge>,
    is_flushing: bool,
}

impl State {
    fn set_total(&mut self, total: usize) {
        self.total = total;
        self.charge.iter_mut().for_each(|charge| charge.set(total));
    }
}

pub(super) struct QueuedMessage {
    /// The hash of the receiver's name.
    pub(super) receiver: u64,
    /// Never zero.
    pub(super) bytes: usize,
    /// `None` if the message only waits behind others.
    pub(super) outcome: Option<SharedOutcome>,
    /// Sends the message, or drops it.
    pub(super) pass_on: Box<dyn FnOnce(TurnOutcome) + Send>,
}

impl QueuedMessage {
    fn outcome(&self) -> Option<TurnOutcome> {
        self.outcome.as_ref().map_or(Some(TurnOutcome::Committed), |shared| shared.get().copied())
    }
}

impl SendQueue {
    pub(crate) fn is_empty(&self) -> bool {
        lock(&self.0).bytes.is_empty()
    }

    pub(super) fn bytes_for(&self, receiver: u64) -> usize {
        lock(&self.0).bytes.get(&receiver).copied().unwrap_or(0)
    }

    /// The messages to each receiver have the limit of a mailbox, and all together count against the nest's limit.
    pub(super) fn has_room(
        &self,
        budget: &MessageBudget,
        receiver: u64,
        bytes: usize,
        is_cast: bool,
    ) -> bool {
        let state = lock(&self.0);
        let ahead = state.bytes.get(&receiver).copied().unwrap_or(0);
        budget.admits(ahead, bytes, || is_cast) && budget.admits(0, state.total + bytes, || is_cast)
    }

    pub(super) fn push(&self, message: QueuedMessage, budget: Option<&Arc<MessageBudget>>) {
        let mut state = lock(&self.0);
        if state.charge.is_none() {
            state.charge = budget.map(QueueCharge::new);
        }
        let total = state.total + message.bytes;
        state.set_total(total);
        // If the outcome is set after this look, the thread that sets it finds the message.
        let is_ready = message.outcome().is_some();
        *state.bytes.entry(message.receiver).or_default() += message.bytes;
        state.messages.push_back(message);
        drop(state);
        if is_ready {
            self.flush();
        }
    }

    /// Resolves when the messages so far have been passed on.
    pub(crate) fn flushed(&self) -> impl Future<Output = ()> + Send + use<> {
        let (done, flushed) = oneshot::channel::<()>();
        let pass_on = Box::new(move |_| drop(done));
        self.push(QueuedMessage { receiver: 0, bytes: 1, outcome: None, pass_on }, None);
        async { _ = flushed.await }
    }

    /// Passes on the messages up to the first whose outcome isn't known yet. One thread at a time does so.
    pub(super) fn flush(&self) {
        let mut state = lock(&self.0);
        if std::mem::replace(&mut state.is_flushing, true) {
            return;
        }
        while let Some(outcome) = state.messages.front().and_then(QueuedMessage::outcome)
            && let Some(QueuedMessage { receiver, bytes, pass_on, .. }) = state.messages.pop_front()
        {
            let total = state.total - bytes;
            state.set_total(total);
            // Encoding or dropping a message runs the user's code.
            drop(state);
            if let Err(panic) = caught(|| pass_on(outcome)) {
                tracing::error!("the code of a message that has waited for a commit {panic}");
            }
            state = lock(&self.0);
            let left = state.bytes.remove(&receiver).map_or(0, |all| all - bytes);
            state.bytes.extend((left > 0).then_some((receiver, left)));
        }
        state.is_flushing = false;
        if state.messages.is_empty() {
            // An idle bird keeps no buffers.
            *state = State::default();
        }
    }
}
