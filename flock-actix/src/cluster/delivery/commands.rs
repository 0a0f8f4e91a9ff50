//! The commands that the nest gives to an instance of a bird.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll};

use flock_proto::{BirdState, EndWhy, Fence, Suspension};

use crate::base::runtime::lock;
use crate::cluster::delivery::bird_entry::{BirdEntry, InstanceHandle};
use crate::cluster::delivery::ending::Ending;

#[derive(Clone, Debug)]
pub(crate) enum Command {
    /// End the instance, because the bird no longer runs on this nest.
    End(EndWhy),
    /// End the instance, because the bird is moving to another nest. A second one means that the
    /// reason has changed.
    Depart(Suspension),
    /// End the instance and hatch the bird again, because another instance may have run.
    Rehatch,
    /// End the instance, because the bird is idle.
    Idle,
    /// Merge this state, which comes from another instance of the bird.
    Merge(BirdState),
}

impl Command {
    const fn ending(&self) -> Option<Ending> {
        match self {
            Self::End(why) => Some(Ending::of_end(*why)),
            Self::Depart(why) => Some(Ending::of_suspension(*why)),
            Self::Rehatch => Some(Ending::Superseded),
            Self::Idle | Self::Merge(_) => None,
        }
    }
}

/// The instance's side of its command queue. Once this is dropped, further commands are refused.
pub(crate) struct Commands {
    pub(crate) entry: Arc<BirdEntry>,
    /// The instance's fencing token. The entry also uses the address of this `Arc` to tell
    /// instances apart.
    pub(crate) fence: Arc<AtomicU64>,
}

impl Commands {
    pub(crate) fn new(entry: Arc<BirdEntry>, fence: Arc<AtomicU64>) -> Self {
        // Set `needs_poll`, so that the first `poll` checks the queue and registers the waker.
        entry.needs_poll.store(true, Ordering::Release);
        Self { entry, fence }
    }

    /// The instance's current fencing token. The nest's core may change it while the instance runs.
    pub(crate) fn fence(&self) -> Fence {
        Fence(self.fence.load(Ordering::Acquire))
    }

    fn is_for(&self, instance: &InstanceHandle) -> bool {
        Arc::ptr_eq(&instance.fence, &self.fence)
    }

    /// Whether [`poll`](Self::poll) has anything to do.
    #[inline]
    pub(crate) fn needs_poll(&self) -> bool {
        self.entry.needs_poll.load(Ordering::Acquire)
    }

    /// Polls for the next command. Returns `None` once the queue is closed. If the queue is empty,
    /// the task is woken when a command arrives.
    // If there are no commands, this may return `Pending` without registering the waker. That is
    // safe: only the bird's own task polls, so the waker from an earlier poll is still valid.
    pub(crate) fn poll(&mut self, cx: &Context<'_>) -> Poll<Option<Command>> {
        if !self.needs_poll() {
            return Poll::Pending;
        }
        let mut state = lock(&self.entry.state);
        if !state.instance.as_ref().is_some_and(|instance| self.is_for(instance)) {
            return Poll::Ready(None);
        }
        if let Some(command) = state.rare.as_mut().and_then(|rare| rare.commands.pop_front()) {
            return Poll::Ready(Some(command));
        }
        // Commands are added under the same lock, so this can't miss one.
        let may_have_rival = self.entry.may_have_rival.load(Ordering::Relaxed);
        self.entry.needs_poll.store(may_have_rival, Ordering::Relaxed);
        state.wake_next(cx.waker());
        Poll::Pending
    }

    /// For an instance that is already ending: ready when another reason to end has arrived. The
    /// commands stay queued.
    pub(crate) fn poll_next_ending(&self, cx: &Context<'_>) -> Poll<Ending> {
        let mut state = lock(&self.entry.state);
        let endings =
            || state.rare.iter().flat_map(|rare| &rare.commands).filter_map(Command::ending);
        // `Superseded` takes precedence, because the instance's state stays out of date whatever happens later.
        let ending =
            endings().find(|ending| *ending == Ending::Superseded).or_else(|| endings().last());
        if let Some(ending) = ending {
            return Poll::Ready(ending);
        }
        state.wake_next(cx.waker());
        Poll::Pending
    }

    /// Drains the command queue. If it held an `End` command, returns that command's reason.
    pub(crate) fn pending_end(&self) -> Option<EndWhy> {
        let mut state = lock(&self.entry.state);
        // If a newer instance has taken over the entry, leave the commands for that instance.
        let is_current = state.instance.as_ref().is_none_or(|instance| self.is_for(instance));
        if is_current { state.pending_end() } else { None }
    }
}

impl Drop for Commands {
    fn drop(&mut self) {
        let mut state = lock(&self.entry.state);
        if state.instance.as_ref().is_some_and(|instance| self.is_for(instance)) {
            state.refuses_commands = true;
            self.entry.awaits_message.store(false, Ordering::Relaxed);
            let commands = state.rare.as_mut().map(|rare| std::mem::take(&mut rare.commands));
            let waker = state.waker.take();
            drop(state);
            drop((commands, waker));
        }
    }
}
