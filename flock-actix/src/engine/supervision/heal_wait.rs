//! Holds the messages of a bird that migrates while another instance's state may be on its way.
//!
//! After a partition heals, calls reach the surviving instance sooner than the other instance's state does. After a
//! freeze of the process, some calls are already in the mailbox. A stale instance takes the other's state only if it
//! hasn't changed its own, so it must not handle these calls yet.
//!
//! The bird asks the core once after a freeze or a raise of its fencing token, and before each batch of messages
//! while nests are finding each other again after a partition. It does so only when it has work, so an idle one costs
//! nothing.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::Context;
use std::time::Duration;

use flock_proto::{Location, Nest};
use futures_core::future::BoxFuture;
use tokio::time::{sleep, timeout};

use crate::cluster::control::core_handle::Core;
use crate::cluster::control::partition_heal::PartitionHeal;
use crate::cluster::delivery::bird_entry::BirdEntry;
use crate::cluster::delivery::freeze_detector::FreezeCount;

/// Below the default deadline of a call. The other instance may itself be waiting for this bird.
const MAX_WAIT: Duration = Duration::from_secs(3);

const LOOK_EVERY: Duration = Duration::from_millis(20);

pub(super) struct HealWait {
    core: Arc<Core>,
    fence: Arc<AtomicU64>,
    known_fence: u64,
    known_freezes: FreezeCount,
    wait: Option<BoxFuture<'static, ()>>,
    /// Whether a wait has just ended.
    is_cleared: bool,
}

impl HealWait {
    pub(super) fn new(core: Arc<Core>, entry: &BirdEntry, fence: Arc<AtomicU64>) -> Self {
        let known_fence = fence.load(Ordering::Acquire);
        let known_freezes = entry.home.freeze_detector.freeze_count(entry.home.now());
        Self { core, fence, known_fence, known_freezes, wait: None, is_cleared: false }
    }

    /// Whether the bird must take no message now. If so, the task is woken later.
    pub(super) fn holds(&mut self, entry: &Arc<BirdEntry>, task: &mut Context<'_>) -> bool {
        let fence = self.fence.load(Ordering::Acquire);
        let now = entry.home.now();
        let freezes = entry.home.freeze_detector.freeze_count(now);
        let is_cleared = std::mem::take(&mut self.is_cleared);
        let is_in_doubt = (fence, freezes) != (self.known_fence, self.known_freezes)
            || self.core.partition_heal.age(now) < MAX_WAIT;
        if is_in_doubt && !is_cleared && self.wait.is_none() {
            let only_instance = self.only_instance(entry.clone());
            self.wait = Some(Box::pin(async { _ = timeout(MAX_WAIT, only_instance).await }));
        }
        let Some(wait) = &mut self.wait else { return false };
        if wait.as_mut().poll(task).is_ready() {
            self.wait = None;
            self.is_cleared = true;
            self.known_fence = fence;
            self.known_freezes = freezes;
            // The bird's task must first fetch the states that have arrived.
            task.waker().wake_by_ref();
        }
        true
    }

    /// Resolves when this nest knows of no other instance.
    fn only_instance(&self, entry: Arc<BirdEntry>) -> impl Future<Output = ()> + use<> {
        let core = self.core.clone();
        let fence = self.fence.clone();
        let known_fence = self.known_fence;
        async move {
            let plane = &entry.home;
            // Just after a freeze, the core hasn't heard yet whether the others took it for dead.
            while fence.load(Ordering::Acquire) == known_fence
                && plane.freeze_detector.since_freeze(plane.now()) < MAX_WAIT
                && core
                    .inspect(|nest| nest.view().members().len() + nest.lost_nests().len() > 1)
                    .await
                    == Some(true)
            {
                sleep(LOOK_EVERY).await;
            }
            loop {
                let name = entry.name.clone();
                let now = plane.now();
                let is_early =
                    core.partition_heal.age(now).min(plane.freeze_detector.since_freeze(now))
                        < MAX_WAIT;
                let must_wait = move |nest: &Nest| {
                    // An instance that will give way leaves its messages to the survivor.
                    let stays = || {
                        PartitionHeal::is_complete(nest) && nest.owner_of(&name) == Some(nest.id())
                    };
                    nest.locate(&name) == Location::Unclear || (is_early && !stays())
                };
                if core.inspect(must_wait).await != Some(true) {
                    return;
                }
                sleep(LOOK_EVERY).await;
            }
        }
    }
}
