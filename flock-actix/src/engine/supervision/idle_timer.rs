//! Notices that an instance has had no messages and no work for a while, and queues it for a permit to save. The bird
//! goes on running in that queue, and leaves it when it has something to do.
//!
//! A durable bird also joins the queue before its idle time has passed if the nest's budget of memory asks it to. One
//! that stays awake joins it only then, and has no timer.
//!
//! A bird with [work of its own](super::own_work) stays out of the queue until that is done, for up to an hour.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context as TaskContext, Poll, Waker};
use std::time::Duration;

use tokio::sync::oneshot;
use tokio::time::{Instant, Sleep, sleep};

use crate::cluster::delivery::bird_entry::BirdEntry;
use crate::cluster::delivery::ending::Ending;
use crate::cluster::delivery::save_limit::SavePermit;
use crate::cluster::memory::{Budget, EvictionHandle, UseHistory};
use crate::engine::bird::any_actor::AnyActor;
use crate::engine::bird::shared::{Shared, WorkCheck};
use crate::engine::supervision::idle_save::IdleSave;
use crate::engine::supervision::own_work::LONGEST_IDLE_WORK;

/// The idle timeout is divided into this many timer ticks. Counting ticks avoids reading the clock
/// for each message. In return, an idle bird may be stopped up to one tick late.
const TICKS: u32 = 4;

const COARSEST_GRID: Duration = Duration::from_millis(50);

pub(super) struct IdleTimer {
    tick: Duration,
    pub(super) stays_awake: bool,
    /// `None` until the first poll.
    sleep: Option<Pin<Box<Sleep>>>,
    /// The ticks since the bird was last busy.
    quiet_ticks: u32,
    /// Lets the budget of memory put the bird to sleep early. Set only if the bird is durable, because any other bird
    /// may rely on its idle time to keep its state.
    early: Option<EvictionHandle>,
    /// Whether the bird would be idle, but for its own work or the check for it.
    awaits_work: bool,
    /// When the bird has first declined the budget's request because of its work, and its count of messages then.
    declined: Option<(Instant, u32)>,
    /// Set while the bird waits for a permit to save.
    save_permit: Option<Pin<Box<dyn Future<Output = SavePermit>>>>,
    /// Dropping this cancels the last save, which must not outlive the instance.
    _save: Option<oneshot::Sender<()>>,
}

impl IdleTimer {
    pub(super) fn new(idle_after: Duration) -> Box<Self> {
        let tick = (idle_after / TICKS).max(Duration::from_millis(1));
        Box::new(Self {
            tick,
            stays_awake: false,
            sleep: None,
            quiet_ticks: 0,
            early: None,
            awaits_work: false,
            declined: None,
            save_permit: None,
            _save: None,
        })
    }

    /// Notes that the bird is in use.
    #[inline]
    pub(super) fn touch(&mut self) {
        self.quiet_ticks = 0;
        self.early.iter().for_each(EvictionHandle::touch);
    }

    /// Lets the budget ask this bird to sleep, which would free these bytes.
    pub(super) fn may_sleep_early(
        &mut self,
        budget: &Budget,
        bytes: usize,
        uses: Option<&Arc<UseHistory>>,
        task: &Waker,
    ) {
        self.early.get_or_insert_with(|| budget.register(task, uses.cloned())).set_bytes(bytes);
    }

    /// Returns true if the bird has begun to save. Must always be called from the same task.
    #[inline]
    pub(super) fn poll(
        &mut self,
        actor: &mut dyn AnyActor,
        entry: &Arc<BirdEntry>,
        shared: &Shared,
        task: &mut TaskContext<'_>,
    ) -> bool {
        let is_tick =
            !self.stays_awake && self.sleep.as_ref().is_none_or(|sleep| sleep.is_elapsed());
        let may_be_idle = self.awaits_work || self.is_asked();
        if (!is_tick && !may_be_idle && self.save_permit.is_none()) || actor.is_waiting() {
            return false;
        }
        if is_tick {
            self.tick(entry, task);
            self.queue_if_idle(entry, shared);
        } else if may_be_idle && self.save_permit.is_none() {
            self.queue_if_idle(entry, shared);
        }
        self.save_permit.is_some() && self.poll_save_permit(actor, entry, shared, task)
    }

    /// Ends a supervised bird that is idle. An actor that stops itself after each start, as when its connection
    /// fails, never gets to [`Self::poll`]. So it saves while its instance ends instead. It can't stay awake after
    /// that, so it must already be known that the bird may end.
    pub(super) fn on_pause(
        &mut self,
        entry: &BirdEntry,
        shared: &Shared,
        task: &mut TaskContext<'_>,
    ) {
        // A paused actor can't save, and other birds would wait for its permit.
        self.save_permit = None;
        if !self.stays_awake && self.sleep.as_ref().is_none_or(|sleep| sleep.is_elapsed()) {
            self.tick(entry, task);
        }
        if self.is_idle(entry, shared) && may_end_idle(entry) == Some(true) {
            entry.end_idle();
        }
    }

    fn tick(&mut self, entry: &BirdEntry, task: &mut TaskContext<'_>) {
        if entry.take_touch() || may_end_idle(entry) == Some(false) {
            self.touch();
        }
        self.quiet_ticks = self.quiet_ticks.saturating_add(self.sleep.is_some().into());
        let pause = self.until_next_tick(entry);
        // `unconstrained` makes the poll register the timer even if the task has used up its tokio
        // coop budget.
        let mut next = tokio::task::unconstrained(self.sleep.insert(Box::pin(sleep(pause))));
        if Pin::new(&mut next).poll(task).is_ready() {
            task.waker().wake_by_ref();
        }
    }

    /// The ticks of many birds fall on the same times, so that their thread wakes less often.
    fn until_next_tick(&self, entry: &BirdEntry) -> Duration {
        let grid = (self.tick / 8).min(COARSEST_GRID).as_micros() as u64;
        let due = (entry.home.now() + self.tick).as_micros();
        // Only the first tick may be short, because the bird was in use at its beginning.
        match self.sleep {
            None => self.tick - Duration::from_micros(due % grid),
            Some(_) => self.tick,
        }
    }

    fn queue_if_idle(&mut self, entry: &BirdEntry, shared: &Shared) {
        if self.is_asked() && entry.take_touch() {
            self.touch();
        }
        self.awaits_work = self.is_idle(entry, shared) && self.save_permit.is_none();
        if !self.awaits_work {
            return shared.work_check.set(WorkCheck::NotAsked);
        }
        if self.is_work_over(entry, shared)
            && let Some(species) = entry.species()
        {
            self.awaits_work = false;
            let permit = species.save_limit.permit(Ending::Idle);
            // The budget of memory can't wait for a link.
            let sender =
                (entry.home.casts.has_bird_sent() && !self.is_asked()).then(|| entry.home.clone());
            self.save_permit = Some(Box::pin(async move {
                if let Some(plane) = sender {
                    Box::pin(plane.await_own_casts()).await;
                }
                permit.await
            }));
        }
    }

    /// Whether the actor has no work of its own, or that work has had its time. Otherwise the bird's task checks again
    /// after its next poll.
    fn is_work_over(&mut self, entry: &BirdEntry, shared: &Shared) -> bool {
        let check = shared.work_check.replace(WorkCheck::Asked);
        let is_over = match check {
            WorkCheck::HasNone => true,
            WorkCheck::HasWork => {
                self.tick.saturating_mul(self.quiet_ticks) >= LONGEST_IDLE_WORK
                    || (self.is_asked() && !self.declines_request(entry))
            }
            WorkCheck::NotAsked | WorkCheck::Asked => false,
        };
        if is_over {
            shared.work_check.set(WorkCheck::NotAsked);
            shared.in_flight().gives_up_work.set(check == WorkCheck::HasWork);
        }
        is_over
    }

    /// Lets the budget of memory ask other birds first. Calls may wait for that memory, so the bird declines only for as
    /// long as it would pause them in a move. On a leaving nest it is about to move anyway.
    fn declines_request(&mut self, entry: &BirdEntry) -> bool {
        let handled = entry.with(|state| state.handled);
        self.declined.take_if(|(_, before)| *before != handled);
        let (since, _) = self.declined.get_or_insert((Instant::now(), handled));
        let declines = since.elapsed() < entry.home.settings.longest_pause()
            || entry.home.shutdown.work_limit().is_some();
        self.early.iter().filter(|_| declines).for_each(EvictionHandle::touch);
        declines
    }

    #[cold]
    fn poll_save_permit(
        &mut self,
        actor: &mut dyn AnyActor,
        entry: &Arc<BirdEntry>,
        shared: &Shared,
        task: &mut TaskContext<'_>,
    ) -> bool {
        let Some(mut queued) = self.save_permit.take().filter(|_| self.is_idle(entry, shared))
        else {
            return false;
        };
        let Poll::Ready(save_permit) = queued.as_mut().poll(task) else {
            self.save_permit = Some(queued);
            return false;
        };
        if actor.has_own_messages() {
            // Such messages don't count as use, but the bird handles them before it saves.
            drop(save_permit);
            self.queue_if_idle(entry, shared);
            return false;
        }
        self.quiet_ticks = 0;
        if self.early.as_ref().is_some_and(EvictionHandle::begin_to_save) {
            entry.home.memory.early_sleeps.fetch_add(1, Ordering::Relaxed);
        }
        let in_flight = shared.in_flight().clone();
        self._save = Some(IdleSave::begin(actor, entry.clone(), in_flight, save_permit));
        true
    }

    /// Whether the idle time has passed, or the budget cuts it short. It begins anew if the bird is busy
    /// now.
    fn is_idle(&mut self, entry: &BirdEntry, shared: &Shared) -> bool {
        let may_sleep = entry.may_sleep();
        if may_sleep && self.awaits_work && shared.has_work() {
            // The commit of what its own work has changed is no use of the bird.
            return false;
        }
        if !may_sleep || shared.has_work() {
            self.touch();
        }
        let awaits_slot = || shared.engine.as_ref().is_some_and(|engine| engine.awaits_slot());
        (self.quiet_ticks > TICKS && !awaits_slot()) || self.is_asked()
    }

    #[inline]
    fn is_asked(&self) -> bool {
        self.early.as_ref().is_some_and(EvictionHandle::is_asked)
    }
}

fn may_end_idle(entry: &BirdEntry) -> Option<bool> {
    entry.species()?.may_end_idle.get().copied()
}
