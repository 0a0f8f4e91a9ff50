//! Tracks one bird's checkpoint requests and the tasks awaiting their results.

use std::sync::Mutex;
use std::task::Waker;

use flock_proto::NestName;
use tokio::sync::oneshot;

use crate::error::CheckpointError;
use crate::runtime::lock;

type CheckpointResult = Result<NestName, CheckpointError>;

/// The pending checkpoint requests of one bird. They survive crashes of the bird.
#[derive(Debug, Default)]
pub(crate) struct CheckpointRequests(Mutex<Asked>);

#[derive(Debug, Default)]
struct Asked {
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
        let (tell, told) = oneshot::channel();
        let mut asked = lock(&self.0);
        if !asked.over {
            let number = asked.taken + 1;
            asked.waiting.retain(|(_, tell)| !tell.is_closed());
            asked.waiting.push((number, tell));
        }
        drop(asked);
        self.want();
        told
    }

    pub(crate) fn want(&self) {
        let mut asked = lock(&self.0);
        asked.wanted = true;
        let pump = asked.pump.take();
        drop(asked);
        if let Some(pump) = pump {
            pump.wake();
        }
    }

    /// Returns whether a checkpoint was requested. If not, registers `pump` to be woken by the next
    /// request. `pump` is the waker of the task that takes checkpoints.
    pub(crate) fn is_wanted(&self, pump: &Waker) -> bool {
        let mut asked = lock(&self.0);
        if !asked.wanted && asked.pump.as_ref().is_none_or(|known| !known.will_wake(pump)) {
            asked.pump = Some(pump.clone());
        }
        asked.wanted
    }

    /// Begins a checkpoint and returns its number.
    pub(crate) fn begin(&self) -> u64 {
        let mut asked = lock(&self.0);
        asked.wanted = false;
        asked.taken += 1;
        asked.taken
    }

    /// Sends the result of checkpoint `upto` to the tasks that wait for this or an earlier
    /// checkpoint.
    pub(crate) fn settle(&self, upto: u64, held: &CheckpointResult) {
        let mut asked = lock(&self.0);
        let due: Vec<_> = asked.waiting.extract_if(.., |(number, _)| *number <= upto).collect();
        drop(asked);
        for (_, tell) in due {
            let _ = tell.send(held.clone());
        }
    }

    /// Fails all requests, because the bird has ended or moved away.
    pub(crate) fn close(&self) {
        let mut asked = lock(&self.0);
        asked.over = true;
        let waiting = std::mem::take(&mut asked.waiting);
        drop(asked);
        drop(waiting);
    }
}
