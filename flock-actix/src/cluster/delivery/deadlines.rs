//! Periodic work of the data plane: enforces deadlines, retries messages and expires entries.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use flock_proto::{BirdName, Input, Time};

use crate::base::error::CallError;
use crate::base::runtime::time_slice;
use crate::base::spare_buffers;
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::bird_entry::{BirdEntry, BirdPhase, State};
use crate::cluster::delivery::envelope::Envelope;
use crate::cluster::delivery::inactive_entries::Round;

/// How often deadlines are checked. A call may time out up to two intervals late, because its timer
/// only starts at the next check, and its expiry is only noticed at another check.
const EVERY: Duration = Duration::from_millis(20);

/// How much of each interval the check of the inactive entries may take. The data thread needs the rest for its links
/// and for the store.
const TIME_FOR_ENTRIES: Duration = Duration::from_micros(500);

/// How often to retry a bird lookup while calls are waiting for its result.
const ASK_EVERY: Duration = Duration::from_secs(1);

/// How many lookups are retried in that time, at most. Each costs the core a step, and perhaps the store a read.
const ASKED_AGAIN_AT_ONCE: usize = 2048;

/// The longest pause before a bird is started again for its casts. Up to that, the pause is half of their age.
const MAX_BACKOFF: Duration = Duration::from_secs(30);

/// How long to cache that a bird is grounded.
const GROUNDED_FOR: Duration = Duration::from_secs(1);

/// The time allowed for a hatch error to travel back to a caller on another nest. While a bird
/// can't hatch, such calls are failed this much ahead of their deadline. The caller then sees the
/// hatch error instead of a timeout.
const RETURN_TRIP: Duration = Duration::from_millis(100);

impl DataPlane {
    /// Runs the periodic checks, and routes the queued messages, until the data plane is closed or dropped. Both may run
    /// user code. Slow user code doesn't delay heartbeats, because they are sent from another thread.
    pub(crate) fn sweep_forever(self: &Arc<Self>) -> impl Future<Output = ()> + Send + 'static {
        let (weak, queues) = (Arc::downgrade(self), self.queues.clone());
        async move {
            let mut ticks = tokio::time::interval(EVERY);
            ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
            let mut round = Round::default();
            loop {
                let due = tokio::select! {
                    biased;
                    due = ticks.tick() => Some(due),
                    () = queues.ready() => None,
                };
                let Some(plane) = weak.upgrade().filter(|plane| !plane.is_closed()) else { return };
                if let Some(due) = due {
                    plane.stats.add_lag("data", due.elapsed());
                    time_slice::tick();
                    plane.sweep(&mut round);
                }
                if queues.is_active() {
                    plane.route_queued();
                    drop(plane);
                    tokio::task::yield_now().await;
                }
            }
        }
    }

    fn sweep(self: &Arc<Self>, round: &mut Round) {
        let now = self.now();
        if let Some(stamp) = self.timestamps.take_newer() {
            self.nest.submit(Input::Observed { stamp });
        }
        self.pending.fail_expired(now);
        for link in self.forwarded.take_overdue(now) {
            self.pending.fail_sent_over(link);
        }
        self.queues.sweep(self.has_room_for_look_up());
        self.flushes.sweep(now);
        self.agreements.sweep();
        self.check_inactive_entries(round);
        self.recipients.sweep(self, now);
        self.service.sweep(self, now);
        spare_buffers::free_unused();
    }

    /// Schedules periodic checks of this entry, until it has a running instance or is removed.
    pub(super) fn track_inactive(&self, entry: &Arc<BirdEntry>) {
        self.inactive_entries.add(entry.clone());
    }

    /// Begins or continues a round of checks.
    fn check_inactive_entries(self: &Arc<Self>, round: &mut Round) {
        let now = self.now();
        if round.is_over() {
            *round = self.inactive_entries.begin_round();
        }
        while !round.is_over() {
            self.inactive_entries.check_chunk(round, |entry, waits| {
                let stays = self.check_inactive_entry(entry, now);
                if stays && let BirdPhase::Waiting(asked) = entry.phase() {
                    waits.push(now.since(asked));
                }
                stays
            });
            if !round.is_over() && self.now().since(now) > TIME_FOR_ENTRIES {
                return;
            }
        }
        self.waiting.store(round.waits.len(), Ordering::Relaxed);
        self.gauges.note_look_ups(&mut round.waits);
    }

    /// Checks an entry without a running instance. Returns `false` if the entry needs no further
    /// checks.
    fn check_inactive_entry(self: &Arc<Self>, entry: &Arc<BirdEntry>, now: Time) -> bool {
        let (phase, is_gated) = entry.with(|state| (state.phase.clone(), state.is_gated()));
        if phase == BirdPhase::Departed || phase.awaits_bird() {
            fail_overdue(entry, now, &CallError::TimedOut);
        }
        match &phase {
            BirdPhase::Gone => return false,
            _ if is_gated => {}
            BirdPhase::Retrying(reason) => {
                let error = CallError::NotHatched { reason: reason.as_ref().clone() };
                fail_overdue(entry, now + RETURN_TRIP, &error);
            }
            _ if phase.awaits_bird() && self.is_for_other_nest(entry) => {
                self.table.remove(entry, |state| state.phase == phase && !state.is_gated());
            }
            BirdPhase::Waiting(asked) if self.may_ask_again(now.since(*asked)) => {
                self.look_up_again(entry)
            }
            BirdPhase::BackingOff(until) if now >= *until => self.look_up_again(entry),
            BirdPhase::Moved(moved) if now >= moved.1 => entry.close_gate(None),
            BirdPhase::Grounded(why) if now >= why.1 => self.look_up_again(entry),
            BirdPhase::Hatching | BirdPhase::Running | BirdPhase::Ending => return false,
            _ => {}
        }
        true
    }

    /// Whether to retry a lookup that has had no answer for this long. Retries must not add to an overload that delays
    /// the answers.
    fn may_ask_again(&self, waited: Duration) -> bool {
        let rounds = 1 + self.waiting.load(Ordering::Relaxed) / ASKED_AGAIN_AT_ONCE;
        waited >= ASK_EVERY * rounds as u32 && !self.nest.is_behind()
    }

    fn is_for_other_nest(&self, entry: &BirdEntry) -> bool {
        let view = self.members.load();
        let has_other_owner = view.owner(entry.hash).is_some_and(|owner| owner != view.me());
        (view.is_uniform() && has_other_owner) || self.shutdown.has_left()
    }

    /// Asks the core again for the bird of an entry that waits. Removes the entry instead if it has no messages, or if
    /// these belong elsewhere.
    pub(super) fn look_up_again(&self, entry: &Arc<BirdEntry>) {
        let (now, mut oldest) = (self.now(), None);
        let is_for_other_nest = self.is_for_other_nest(entry);
        self.table.remove(entry, |state| {
            if !state.phase.awaits_bird() || state.is_gated() {
                return false;
            }
            state.phase = BirdPhase::Waiting(now);
            oldest = state.inbox.first().filter(|_| !is_for_other_nest).map(|first| *first.info());
            oldest.is_none()
        });
        oldest.inspect(|info| self.request_bird(entry, info));
    }

    /// Fails some messages of an entry whose bird couldn't be started. The others wait, and try again later. Does nothing
    /// unless `applies`, which is called with the entry locked, returns `true`.
    pub(super) fn back_off(
        &self,
        entry: &Arc<BirdEntry>,
        error: &CallError,
        fails: impl Fn(&Envelope) -> bool,
        applies: impl FnOnce(&mut State) -> bool,
    ) {
        let (now, mut failed) = (self.now(), Vec::new());
        self.table.remove(entry, |state| {
            if !applies(state) {
                return false;
            }
            failed = state.withdraw(|inbox| inbox.take_if(fails));
            let Some(oldest) = state.inbox.first().map(|first| first.info()) else { return true };
            let age = if oldest.is_call { Duration::ZERO } else { oldest.age_as_cast(now) };
            state.phase = BirdPhase::BackingOff(now + (age / 2).min(MAX_BACKOFF));
            false
        });
        self.track_inactive(entry);
        entry.fail_all(failed, error);
    }

    /// Fails the calls to a grounded bird. Its casts wait for the revival. Does nothing unless `applies`, which is called
    /// with the entry locked, returns `true`.
    pub(super) fn ground(
        &self,
        entry: &Arc<BirdEntry>,
        reason: String,
        applies: impl FnOnce(&mut State) -> bool,
    ) {
        let phase = BirdPhase::Grounded(Box::new((reason.clone(), self.now() + GROUNDED_FOR)));
        let failed = entry.with(|state| {
            if state.phase == BirdPhase::Gone || !applies(state) {
                return Vec::new();
            }
            state.phase = phase;
            state.withdraw(|inbox| inbox.take_if(|message| !message.counts_if_lost()))
        });
        self.track_inactive(entry);
        entry.fail_all(failed, &CallError::Grounded { reason });
    }

    /// Records that this bird failed to hatch and will be retried. Calls to the bird wait for the
    /// next attempt. A call that runs out of time meanwhile fails with `reason`.
    pub(crate) fn cannot_hatch(&self, entry: &Arc<BirdEntry>, reason: Arc<String>) {
        entry.with(|state| state.enter(BirdPhase::Retrying(reason)));
        self.track_inactive(entry);
    }

    /// Why the last hatch of this bird failed, if this nest is going to try again.
    pub(crate) fn why_retrying(&self, name: &BirdName) -> Option<String> {
        match self.table.find(name.as_str(), name.hash64())?.phase() {
            BirdPhase::Retrying(reason) => Some(reason.as_ref().clone()),
            _ => None,
        }
    }
}

/// Fails the messages that can't wait until `until`, or whose caller has gone.
fn fail_overdue(entry: &BirdEntry, until: Time, error: &CallError) {
    entry.fail_all(entry.with(|state| state.inbox.take_overdue(until)), error);
}
