//! Keeps the order of a bird's own casts when it moves, or ends because it is idle.
//!
//! Its next instance may send from another nest. So the bird ends only when this nest's earlier casts have arrived.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use flock_proto::{Input, Needs, hash64};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout};

use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::bird_entry::BirdPhase;
use crate::cluster::delivery::last_words::is_sent_by_bird;
use crate::cluster::delivery::order::rounds::Rounds;
use crate::cluster::delivery::order::{LOOK_AGAIN, PATIENCE};

/// Who has sent casts from this nest. Most waits for casts can be skipped.
#[derive(Default)]
pub(crate) struct Casts {
    by_anyone: AtomicBool,
    by_a_bird: AtomicBool,
    /// Each message that waits for its sender's commit holds a clone.
    deferred: Arc<()>,
    deliveries: Rounds<()>,
}

impl Casts {
    #[inline]
    pub(crate) fn note_sent(&self) {
        // Read before writing, so that threads don't contend for the flags.
        if !self.has_bird_sent() && is_sent_by_bird() {
            self.by_a_bird.store(true, Relaxed);
        }
        if !self.has_anyone_sent() {
            self.by_anyone.store(true, Relaxed);
        }
    }

    /// Counts a message that waits for a commit, until the result is dropped.
    pub(crate) fn count_deferred(&self) -> Arc<()> {
        self.deferred.clone()
    }

    pub(crate) fn is_any_deferred(&self) -> bool {
        Arc::strong_count(&self.deferred) > 1
    }

    #[inline]
    pub(crate) fn has_anyone_sent(&self) -> bool {
        self.by_anyone.load(Relaxed)
    }

    #[inline]
    pub(crate) fn has_bird_sent(&self) -> bool {
        self.by_a_bird.load(Relaxed)
    }
}

impl DataPlane {
    /// Waits until the casts that this nest has sent so far are on the nests of their birds.
    pub(crate) async fn await_own_casts(self: &Arc<Self>) {
        let (plane, (has_ended, end)) = (self.clone(), oneshot::channel::<()>());
        // Not on the bird's thread, which another bird may block.
        self.spawn(async move {
            plane
                .casts
                .deliveries
                .join(async { _ = timeout(PATIENCE, plane.deliver_own_casts()).await })
                .await;
            drop(has_ended);
        });
        tokio::select! {
            biased;
            _ = end => {}
            () = self.shutdown.out_of_time(Instant::now() + PATIENCE) => {}
        }
        self.nest.submit(Input::Observed { stamp: self.numbers.end() });
    }

    async fn deliver_own_casts(self: &Arc<Self>) {
        let view = self.view();
        let mut held = self.paced(|| self.held_names()).await;
        held.retain(|(name, species)| {
            view.owner_for(hash64(name), Needs::of(*species)) != Some(view.me())
        });
        let mut names: Vec<_> =
            held.into_iter().map(|(name, _)| name).chain(self.queues.names()).collect();
        // The casts to a grounded bird have arrived, although they wait.
        let is_grounded = |name: &str| {
            let entry = self.table.find(name, hash64(name));
            entry.is_some_and(|entry| matches!(entry.phase(), BirdPhase::Grounded(_)))
        };
        while !self.is_closed() && (!names.is_empty() || self.queues.is_switching()) {
            sleep(LOOK_AGAIN).await;
            let waits =
                |name: &Arc<str>| (self.holds(name) && !is_grounded(name)) || self.queues.has(name);
            self.paced(|| names.retain(waits)).await;
        }
        let view = self.view();
        let links = view.members().iter().flat_map(|member| self.links_to(member.id, None));
        self.confirm(links.collect(), PATIENCE).await;
    }
}
