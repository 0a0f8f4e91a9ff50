//! Scenarios with transactions across birds. `flock-workloads` has the birds, and judges the history (I37).
//!
//! - `market`: the nests, and the checks.
//! - `callers`: run operations, and record them.
//! - `crowds`: many operations on one hot bird.
//! - `erasures`: birds that are erased while a transaction names them.
//! - `nicknames`: unique values.
//! - `pairs`: transfers that meet no other, and share commits.
//! - `random`: the scenario of a seed.
//! - `stories`: scripts for the windows that random faults rarely hit.

mod callers;
mod crowds;
mod erasures;
mod market;
mod nicknames;
mod pairs;
mod random;
mod stories;

pub use random::run_transaction_scenario;
pub use stories::TransactionStory;

tally! {
    /// How often each kind of event happened in a scenario with transactions.
    TransactionTally {
        /// Transfers that were answered with `Ok`.
        transfers,
        /// Transfers that were answered with `Err`.
        declined,
        /// Transactions that have deleted a bird.
        deletions,
        /// Birds that were erased during or after a transaction, and must stay away.
        erasures,
        /// Read transactions that were answered.
        audits,
        /// Operations whose callers got no answer.
        unknown,
        /// Operations that were sent again with their keys.
        repeats,
        /// Samples of the sum.
        sums,
        /// Events that followers have seen.
        events,
        /// Commits that were held up on their way to the store.
        late_commits,
        /// Nests that have left and come back.
        replaced_nests,
        /// Faults of nests, the network or the store.
        faults,
    }
}
