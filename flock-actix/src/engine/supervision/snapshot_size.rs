//! Measures the snapshot of a running bird. The nest's core lets the birds with large states take turns to move.

use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::Context;
use std::time::Duration;

use flock_proto::{Input, Shown};
use tokio::task::coop::unconstrained;
use tokio::time::{Sleep, sleep};

use crate::cluster::delivery::bird_entry::BirdEntry;
use crate::engine::bird::any_actor::AnyActor;

/// A bird is measured this long after a message. Encoding 1 MiB takes a few milliseconds.
const AFTER_MESSAGE: Duration = Duration::from_secs(10);

/// The same after any other poll. A timer or a stream may change the state, too, but most such polls change nothing.
const AFTER_POLL: Duration = Duration::from_secs(300);

/// The core learns of snapshots with more bytes.
const LARGE: usize = 1 << 20;

/// A snapshot with more bytes isn't measured again, because that would hold up the other birds of its thread.
const MAX_MEASURED: usize = 8 << 20;

pub(super) struct SnapshotSize {
    entry: Arc<BirdEntry>,
    /// Set while a measurement is due.
    timer: Option<Pin<Box<Sleep>>>,
    /// The delay with which `timer` was set, and the one that the bird needs now.
    delay: Duration,
    wanted_delay: Duration,
    can_measure: bool,
    has_failed: bool,
}

impl SnapshotSize {
    /// `restored` is the size of the snapshot from which the instance was built, or 0.
    pub(super) fn new(entry: Arc<BirdEntry>, restored: usize) -> Self {
        let mut size = Self {
            entry,
            timer: None,
            delay: AFTER_POLL,
            wanted_delay: AFTER_MESSAGE,
            can_measure: true,
            has_failed: false,
        };
        size.note(restored);
        size
    }

    #[inline]
    pub(super) const fn on_message(&mut self) {
        self.wanted_delay = AFTER_MESSAGE;
    }

    /// Call this whenever the actor is polled.
    #[inline]
    pub(super) fn poll(&mut self, actor: &mut dyn AnyActor, task: &mut Context<'_>) {
        // The task's waker never changes, so a timer needs only its first poll.
        match &self.timer {
            _ if !self.can_measure => {}
            Some(timer) if timer.is_elapsed() => self.measure(actor),
            Some(_) if self.delay == self.wanted_delay => {}
            _ => self.set_timer(task),
        }
    }

    #[cold]
    fn set_timer(&mut self, task: &mut Context<'_>) {
        self.delay = self.wanted_delay;
        let timer = self.timer.insert(Box::pin(sleep(self.delay)));
        // A task that has used up its budget wouldn't register the timer.
        _ = pin!(unconstrained(timer.as_mut())).poll(task);
    }

    #[cold]
    fn measure(&mut self, actor: &mut dyn AnyActor) {
        self.timer = None;
        self.wanted_delay = AFTER_POLL;
        match actor.snapshot_size(&self.entry.home) {
            Some(Ok(bytes)) => self.note(bytes),
            Some(Err(why)) if !std::mem::replace(&mut self.has_failed, true) => tracing::warn!(
                "{} would lose its state in a move, because its snapshot can't be encoded: {}",
                self.entry.name,
                Shown(&why)
            ),
            Some(Err(_)) => {}
            None => self.can_measure = false,
        }
    }

    fn note(&mut self, bytes: usize) {
        self.can_measure = bytes <= MAX_MEASURED;
        if bytes > LARGE {
            self.entry.home.nest.submit(Input::LargeState { name: self.entry.name.clone(), bytes });
        }
    }
}
