//! Notices that the rows of views are lost, as after a dump that has left them out, and has the views
//! filled anew. `migrations/07-witnesses.sql` says what a witness is.

use std::sync::Mutex;
use std::time::Duration;

use tokio::time::Instant;
use tokio_postgres::Client;

use crate::runtime::lock;
use crate::store::postgres::failure::Failure;
use crate::store::postgres::migrations::MISSING_READS_THE_ROWS;
use crate::store::postgres::queries::texts;

const LOOK_EVERY: Duration = Duration::from_secs(5);

pub(in crate::store::postgres) const INSERT: &str = "
    INSERT INTO flock_view_rows VALUES (0, '', '', 0, '', '', '{}') ON CONFLICT DO NOTHING;
    INSERT INTO flock_view_gaps (view_id, name) VALUES (0, '') ON CONFLICT DO NOTHING;";

const ARE_PRESENT: &str = "
    EXISTS (SELECT FROM flock_view_rows WHERE view_id = 0 AND name = '' AND source = '' AND number = 0)
    AND EXISTS (SELECT FROM flock_view_gaps WHERE view_id = 0 AND name = '')";

/// When this nest next looks for the witnesses.
#[derive(Debug, Default)]
pub(in crate::store::postgres) struct Witnesses {
    look_at: Mutex<Option<Instant>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::store::postgres) enum Finding {
    Present,
    Lost,
    /// The store lacks their migration.
    NeverAdded,
}

impl Witnesses {
    /// If the witnesses are lost, begins all scans again.
    pub(super) async fn look_if_due(&self, db: &Client) -> Result<(), Failure> {
        if lock(&self.look_at).is_some_and(|at| Instant::now() < at) {
            return Ok(());
        }
        if find(db).await? == Finding::Lost {
            begin_scans_again(db).await?;
            tracing::warn!("the store has lost the rows of its views, so they are filled anew");
        }
        *lock(&self.look_at) = Some(Instant::now() + LOOK_EVERY);
        Ok(())
    }
}

pub(in crate::store::postgres) async fn find(db: &Client) -> Result<Finding, Failure> {
    // One message, so that the setting counts.
    let sql = format!(
        "SET LOCAL lock_timeout = 3000;
         SELECT CASE WHEN {ARE_PRESENT} THEN 'present' WHEN {MISSING_READS_THE_ROWS} THEN 'lost' END"
    );
    Ok(match texts(db, &sql).await?.first().map(String::as_str) {
        Some("present") => Finding::Present,
        Some("lost") => Finding::Lost,
        _ => Finding::NeverAdded,
    })
}

/// Of all flocks, because they share the witnesses. A fill under a claim may have lost its first parts.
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
