//! Tracks one bird's checkpoint requests and the tasks awaiting their results.

use std::sync::Mutex;
use std::task::Waker;

use flock_proto::NestName;
use tokio::sync::oneshot;

use crate::base::error::CheckpointError;
use crate::base::runtime::lock;

type CheckpointResult = Result<NestName, CheckpointError>;

/// The pending checkpoint requests of one bird. They survive crashes of the bird.
#[derive(Debug, Default)]
pub(crate) struct CheckpointRequests(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    wanted: bool,
    over: bool,
    /// The number of the last checkpoint that was begun.
    taken: u64,
    pump: Option<Waker>,
    /// The waiting tasks. Each waits for the checkpoint with the stored number, or a later one.
    waiting: Vec<(u64, oneshot::Sender<CheckpointResult>)>,
}

impl CheckpointRequests {
    pub(crate) fn ask(&self) -> oneshot::Receiver<CheckpointResult> {
        let (sender, receiver) = oneshot::channel();
        let mut state = lock(&self.0);
        if !state.over {
            let number = state.taken + 1;
            state.waiting.retain(|(_, sender)| !sender.is_closed());
            state.waiting.push((number, sender));
        }
        drop(state);
        self.want();
        receiver
    }

    pub(crate) fn want(&self) {
        let mut state = lock(&self.0);
        state.wanted = true;
        let pump = state.pump.take();
        drop(state);
        if let Some(pump) = pump {
            pump.wake();
        }
    }

    /// Returns whether a checkpoint was requested. If not, registers `pump` to be woken by the next
    /// request. `pump` is the waker of the task that takes checkpoints.
    pub(crate) fn is_wanted(&self, pump: &Waker) -> bool {
        let mut state = lock(&self.0);
        if !state.wanted && state.pump.as_ref().is_none_or(|known| !known.will_wake(pump)) {
            state.pump = Some(pump.clone());
        }
        state.wanted
    }

    /// Begins a checkpoint and returns its number.
    pub(crate) fn begin(&self) -> u64 {
        let mut state = lock(&self.0);
        state.wanted = false;
        state.taken += 1;
        state.taken
    }

    /// Sends the result of checkpoint `upto` to the tasks that wait for this or an earlier
    /// checkpoint.
    pub(crate) fn settle(&self, upto: u64, held: &CheckpointResult) {
        let mut state = lock(&self.0);
        let due: Vec<_> = state.waiting.extract_if(.., |(number, _)| *number <= upto).collect();
        drop(state);
        for (_, sender) in due {
            let _ = sender.send(held.clone());
        }
    }

    /// Fails all requests, because the bird has ended or moved away.
    pub(crate) fn close(&self) {
        let mut state = lock(&self.0);
        state.over = true;
        let waiting = std::mem::take(&mut state.waiting);
        drop(state);
        drop(waiting);
    }
}
