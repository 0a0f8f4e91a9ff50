//! Takes checkpoints: copies of a bird's state that another nest holds. This code runs in the
//! future that reads the bird's mailbox (`Pump`), because that future has access to the actor.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::Context as TaskContext;

use bytes::Bytes;
use flock_proto::{Event, Fence, Input};
use tokio::time::{Instant, Sleep};

use crate::base::error::CheckpointError;
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::bird_entry::BirdEntry;
use crate::cluster::delivery::checkpoint_requests::CheckpointRequests;
use crate::engine::bird::Standby;
use crate::engine::bird::any_actor::AnyActor;
use crate::engine::in_flight::InFlight;
use crate::engine::supervision::history::History;
use crate::engine::supervision::rivals::choose;

pub(crate) struct Checkpointer {
    checkpoints: Arc<CheckpointRequests>,
    fence: Arc<AtomicU64>,
    standby: Standby,
    last: Option<Instant>,
    /// A timer that fires when the next periodic checkpoint may be taken.
    pause: Option<Pin<Box<Sleep>>>,
    /// Whether the last attempt to take a checkpoint failed. Consecutive failures are reported only
    /// once.
    failed: bool,
    knows_first_state: bool,
}

impl Checkpointer {
    pub(crate) fn new(
        checkpoints: Arc<CheckpointRequests>,
        fence: Arc<AtomicU64>,
        standby: Standby,
    ) -> Self {
        Self {
            checkpoints,
            fence,
            standby,
            last: None,
            pause: None,
            failed: false,
            knows_first_state: false,
        }
    }

    /// Call this before the instance's first message, so that a heal can tell whether it has changed.
    pub(crate) fn note_first_state(
        &mut self,
        actor: &mut dyn AnyActor,
        plane: &Arc<DataPlane>,
        in_flight: &InFlight,
    ) {
        if !std::mem::replace(&mut self.knows_first_state, true)
            && let Ok(state) = take(actor, plane)
        {
            in_flight.ancestry.borrow_mut().begins_with(&state);
        }
    }

    /// Takes a checkpoint, if one was requested or a periodic one is due.
    pub(crate) fn poll(
        &mut self,
        actor: &mut dyn AnyActor,
        entry: &BirdEntry,
        in_flight: &InFlight,
        task: &mut TaskContext<'_>,
    ) {
        let plane = &entry.home;
        // `is_wanted` must be called in each poll, because it also registers this task to be woken
        // by the next request.
        if !self.checkpoints.is_wanted(task.waker()) && !self.is_due(in_flight, task) {
            return;
        }
        let number = self.checkpoints.begin();
        in_flight.touched.set(false);
        self.last = Some(Instant::now());
        self.pause = None;
        // `begin` cleared the request, so register the waker again. If a new request has already
        // arrived, have this task polled again at once.
        if self.checkpoints.is_wanted(task.waker()) {
            task.waker().wake_by_ref();
        }
        let snapshot = match take(actor, plane) {
            Ok(state) => {
                self.failed = false;
                // The checkpoint must hold a rival's state if that wins, because the core discards the rival's own checkpoints.
                Some(choose(plane, History::attach(state, in_flight), &in_flight.rivals.borrow()).0)
            }
            Err(error) => {
                if !std::mem::replace(&mut self.failed, true) {
                    let bird = entry.name.clone();
                    let why = error.to_string();
                    plane.nest.event(Event::NotCheckpointed { bird, why });
                }
                self.checkpoints.settle(number, &Err(error));
                None
            }
        };
        let name = entry.name.clone();
        let fence = Fence(self.fence.load(Ordering::Acquire));
        plane.nest.submit(Input::Checkpoint { name, fence, number, snapshot });
    }

    fn is_due(&mut self, in_flight: &InFlight, task: &mut TaskContext<'_>) -> bool {
        let Some(period) = self.standby.period() else { return false };
        if !in_flight.touched.get() {
            in_flight.on_answer.set(Some(task.waker().clone()));
            return false;
        }
        let Some(last) = self.last.filter(|last| last.elapsed() < period) else { return true };
        let pause =
            self.pause.get_or_insert_with(|| Box::pin(tokio::time::sleep_until(last + period)));
        pause.as_mut().poll(task).is_ready()
    }
}

fn take(actor: &mut dyn AnyActor, plane: &Arc<DataPlane>) -> Result<Bytes, CheckpointError> {
    let state = actor.snapshot(plane).ok_or(CheckpointError::Off)?;
    let state = state.map_err(CheckpointError::NotTaken)?;
    if let Some(why) = state.round_trip_error {
        return Err(CheckpointError::NotTaken(format!(
            "a copy of its state couldn't be restored: {why}"
        )));
    }
    Ok(state.bytes)
}
