//! Holds the messages of a bird in memory while it may be about to hear of another instance.
//!
//! After a partition heals, calls reach the surviving instance sooner than the other instance's state does. After a
//! freeze of the process, some calls are already in the mailbox. A stale instance takes the other's state only if it
//! hasn't changed its own, so it must not handle these calls yet. One without `Migrate` would overwrite what the other
//! has saved.
//!
//! A bird that migrates asks the core once after a freeze or a raise of its fencing token, and before each batch of messages
//! while nests are finding each other again after a partition. Any other asks only after a raise, so that its calls
//! need no check. Both do so only when they have work, so an idle bird costs nothing.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use flock_proto::{Location, Nest, Time};
use futures_core::future::BoxFuture;
use tokio::time::{sleep, timeout};

use crate::cluster::control::core_handle::Core;
use crate::cluster::control::partition_heal::PartitionHeal;
use crate::cluster::delivery::bird_entry::BirdEntry;
use crate::cluster::delivery::call_info::{CHIRP, CallInfo};
use crate::cluster::delivery::envelope::Envelope;
use crate::cluster::delivery::freeze_detector::FreezeCount;
use crate::engine::bird::shared::Shared;

/// Below the default deadline of a call. The other instance may itself be waiting for this bird.
const MAX_WAIT: Duration = Duration::from_secs(3);

/// How long the core may take to answer after [`MAX_WAIT`]. Both together stay below that deadline.
const LAST_LOOK_WITHIN: Duration = Duration::from_secs(1);

const LOOK_EVERY: Duration = Duration::from_millis(20);

/// How exactly the time of a bird's last message is known. Nests take longer to declare each other dead.
const NOTE_EVERY: Duration = Duration::from_secs(1);

pub(super) struct HealWait {
    core: Arc<Core>,
    fence: Arc<AtomicU64>,
    known_fence: u64,
    known_freezes: FreezeCount,
    wait: Option<BoxFuture<'static, ()>>,
    /// Whether a wait has just ended.
    is_cleared: bool,
    /// The time of the next message is noted if it comes after this.
    next_note: Time,
    is_note_due: bool,
}

impl HealWait {
    pub(super) fn new(core: Arc<Core>, entry: &BirdEntry, fence: Arc<AtomicU64>) -> Self {
        let known_fence = fence.load(Ordering::Acquire);
        let known_freezes = entry.home.freeze_detector.freeze_count(entry.home.now());
        Self {
            core,
            fence,
            known_fence,
            known_freezes,
            wait: None,
            is_cleared: false,
            next_note: Time::default(),
            is_note_due: true,
        }
    }

    /// Whether the bird must take no message now. If so, the task is woken later.
    pub(super) fn holds(&mut self, entry: &Arc<BirdEntry>, task: &mut Context<'_>) -> bool {
        let fence = self.fence.load(Ordering::Acquire);
        let now = entry.home.now();
        let freezes = entry.home.freeze_detector.freeze_count(now);
        self.is_note_due = now >= self.next_note;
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

    /// Call this for each message that the bird takes, so that a heal can tell whether it was in use.
    #[inline]
    pub(super) fn on_message(&mut self, entry: &BirdEntry, shared: &Shared, envelope: &Envelope) {
        if self.is_note_due {
            self.note_message(entry, shared, envelope.info());
        }
    }

    #[cold]
    fn note_message(&mut self, entry: &BirdEntry, shared: &Shared, info: &CallInfo) {
        if info.message != CHIRP && !entry.is_firing(info) {
            (self.next_note, self.is_note_due) = (entry.home.now() + NOTE_EVERY, false);
            let now = entry.home.settings.system_clock.calendar();
            shared.in_flight().ancestry.borrow_mut().note_message(now);
        }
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
            rivals_ended(&core, &entry).await;
        }
    }
}

/// The wait of a bird that hatches again if it has a rival. It exists only while it lasts.
pub(super) struct RivalWait(BoxFuture<'static, bool>);

impl RivalWait {
    pub(super) fn new(core: Arc<Core>, entry: Arc<BirdEntry>) -> Self {
        Self(Box::pin(async move {
            if timeout(MAX_WAIT, rivals_ended(&core, &entry)).await.is_ok() {
                return false;
            }
            let name = entry.name.clone();
            let has_rival = core.inspect(move |nest| nest.runs_elsewhere(&name));
            timeout(LAST_LOOK_WITHIN, has_rival).await == Ok(Some(true))
        }))
    }

    /// Ready with `true` if the time is up, and a rival still runs.
    pub(super) fn poll(&mut self, task: &mut Context<'_>) -> Poll<bool> {
        self.0.as_mut().poll(task)
    }
}

/// Resolves when the nests have found each other, and the core knows of no other instance.
async fn rivals_ended(core: &Core, entry: &BirdEntry) {
    let plane = &entry.home;
    loop {
        let name = entry.name.clone();
        let now = plane.now();
        let is_early =
            core.partition_heal.age(now).min(plane.freeze_detector.since_freeze(now)) < MAX_WAIT;
        let must_wait = move |nest: &Nest| {
            // An instance that will give way leaves its messages to the survivor.
            let stays =
                || PartitionHeal::is_complete(nest) && nest.owner_of(&name) == Some(nest.id());
            nest.locate(&name) == Location::Unclear || (is_early && !stays())
        };
        if core.inspect(must_wait).await != Some(true) {
            return;
        }
        sleep(LOOK_EVERY).await;
    }
}
