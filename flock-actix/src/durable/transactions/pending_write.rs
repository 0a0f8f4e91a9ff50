//! A write that a bird has handed over, until the bird knows whether it was committed.

use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;

use tokio::time::{sleep, timeout};

use crate::base::runtime::bugs::{Bug, planted};
use crate::cluster::delivery::bird_entry::BirdEntry;
use crate::durable::calls::admission::{LOOK_EVERY, RequiredRead, fail_calls};
use crate::durable::storage::client::READ_AGAIN_AFTER;
use crate::durable::storage::gate::{BaseRow, Gate};
use crate::durable::storage::version::Version;
use crate::durable::transactions::wire::Verdict;
use crate::durable::turns::Turns;
use crate::durable::turns::machine::{End, Halt};
use crate::engine::calls::deferred_casts::DeferredCastsGuard;
use crate::engine::calls::send_queue::TurnOutcome;
use crate::store::Row;

pub(super) struct PendingWrite {
    pub(super) turns: Rc<Turns>,
    pub(super) entry: Arc<BirdEntry>,
    /// The stamp on which the write builds, and its own.
    pub(super) seen: Option<i64>,
    pub(super) stamp: i64,
}

impl PendingWrite {
    /// Lets the bird go on if the write has landed. Otherwise the bird hatches again, once the write can no
    /// longer land. The bird's gate holds all effects until then.
    pub(super) async fn settle(self, verdict: Verdict, deferred: &[DeferredCastsGuard]) {
        let outcome = match verdict {
            Verdict::Committed => TurnOutcome::Committed,
            Verdict::Aborted => TurnOutcome::Undone,
            Verdict::Unknown if planted(Bug::UnknownIsCommitted) => TurnOutcome::Committed,
            Verdict::Unknown => self.ask_store().await,
        };
        let is_planted = || matches!(verdict, Verdict::Unknown) && planted(Bug::FenceReleases);
        if !self.turns.gate().is_open() {
            // The next instance hasn't waited for this outcome, so it must check its row.
            self.turns.gate().storage().client.read_lease.begin_epoch();
        }
        if outcome == TurnOutcome::Committed || is_planted() {
            self.turns.gate().on_reserved_write_accepted();
        } else {
            self.turns.end(End::Halt(Halt::Restarted));
            self.turns.gate().on_reserved_write_refused();
        }
        deferred.iter().for_each(|casts| casts.settle(outcome));
    }

    /// The outcome stays unknown if a rival has written the row since.
    async fn ask_store(&self) -> TurnOutcome {
        let storage = self.turns.gate().storage();
        while !self.entry.home.is_closed() {
            let row = match storage.reads.load_with_retries(&self.entry.name).await {
                Ok(row) => row,
                Err(error) => {
                    fail_calls(&self.entry, RequiredRead::Row, &error);
                    continue;
                }
            };
            let stamp = row.as_ref().map(|row| row.stamp);
            if stamp != self.seen {
                let is_own = stamp == Some(self.stamp);
                return if is_own { TurnOutcome::Committed } else { TurnOutcome::Unknown };
            }
            if self.fence(row.as_ref()).await {
                return TurnOutcome::Undone;
            }
            sleep(READ_AGAIN_AFTER).await;
        }
        TurnOutcome::Unknown
    }

    /// Gives the old row a new stamp, so that the store refuses the transaction. Returns whether that was accepted.
    async fn fence(&self, row: Option<&Row>) -> bool {
        if planted(Bug::NoFence) || (row.is_none() && planted(Bug::NoMarkerFence)) {
            return true;
        }
        let old = self.turns.gate();
        let storage = old.storage().clone();
        // The store would take the transaction for a repeat of a fence with the same stamp.
        let stamps = if planted(Bug::EqualFence) {
            self.stamp.wrapping_sub(1)
        } else {
            storage.random().cast_signed()
        };
        // The old gate would release the transaction's jobs and events.
        let gate =
            Gate::with_stamps(stamps, storage, old.name().clone(), old.species(), BaseRow::of(row));
        let mut fence = pin!(gate.clone().commit_alone(Version::unchanged(row)));
        loop {
            if let Ok(verdict) = timeout(LOOK_EVERY, &mut fence).await {
                return verdict.is_ok();
            }
            gate.lasting_error().inspect(|error| fail_calls(&self.entry, RequiredRead::Row, error));
        }
    }
}
