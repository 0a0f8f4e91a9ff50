//! What operators read of transactions.

use crate::durable::storage::Storage;
use crate::durable::transactions::stats::Stats;

pub(crate) const fn stats(storage: &Storage) -> &Stats {
    &storage.transactions.stats
}
