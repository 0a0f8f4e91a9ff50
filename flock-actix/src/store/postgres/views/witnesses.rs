//! Notices that the rows of views are lost, as after a dump that has left them out, and has the views filled anew.
//!
//! `flock_view_rows` and `flock_view_gaps` each have one sentinel row, which belongs to no view. If it is missing,
//! the table's rows were lost. `migrations/07-witnesses.sql` adds these rows, and calls them witnesses.

use std::sync::Mutex;
use std::time::Duration;

use tokio::time::Instant;
use tokio_postgres::Client;

use crate::base::runtime::lock;
use crate::store::postgres::failure::Failure;
use crate::store::postgres::migrations::MISSING_READS_THE_ROWS;
use crate::store::postgres::queries::texts;

const CHECK_EVERY: Duration = Duration::from_secs(5);

pub(in crate::store::postgres) const INSERT: &str = "
    INSERT INTO flock_view_rows VALUES (0, '', '', 0, '', '', '{}') ON CONFLICT DO NOTHING;
    INSERT INTO flock_view_gaps (view_id, name) VALUES (0, '') ON CONFLICT DO NOTHING;";

const ARE_PRESENT: &str = "
    EXISTS (SELECT FROM flock_view_rows WHERE view_id = 0 AND name = '' AND source = '' AND number = 0)
    AND EXISTS (SELECT FROM flock_view_gaps WHERE view_id = 0 AND name = '')";

/// When this nest next checks the sentinel rows.
#[derive(Debug, Default)]
pub(in crate::store::postgres) struct WitnessMonitor {
    check_at: Mutex<Option<Instant>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::store::postgres) enum WitnessStatus {
    Present,
    Lost,
    /// The store lacks their migration. Only an export reads such a store.
    NeverAdded,
}

impl WitnessMonitor {
    /// If a sentinel row is missing, begins all scans again.
    pub(super) async fn check_if_due(&self, db: &Client) -> Result<(), Failure> {
        if lock(&self.check_at).is_some_and(|at| Instant::now() < at) {
            return Ok(());
        }
        if find(db).await? == WitnessStatus::Lost {
            begin_scans_again(db).await?;
            tracing::warn!("the store has lost the rows of its views, so they are filled anew");
        }
        *lock(&self.check_at) = Some(Instant::now() + CHECK_EVERY);
        Ok(())
    }
}

pub(in crate::store::postgres) async fn find(db: &Client) -> Result<WitnessStatus, Failure> {
    // One message, so that `SET LOCAL` applies to the query.
    let sql = format!(
        "SET LOCAL lock_timeout = 3000;
         SELECT CASE WHEN {ARE_PRESENT} THEN 'present' WHEN {MISSING_READS_THE_ROWS} THEN 'lost' END"
    );
    Ok(match texts(db, &sql).await?.first().map(String::as_str) {
        Some("present") => WitnessStatus::Present,
        Some("lost") => WitnessStatus::Lost,
        _ => WitnessStatus::NeverAdded,
    })
}

/// Restarts the scans of all flocks, because they share the sentinel rows. Also clears the claims on gaps, because a
/// fill that runs in several parts may have lost its first ones.
async fn begin_scans_again(db: &Client) -> Result<(), Failure> {
    let sql = format!(
        "SET LOCAL lock_timeout = 500;
         SELECT flock_view_lock(true);
         UPDATE flock_views SET scanned_to = '', unscanned = (SELECT count(*) FROM flock_list(flock, species, '', 10000))
             WHERE is_active AND NOT ({ARE_PRESENT});
         UPDATE flock_view_gaps SET claim = NULL WHERE claim IS NOT NULL;
         {INSERT}"
    );
    Ok(db.batch_execute(&sql).await?)
}
