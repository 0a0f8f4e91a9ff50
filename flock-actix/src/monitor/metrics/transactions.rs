//! The metrics of transactions across birds.

use std::fmt;

use crate::durable::storage::Storage;
use crate::monitor::metrics::writer::Writer;

pub(super) fn write(out: &mut Writer<'_>, storage: &Storage) -> fmt::Result {
    let stats = &storage.transactions.stats;
    let rows = stats.endings().map(|(outcome, count)| ([outcome], count));
    out.counters("transactions", "Transactions made on this nest.", ["outcome"], rows)?;
    let help = "Attempts at transactions that were given up and made again.";
    out.counter("transaction_aborts", help, stats.aborts())?;
    let help = "Times that a held bird has heard no more from its transaction.";
    out.counter("transaction_expired_holds", help, stats.expired_holds())?;
    let help = "How long transactions have waited for each bird.";
    out.histograms("transaction_wait_seconds", help, [], [([], stats.wait_times())])
}
