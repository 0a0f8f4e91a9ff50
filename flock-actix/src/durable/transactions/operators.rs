//! What the metrics, the inspector and repairs need of transactions.

pub(crate) use crate::durable::transactions::scope::refuse_request;
#[cfg(feature = "metrics")]
use crate::durable::{storage::Storage, transactions::stats::Stats};

#[cfg(feature = "metrics")]
pub(crate) const fn stats(storage: &Storage) -> &Stats {
    &storage.transactions.stats
}
