//! What a bird's task does when an instance ends: it winds the instance down, and decides whether
//! the bird hatches again on this nest.
//!
//! After a panic, the calls in progress fail with `Crashed`, and queued messages stay in the
//! mailbox. The bird hatches again on this nest, and keeps its fencing token. The core isn't
//! involved unless the bird is grounded.
//!
//! A bird that ends for good first handles its waiting casts (`backlog`). An orderly end then has these steps:
//!
//! 1. `will_end` runs (`last_turn`).
//! 2. The calls in progress finish, then the actor's own messages, and then its other work (`drain`).
//! 3. `before_end` runs, and the snapshot is taken (`last_turn`).
//! 4. The actor's `stopping` and `stopped` run, unless it moves with all its state. Its set-up ends.
//! 5. A durable bird waits for its last commit.
//! 6. The core learns of the end. Only now may another instance hatch.
//!
//! An idle bird saves while it still runs, because it may stay awake. It then takes steps 4 to 6.
//!
//! A bird that is unused, and awake only because of `stay_awake`, goes to sleep when it is told to move. It takes
//! steps 2 to 6.

use std::future::{pending, poll_fn};
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use flock_proto::{EndWhy, Event, Profile, Suspension, Why};
use tokio::time::sleep;

use crate::cluster::delivery::bird_entry::BirdPhase;
use crate::cluster::delivery::ending::Ending;
use crate::cluster::delivery::epoch::Loss;
use crate::cluster::delivery::orders::InstanceEnd;
use crate::cluster::delivery::recipients::groups::handover;
use crate::cluster::delivery::species::Restart;
use crate::cluster::memory::NOT_WORTH_A_MOVE;
use crate::engine::durability::StoredBird;
use crate::engine::feeds::Feeds;
use crate::engine::supervision::backlog;
use crate::engine::supervision::bird_task::Restarter;
use crate::engine::supervision::drain::{Drain, Drained};
use crate::engine::supervision::failures::Failures;
use crate::engine::supervision::hatch_reports;
use crate::engine::supervision::history::History;
use crate::engine::supervision::instance::{Ended, Fault, Instance};
use crate::engine::supervision::last_turn::LastTurn;
use crate::engine::supervision::own_messages;
use crate::engine::supervision::rivals::last_state;

/// The error message of a failed hatch is truncated to this many bytes.
const MAX_REASON: usize = 1000;

/// The time for the calls in progress of a bird whose backlog has used up the drain timeout.
const AFTER_BACKLOG: Duration = Duration::from_secs(1);

impl Restarter {
    /// Handles the end of an instance, or a failed hatch. If the bird won't hatch again on this
    /// nest, reports that to the nest's core and returns `true`.
    pub(super) async fn has_ended(&mut self, end: InstanceEnd) -> bool {
        let end = self.finish_commits(end).await;
        let end = self.with_kept_snapshot(end);
        let is_stop = matches!(end, InstanceEnd::Itself | InstanceEnd::Stopped(EndWhy::Stopped, _));
        Feeds::of(self.plane()).publishers.end(self.name(), is_stop && !self.plane().is_closed());
        if let InstanceEnd::Departed(Suspension::LastNest, state) = &end
            && self.entry().linger().await
        {
            self.rare().snapshot = state.clone();
            self.rare().restarts_for = Some(Loss::Move);
            (self.why, self.attempt) = (Why::Move, 1);
            self.stored_mut().into_iter().for_each(StoredBird::forget_instance);
            return false;
        }
        let retried = match end {
            InstanceEnd::Crashed(reason) | InstanceEnd::NotHatched(reason)
                if self.is_first_hatch() =>
            {
                self.after_failed_first_hatch(reason).await
            }
            InstanceEnd::Crashed(reason) => self.after_crash(reason).await,
            InstanceEnd::NotHatched(reason) => self.after_failed_hatch(reason).await,
            end => Err(end),
        };
        let retried = retried.map_err(|end| self.with_kept_snapshot(end));
        let end = match retried {
            Ok(()) | Err(InstanceEnd::Outdated) => {
                if self.begins_anew() && retried.is_err() {
                    self.note_superseded();
                }
                if retried.is_err() {
                    self.rare().restarts_for.get_or_insert(Loss::Superseded);
                }
                self.attempt += 1;
                self.stored_mut().into_iter().for_each(StoredBird::forget_instance);
                return false;
            }
            // If the nest's core has queued an `End` command, end the bird even if it was about to
            // move to another nest.
            Err(InstanceEnd::Stopped(_, state) | InstanceEnd::Departed(_, state))
                if let Some(why) = self.commands.pending_end() =>
            {
                InstanceEnd::Stopped(why, state)
            }
            Err(end) => end,
        };
        let end = self.settle_stop_hooks(end);
        self.hand_over_memberships(&end);
        self.plane().recipients.memberships.end_all(self.name());
        if let Some(stored) = self.stored() {
            stored.stop_if_ended(&end).await;
        }
        if let Some(checkpoints) = &self.checkpoints {
            checkpoints.close();
        }
        // The nest's core must learn that the bird hatched before it learns of the bird's end.
        hatch_reports::flush();
        if matches!(end, InstanceEnd::Departed(_, None)) && self.skips_move() {
            let instances = self.plane().instances();
            if instances.release_name(
                self.entry(),
                self.commands.fence(),
                self.blueprint.handlers.id,
            ) {
                return true;
            }
        }
        let now = self.plane().now();
        let log = self.rare.as_ref().and_then(|rare| rare.crashes.as_deref());
        let crashes = log.map(|log| log.ages(now)).unwrap_or_default();
        let left_behind = self.watch_leave();
        self.plane().instances().instance_ended(self.entry(), self.commands.fence(), end, crashes);
        if let Some(left_behind) = left_behind {
            self.flush_if_left_behind(left_behind).await;
        }
        true
    }

    fn hand_over_memberships(&self, end: &InstanceEnd) {
        if matches!(end, InstanceEnd::Departed(Suspension::Move | Suspension::Heal, _)) {
            handover::begin(self.plane(), self.name());
        }
    }

    /// Whether this instance runs only because its nest keeps birds awake, and its name may leave the registry.
    pub(super) fn is_unused(&self, instance: &Instance) -> bool {
        let Some(engine) = instance.engine() else { return false };
        let view = self.plane().view();
        let species = self.blueprint.handlers.id;
        // A nest that runs this species without a store would start the bird anew, without its state. Only the bird's
        // record in the registry prevents that.
        let lacks_store =
            |nest: &Profile| nest.species.contains(&species) && !nest.is_durable(species);
        engine
            .uses()
            .is_some_and(|uses| uses.stays_awake_unused_for(NOT_WORTH_A_MOVE, self.plane().now()))
            && self.entry().may_sleep()
            && !instance.shared.has_work()
            && !engine.awaits_slot()
            && !view.members().iter().map(|member| &*member.profile).any(lacks_store)
    }

    fn skips_move(&self) -> bool {
        self.rare.as_ref().is_some_and(|rare| rare.skips_move)
    }

    /// Waits for the last commit of a durable bird's instance, so that the next instance finds it.
    /// Returns how the instance ended, which the nest's core may change meanwhile.
    async fn finish_commits(&mut self, mut end: InstanceEnd) -> InstanceEnd {
        let Some(last_commit) = self.stored().map(StoredBird::last_commit) else { return end };
        if matches!(end, InstanceEnd::Crashed(_) | InstanceEnd::Outdated | InstanceEnd::Itself) {
            self.entry().with(|state| state.enter(BirdPhase::Hatching));
            end = self.unless_ended(last_commit).await.err().unwrap_or(end);
        }
        let Some(stored) = self.stored_mut() else { return end };
        stored.finish(end).await
    }

    /// Fails the bird's start, unless this nest is leaving. A leaving nest refuses requests, such as
    /// a start that `hatch` makes, so the bird waits for its move and its next nest decides.
    async fn after_failed_first_hatch(&mut self, reason: String) -> Result<(), InstanceEnd> {
        if !self.flock.parts().leave.has_begun() {
            return Err(InstanceEnd::NotHatched(reason));
        }
        tracing::debug!(bird = %self.name(), reason, "a first hatch has failed on a leaving nest");
        self.unless_ended(pending()).await
    }

    /// Counts a crash and waits for the backoff. Returns an error if the bird must not hatch again:
    /// it has exceeded its restart limit, or the nest's core ended it during the wait.
    async fn after_crash(&mut self, reason: String) -> Result<(), InstanceEnd> {
        self.entry().with(|state| state.enter(BirdPhase::Hatching));
        match self.record_crash(reason.clone()) {
            Some(backoff) => {
                self.entry().count_restart(Restart::Panic, &reason);
                self.unless_ended(sleep(backoff)).await
            }
            None => Err(InstanceEnd::Crashed(reason)),
        }
    }

    /// Returns how long to wait until the next hatch, or `None` if the bird has exceeded its restart
    /// limit.
    fn record_crash(&mut self, reason: String) -> Option<Duration> {
        let now = self.plane().now();
        let first = self.plane().settings.backoff;
        self.plane().nest.event(Event::Crashed { bird: self.name().clone(), reason });
        self.crashes().record(now, first)
    }

    /// Waits for the next attempt after a failed hatch. If the nest's core ends the bird during
    /// this time, returns how it ended.
    ///
    /// A failed hatch doesn't count as a crash, so that a temporary database outage can't exhaust
    /// the restart limit. The hatch is retried for as long as the core wants the bird here.
    async fn after_failed_hatch(&mut self, mut reason: String) -> Result<(), InstanceEnd> {
        reason.truncate(reason.floor_char_boundary(MAX_REASON));
        let plane = self.plane().clone();
        let bird = self.name().clone();
        let species = self.blueprint.handlers.species;
        let failures = self
            .rare()
            .failures
            .get_or_insert_with(|| Failures::new(plane.clone(), species, bird, reason.clone()));
        failures.count = failures.count.saturating_add(1);
        let count = failures.count;
        self.entry().count_restart(Restart::HatchFailed, &reason);
        self.checkpoint_kept_snapshot();
        plane.cannot_hatch(self.entry(), Arc::new(reason));
        let backoff = self.crashes().backoff(count, plane.settings.backoff);
        self.unless_ended(sleep(backoff)).await
    }

    /// Ends an instance in order, unlike a crash. Returns how it ended, including a snapshot of the
    /// bird's state if one was taken.
    pub(super) async fn wind_down(
        &mut self,
        mut instance: Instance,
        end: InstanceEnd,
    ) -> InstanceEnd {
        self.entry().with(|state| state.enter(BirdPhase::Ending));
        // Calls in progress may be waiting for a commit, too.
        self.stored().into_iter().for_each(StoredBird::give_up_if_store_is_lost);
        let (ended, state) = self.finish(&mut instance, &end).await;
        let is_stored = self.stored().is_some_and(StoredBird::may_have_row);
        let would_go_on = matches!(end, InstanceEnd::Departed(..) | InstanceEnd::Outdated);
        let why = self.latest_ending(&instance, self.ending(&instance, &end)).await;
        let defers_hooks =
            ended.is_none() && matches!(state, Some(Ok(_))) && self.defers_stop_hooks(&end, why);
        // If a stop has overtaken the move, `stopped` runs here. Drop the snapshot, or the next nest would restore it and
        // run `stopped` again.
        let state =
            state.filter(|_| why != Ending::Stop || self.blueprint.run_stop_hooks.is_none());
        let fault = match ended {
            // The bird was about to move, but stopped itself first. So there is nothing left to
            // move.
            // The stop of a stored bird counts only once it is committed, so its next nest decides.
            Some(Ok(())) if would_go_on && !is_stored && !self.blueprint.is_supervised => {
                return InstanceEnd::Itself;
            }
            Some(ended) => ended.err(),
            None => {
                own_messages::report_rest(&mut instance, self.entry());
                if defers_hooks {
                    instance.end_without_hooks();
                    None
                } else {
                    instance.stop(why).await
                }
            }
        };
        if let Some(Fault::Panic(reason)) = fault {
            self.record_crash(reason);
        }
        // Broadcasts must not collect in the mailbox from here on, because it may pass to a rival that has them.
        self.hand_over_memberships(&end);
        if matches!(end, InstanceEnd::Departed(..)) {
            if let Some(stored) = self.stored() {
                stored.send_deferred_casts().await;
            }
            self.plane().recipients.peers.flush(self.plane()).await;
        }
        if matches!(end, InstanceEnd::Departed(Suspension::Move | Suspension::Heal, _))
            && self.plane().casts.has_bird_sent()
        {
            self.flock.parts().flush_router(self.plane().settings.drain_timeout).await;
            self.plane().await_own_casts().await;
        }
        let why = self.ending(&instance, &end);
        let latest = self.latest_ending(&instance, why).await;
        let state = if self.outdates_snapshot(why) || self.outdates_snapshot(latest) {
            self.blueprint.standby.map(|_| History::placeholder())
        } else {
            let state = state.and_then(|state| self.usable_snapshot(state));
            last_state(self.entry(), instance.shared.in_flight(), state)
        };
        if defers_hooks {
            self.rare().snapshot.clone_from(&state);
        }
        match end {
            InstanceEnd::Outdated => {
                self.rare().snapshot = state;
                end
            }
            InstanceEnd::Stopped(why, _) => InstanceEnd::Stopped(why, state),
            InstanceEnd::Departed(why, _) => InstanceEnd::Departed(why, state),
            end => end,
        }
    }

    fn ending(&self, instance: &Instance, end: &InstanceEnd) -> Ending {
        match *end {
            _ if self.plane().is_closed() => Ending::Shutdown,
            _ if self.skips_move() => Ending::Idle,
            InstanceEnd::Stopped(why, _) => Ending::of_end(why),
            InstanceEnd::Departed(why, _) => Ending::of_suspension(why),
            InstanceEnd::Idle => Ending::Idle,
            _ if instance.restarts_in_order() => Ending::Move,
            _ => Ending::Superseded,
        }
    }

    /// Lets the instance finish its calls and run its hooks. Returns how it has ended meanwhile, if it
    /// has, and its snapshot if another instance needs one.
    async fn finish(
        &self,
        instance: &mut Instance,
        end: &InstanceEnd,
    ) -> (Option<Ended>, Option<Result<Bytes, String>>) {
        let why = self.ending(instance, end);
        let suspension = match *end {
            InstanceEnd::Departed(why, _) => Some(why),
            _ => (why == Ending::Move).then_some(Suspension::Move),
        };
        // An idle bird has saved already, unless it waits for its restart. A nest that is dropped ends its
        // birds as a kill would.
        if (matches!(end, InstanceEnd::Idle) && !instance.is_paused()) || self.plane().is_closed() {
            return (self.finish_idle(instance, why).await, None);
        }
        let continues = !matches!(
            end,
            InstanceEnd::Stopped(EndWhy::Stopped | EndWhy::LeftBehind, _) | InstanceEnd::Idle
        );
        let mut drain_within = self.plane().settings.drain_timeout;
        let is_for_good = matches!(
            end,
            InstanceEnd::Stopped(EndWhy::Stopped, _)
                | InstanceEnd::Departed(Suspension::Stopped | Suspension::LastNest, _)
        );
        if is_for_good {
            match backlog::work_off(instance, &self.commands).await {
                Ok(true) => {}
                Ok(false) => drain_within = drain_within.min(AFTER_BACKLOG),
                Err(ended) => return (Some(ended), None),
            }
        }
        let why = self.latest_ending(instance, why).await;
        let continues = continues && !self.outdates_snapshot(why);
        let turn = LastTurn::announce(instance, self.entry().clone(), why);
        let ended = match Drain::new(instance, &self.commands, suspension)
            .within(drain_within)
            .run(why)
            .await
        {
            Ok(_) if self.plane().is_closed() => return (None, None),
            Ok(Drained { deadline, .. }) => {
                let why = self.latest_ending(instance, why).await;
                turn.run(instance, why, continues, deadline).await
            }
            Err(ended) => Some(ended),
        };
        let time_limit = self.plane().settings.drain_timeout;
        let late = || Err(format!("its snapshot could not be taken within {time_limit:?}"));
        (
            ended,
            (continues && self.blueprint.standby.is_some())
                .then(|| turn.snapshot().unwrap_or_else(late)),
        )
    }

    /// A bird that has done work since its save must save again.
    async fn finish_idle(&self, instance: &mut Instance, why: Ending) -> Option<Ended> {
        match Drain::new(instance, &self.commands, None).run(why).await {
            Ok(Drained { deadline, has_worked: true }) if !self.plane().is_closed() => {
                let turn = LastTurn::announce(instance, self.entry().clone(), why);
                turn.run(instance, why, false, deadline).await
            }
            drained => drained.err(),
        }
    }

    /// The reason to end, which may have changed since it was `why`.
    async fn latest_ending(&self, instance: &Instance, why: Ending) -> Ending {
        let was_frozen =
            self.blueprint.rehatches && instance.shared.in_flight().was_frozen(self.entry());
        match poll_fn(|cx| Poll::Ready(self.commands.poll_next_ending(cx))).await {
            _ if why == Ending::Superseded || was_frozen => Ending::Superseded,
            Poll::Ready(next) => next,
            Poll::Pending => why,
        }
    }

    /// Returns the snapshot, if it was taken. Otherwise reports that the bird's state is lost.
    fn usable_snapshot(&self, state: Result<Bytes, String>) -> Option<Bytes> {
        let lost = |why| Event::StateLost { bird: self.name().clone(), why };
        state.map_err(|why| self.plane().nest.event(lost(why))).ok()
    }
}
