//! What the clients have done and were told.

use std::ops::Range;
use std::time::Duration;

use flock_workloads::filing::{Filing, Reply};
use flock_workloads::purchases::Purchase;
use flock_workloads::queries::Query;

use crate::work::credits::{Credit, Outcome};
use crate::{Tally, ledger};

/// The calls of a scenario, and their outcomes. A call is added when it begins, with an unknown outcome,
/// because its nest may die before the call ends.
#[derive(Default)]
pub(super) struct History {
    /// Each call to a clerk, with the reply to each attempt.
    pub(super) filings: Vec<(Filing, Vec<Reply>)>,
    /// Each purchase, and whether it was acknowledged.
    pub(super) purchases: Vec<(Purchase, bool)>,
    pub(super) credits: Vec<(Credit, Outcome)>,
    /// Each patch, by the credit beside which it was sent.
    pub(super) patches: Vec<(Credit, Outcome)>,
    pub(super) queries: Vec<Query>,
    /// From the first nest without views until the views were complete.
    pub(super) rollbacks: Vec<Range<Duration>>,
    /// Times in milliseconds in which no fault was in effect, and no earlier work was left.
    pub(super) calm: Vec<Range<u64>>,
    pub(super) did: WorkTally,
}

impl History {
    pub(super) fn begin_rollback(&mut self) {
        self.rollbacks.push(now()..Duration::MAX);
    }

    pub(super) fn end_rollback(&mut self) {
        if let Some(last) = self.rollbacks.last_mut() {
            last.end = now();
        }
    }
}

pub(super) fn now() -> Duration {
    Duration::from_millis(ledger::now())
}

tally! {
    /// How often each kind of event happened in a scenario with work.
    WorkTally {
        /// Turns of methods that were answered with `Ok`.
        kept_turns,
        /// Turns of methods that were undone.
        undone_turns,
        /// Keyed calls that were answered twice.
        repeats,
        /// Messages of `deliver` that took effect.
        deliveries,
        /// Messages of `send` that came back.
        returns,
        /// Events that followers got from methods.
        events,
        /// Jobs that have succeeded.
        jobs,
        /// Jobs that have failed, although the provider has had its effect.
        jobs_failed_after_effect,
        /// Jobs that have failed without an effect.
        jobs_failed_before_effect,
        /// Jobs that made several requests.
        jobs_repeated,
        /// Asks that were answered.
        asks,
        /// Patches that have changed a wallet.
        patches,
        /// Times of schedules that have fired.
        firings,
        /// Queries of a complete view.
        queries,
        /// Queries of a view that was incomplete.
        incomplete_queries,
        /// Rows that the views had at the end.
        rows,
        /// Credits that the old build has stored, and the new one has upgraded.
        upgraded_credits,
        /// Calls that the old build refused, because the new one had upgraded their bird.
        stranded_calls,
        /// Wallets that the budget of memory had put to sleep at the end.
        early_sleeps,
        /// Steps of healthy birds that came in time while others had trouble.
        timely_steps,
        /// Crashed hosts and killed processes.
        crashes,
        /// Times that all nests were killed.
        restarts_of_all,
        /// Nests that were frozen.
        freezes,
        /// Network faults other than slow links.
        partitions,
        /// Commits whose nests didn't learn the outcome.
        lost_answers,
        /// Writes that the store refused, because the row had changed.
        refused_writes,
    }
}

impl WorkTally {
    pub(super) const fn add_faults(&mut self, general: &Tally) {
        self.crashes += general.crashes;
        self.partitions += general.partitions;
        self.lost_answers += general.lost_answers;
        self.refused_writes += general.refused_writes;
    }
}
