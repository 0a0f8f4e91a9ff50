//! Reports presence to the task that detects absent users, for a bird that has called `Feed::expect`.

use std::task::Waker;

use crate::base::runtime::lock;
use crate::cluster::delivery::species::Species;
use crate::engine::feeds::Feeds;
use crate::engine::feeds::publisher::Publisher;

/// Whether a name has a follower.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum UserPresence {
    Connected,
    /// The name has no follower, but that may be due to a reload, a recheck, a move or a shutdown.
    MayReturn,
    Gone,
}

/// The task that detects absent users.
#[derive(Default)]
pub(super) struct Watcher {
    task: Option<Waker>,
    /// Whether the task must check its users again.
    is_alerted: bool,
}

impl Watcher {
    pub(super) fn wake(&mut self) {
        self.is_alerted = true;
        self.task.iter().for_each(Waker::wake_by_ref);
    }
}

impl Publisher {
    pub(crate) fn species(&self) -> Option<&Species> {
        self.entry.species()
    }

    pub(crate) fn presence_of(&self, name: &str) -> UserPresence {
        let state = lock(&self.state);
        let shuts_down = state.is_closed || Feeds::of(self.plane()).streams.have_ended();
        if state.presence.is_connected(name) {
            UserPresence::Connected
        } else if shuts_down || state.presence.remembers(name) {
            UserPresence::MayReturn
        } else {
            UserPresence::Gone
        }
    }

    /// Whether there are followers, but none of them has a name in the presence list.
    pub(crate) fn has_only_unlisted_followers(&self) -> bool {
        let state = lock(&self.state);
        let mut followers =
            state.subscriptions.iter().flat_map(|subscription| subscription.followers.values());
        state.followers() > 0 && followers.all(Option::is_none)
    }

    /// Whether the watcher must check its users again. Also registers `task` to be woken at each further batch of
    /// presence.
    pub(crate) fn is_watcher_alerted(&self, task: &Waker) -> bool {
        let watcher = &mut lock(&self.state).watcher;
        watcher.task.get_or_insert_with(|| task.clone()).clone_from(task);
        watcher.is_alerted
    }

    /// Makes the watcher check its users again. This doesn't wake its task, so call it only from that task.
    pub(crate) fn alert_watcher(&self) {
        lock(&self.state).watcher.is_alerted = true;
    }

    pub(crate) fn clear_alert(&self) {
        lock(&self.state).watcher.is_alerted = false;
    }

    /// Whether a watcher has yet to see a change of presence that has begun.
    #[cfg(feature = "testing")]
    pub(crate) fn is_watcher_behind(&self) -> bool {
        let state = lock(&self.state);
        let is_changing = !state.presence.is_flushed() || state.held.has_recheck();
        state.watcher.task.is_some() && (state.watcher.is_alerted || is_changing)
    }
}
