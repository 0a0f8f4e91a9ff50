//! How a nest leaves its flock.
//!
//! The first call to `Flock::leave`, or the drop of the last handle, spawns a task on the nest's control thread. The
//! task keeps running even if that caller stops waiting, and all callers get the same outcome.
//!
//! Birds that are unused, and awake only because of `stay_awake`, go to sleep first. The last nest of a flock ends its
//! birds. Then:
//!
//! 1. The nest publishes the state `Leaving`. That takes it off the hash ring, so its birds move.
//! 2. The core waits until the others have all that they need, including all messages, or until `leave_timeout`. It
//!    waits longer while queued birds keep moving. The remaining birds then get up to a second to end.
//! 3. The nest sends `Goodbye`. Its peers stop sending to it, but keep reading.
//! 4. It stops its threads once all peers have closed their connections, or after a second.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use flock_proto::{Answer, BirdName, Input};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::base::error::RequestError;
use crate::base::runtime::log_interest::warn_of_loss;
use crate::cluster::delivery::shutdown::LeaveDelay;
use crate::cluster::memory::NOT_WORTH_A_MOVE;
use crate::engine::durability::CutOffAttempt;
use crate::engine::flock::parts::NestParts;
use crate::engine::flock::router::Flush;

/// The deadline for the request that tells the core to leave the flock. It is effectively infinite,
/// because `Builder::leave_timeout` expires much earlier.
const ANSWER_DEADLINE: Duration = Duration::from_secs(24 * 60 * 60);

/// The timeout for each of the two shutdown steps after a nest has left:
///
/// 1. Flush the last frames, and wait for incoming calls that are still in flight.
/// 2. Wait until all callers of `leave` have received the outcome.
const CLOSING_TIMEOUT: Duration = Duration::from_secs(1);

/// The outcome of [`Flock::leave`](crate::Flock::leave).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Departure {
    /// Birds that couldn't be handed over, because the deadline passed or no other nest could take
    /// them. If the flock has other nests, these birds hatch there, as if this nest had died.
    pub left_behind: Vec<BirdName>,
    /// The attempts at jobs that the leave has ended before they had a result. Attempts get two thirds of
    /// [`leave_timeout`](crate::Builder::leave_timeout).
    pub cut_off: Vec<CutOffAttempt>,
}

/// The outcome of leaving the flock. The cell is empty until the nest begins to leave.
#[derive(Debug, Default)]
pub(crate) struct Leave(OnceLock<watch::Receiver<Option<Result<Departure, RequestError>>>>);

impl Leave {
    pub(crate) fn has_begun(&self) -> bool {
        self.0.get().is_some()
    }

    /// Waits until the nest has finished leaving, and returns whether it succeeded. Returns false
    /// at once if the nest hasn't begun to leave.
    async fn succeeds(&self) -> bool {
        let Some(mut outcome) = self.0.get().cloned() else { return false };
        let left = outcome.wait_for(Option::is_some).await;
        left.is_ok_and(|left| matches!(&*left, Some(Ok(_))))
    }

    /// Returns a receiver for the outcome. The first call makes the nest begin to leave.
    ///
    /// Drop the receiver right after reading the outcome. The nest delays stopping its threads
    /// until all callers have dropped their receivers.
    pub(crate) fn outcome(
        &self,
        parts: &Arc<NestParts>,
    ) -> watch::Receiver<Option<Result<Departure, RequestError>>> {
        let begin = || {
            let (sender, outcome) = watch::channel(None);
            let nest = ShutDownOnDrop(parts.clone());
            parts.threads.executors.control.spawn(async move {
                let left = nest.0.hand_over().await;
                sender.send_replace(Some(left));
                // Wait until all callers have read the outcome, because a caller may run on one of
                // the threads that are about to stop. Callers drop their receivers after reading,
                // so only the receiver stored in `Leave` remains. The timeout covers a caller whose
                // thread is blocked.
                let received = async {
                    while sender.receiver_count() > 1 {
                        tokio::time::sleep(Duration::from_millis(1)).await;
                    }
                };
                let _ = tokio::time::timeout(CLOSING_TIMEOUT, received).await;
                drop(nest);
            });
            outcome
        };
        self.0.get_or_init(begin).clone()
    }
}

/// Shuts the nest down even if the task of its leave is dropped, as at the end of a simulation. There may be no handle
/// left to do that.
struct ShutDownOnDrop(Arc<NestParts>);

impl Drop for ShutDownOnDrop {
    fn drop(&mut self) {
        self.0.shut_down();
    }
}

impl NestParts {
    /// Hands the birds over, announces the departure to the other nests, and closes all sockets.
    /// The threads keep running.
    async fn hand_over(&self) -> Result<Departure, RequestError> {
        tracing::info!("this nest is leaving the flock");
        let began = Instant::now();
        let lost_before = self.plane.losses.lost_casts();

        let timeout = self.plane.settings.leave_timeout.min(ANSWER_DEADLINE);
        // The core gets `leave_timeout` minus the time reserved for eviction. If eviction ends at once, the core's
        // deadline is that much earlier than `timeout`.
        let time_of_core = timeout.saturating_sub(self.plane.settings.time_to_evict());
        self.plane.shutdown.extend_leave(self.plane.now() + time_of_core);
        self.plane.shutdown.limit_work(began + timeout / 2);
        self.flush_router(CLOSING_TIMEOUT).await;
        self.put_unused_birds_to_sleep().await;
        if let Some(storage) = &self.storage {
            // The rest of the time is for the birds' calls, their last commits and their moves.
            storage.begin_leave(self.plane.settings.leave_timeout / 3 * 2);
            storage.store_job_rates(&self.plane).await;
        }
        self.plane.recipients.member_calls.drain(&self.plane).await;
        let left_behind = if self.plane.is_last_nest() {
            self.end_as_last_nest(began).await?
        } else {
            self.leave_to_others().await?
        };
        self.plane.shutdown.note_left();
        let flushed = self.plane.shutdown.tell_left_behind(&left_behind);
        let _ = tokio::time::timeout(self.plane.settings.drain_timeout, flushed).await;
        if let Some(storage) = &self.storage {
            // An attempt may have been on the way to its thread when the leave began.
            storage.store_job_rates(&self.plane).await;
        }
        if let Some(storage) = self.storage.clone().filter(|_| left_behind.is_empty()) {
            // Not on the control thread, because a store may be a user's code.
            let _ = self.threads.executors.at(None).spawn(storage.note_clean_leave()).await;
        }
        if let Some(links) = self.links.upgrade() {
            let plane = self.plane.clone();
            links.wait_to_leave(CLOSING_TIMEOUT, move || plane.has_waiting_messages()).await;
        }
        self.close();
        self.withdraw().await;
        let lost = self.plane.losses.lost_casts() - lost_before;
        if lost > 0 {
            warn_of_loss!("at least {lost} casts were dropped while this nest left");
        }
        let cut_off =
            self.storage.as_ref().map(|storage| storage.cut_off_attempts()).unwrap_or_default();
        tracing::info!(
            left_behind = left_behind.len(),
            cut_off = cut_off.len(),
            "this nest has left the flock (left_behind counts the birds that no nest took over, and \
             cut_off the unfinished attempts at jobs)"
        );
        Ok(Departure { left_behind, cut_off })
    }

    /// Waits until the router has sent its messages on, if there may be casts among them.
    pub(crate) async fn flush_router(&self, within: Duration) {
        if self.plane.casts.has_anyone_sent() {
            tokio::select! {
                biased;
                _ = self.router.send(Flush) => {}
                () = self.plane.side.pause(within) => {}
            }
        }
    }

    /// Returns the birds that no nest has taken over.
    async fn ask_core_to_leave(&self) -> Result<Vec<BirdName>, RequestError> {
        match self.core.ask(ANSWER_DEADLINE, |req, _| Input::Leave { req }).await? {
            Answer::Left { left_behind } => Ok(left_behind),
            _ => Err(RequestError::Leaving),
        }
    }

    async fn leave_to_others(&self) -> Result<Vec<BirdName>, RequestError> {
        let delay = LeaveDelay::new(&self.plane);
        let messages = async {
            self.plane.hand_over_messages().await;
            // Peers acknowledge soon. Only those that keep calling this nest itself never have all answers.
            let until = Instant::now() + CLOSING_TIMEOUT / 4;
            while Instant::now() < until
                && self.links.upgrade().is_some_and(|links| !links.are_answers_acknowledged())
            {
                tokio::time::sleep(Duration::from_millis(2)).await;
            }
            drop(delay);
            std::future::pending().await
        };
        tokio::select! {
            biased;
            left = self.ask_core_to_leave() => left,
            never = messages => never,
        }
    }

    /// Ends the birds while they can still send to each other, and then leaves.
    async fn end_as_last_nest(&self, began: Instant) -> Result<Vec<BirdName>, RequestError> {
        let plane = &self.plane;
        plane.shutdown.set_ending_birds(true);
        // Not on the control thread, because it looks at every bird again and again.
        let mut ended = self.threads.executors.at(None).spawn(plane.clone().end_last_birds());
        tokio::select! {
            biased;
            _ = &mut ended => {}
            () = plane.shutdown.no_time_for_work() => ended.abort(),
        }
        let late = async {
            // Only now, or the core would hatch the birds again.
            plane.shutdown.set_ending_birds(false);
            // The core's time has begun later.
            tokio::time::sleep_until(began + plane.settings.leave_timeout.min(ANSWER_DEADLINE))
                .await;
            plane.shutdown.hurry();
            std::future::pending().await
        };
        tokio::select! {
            biased;
            left = self.ask_core_to_leave() => left,
            never = late => never,
        }
    }

    /// Puts the unused birds to sleep before the others move. Otherwise calls to the busy birds would wait until the
    /// nests have exchanged the records of all the unused ones.
    async fn put_unused_birds_to_sleep(&self) {
        let plane = &self.plane;
        if plane.settings.stays_awake {
            let dismissed = async {
                plane.memory.evict_unused(NOT_WORTH_A_MOVE, 0, plane.wall).await;
                // The core removes an idle bird's record only while this nest owns the name. The next owner
                // would take the bird for a lost one.
                plane.memory.idle_ends.reported().await;
            };
            // The rest sleep when they are told to move.
            let _ = tokio::time::timeout(plane.settings.time_to_evict(), dismissed).await;
        }
    }

    /// Resolves if the nest shuts down without leaving the flock first. Never resolves if the nest
    /// leaves successfully.
    pub(crate) async fn failed(&self) {
        self.core.closed().await;
        if self.leave.succeeds().await {
            std::future::pending::<()>().await;
        }
    }
}
