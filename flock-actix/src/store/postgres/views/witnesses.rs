//! Notices that the rows of views are lost, as after a dump that has left them out, and has the views
//! filled anew. `migrations/07-witnesses.sql` says what a witness is.

use std::sync::Mutex;
use std::time::Duration;

use tokio::time::Instant;
use tokio_postgres::Client;

use crate::runtime::lock;
use crate::store::postgres::failure::Failure;
use crate::store::postgres::queries::texts;
use crate::store::postgres::schema::BESIDE_THE_FIRST;

const LOOK_EVERY: Duration = Duration::from_secs(5);

/// An attempt to add the witnesses can make queries wait for 0.1 s.
const ADD_AGAIN_AFTER: Duration = Duration::from_secs(30);

/// Gives a store of version 0.1.3, or a new one, its witnesses.
pub(super) const ADD: [&str; 2] = [include_str!("../migrations/07-witnesses.sql"), INSERT];

const INSERT: &str = "
    INSERT INTO flock_view_rows VALUES (0, '', '', 0, '', '', '{}') ON CONFLICT DO NOTHING;
    INSERT INTO flock_view_gaps (view_id, name) VALUES (0, '') ON CONFLICT DO NOTHING;";

const ARE_PRESENT: &str = "
    EXISTS (SELECT FROM flock_view_rows WHERE view_id = 0 AND name = '' AND source = '' AND number = 0)
    AND EXISTS (SELECT FROM flock_view_gaps WHERE view_id = 0 AND name = '')";

/// Asks the definition of `flock_view_missing`, because every dump has that.
const WERE_ADDED: &str = "
    EXISTS (SELECT FROM pg_rewrite AS r JOIN pg_depend ON classid = r.tableoid AND objid = r.oid
        WHERE ev_class = to_regclass('flock_view_missing') AND refobjid = 'flock_view_rows'::regclass)";

const MAY_ADD: &str = "
    EXISTS (SELECT FROM pg_class WHERE oid = to_regclass('flock_view_missing')
        AND pg_has_role(relowner, 'USAGE') AND has_schema_privilege(relnamespace, 'CREATE'))";

/// When this nest next looks for the witnesses.
#[derive(Debug, Default)]
pub(in crate::store::postgres) struct Witnesses {
    look_at: Mutex<Option<Instant>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::store::postgres) enum Finding {
    Present,
    Lost,
    /// Version 0.1.3 has created the tables.
    NeverAdded {
        may_add: bool,
    },
}

impl Witnesses {
    /// Adds the witnesses to a store that never had them. If they are lost, begins all scans again.
    pub(super) async fn look_if_due(&self, db: &Client) -> Result<(), Failure> {
        if lock(&self.look_at).is_some_and(|at| Instant::now() < at) {
            return Ok(());
        }
        let pause = match find(db).await? {
            Finding::Present | Finding::NeverAdded { may_add: false } => LOOK_EVERY,
            Finding::NeverAdded { may_add: true } => add(db).await?,
            Finding::Lost => {
                begin_scans_again(db).await?;
                tracing::warn!("the store has lost the rows of its views, so they are filled anew");
                LOOK_EVERY
            }
        };
        *lock(&self.look_at) = Some(Instant::now() + pause);
        Ok(())
    }
}

pub(in crate::store::postgres) async fn find(db: &Client) -> Result<Finding, Failure> {
    // One message, so that the setting counts.
    let sql = format!(
        "SET LOCAL lock_timeout = 3000;
         SELECT CASE WHEN {ARE_PRESENT} THEN 'present' WHEN {WERE_ADDED} THEN 'lost' WHEN {MAY_ADD} THEN 'may add' END"
    );
    Ok(match texts(db, &sql).await?.first().map(String::as_str) {
        Some("present") => Finding::Present,
        Some("lost") => Finding::Lost,
        other => Finding::NeverAdded { may_add: other.is_some() },
    })
}

/// Returns the pause until the next look. Views work without witnesses, so a refusal is no error.
async fn add(db: &Client) -> Result<Duration, Failure> {
    let sql = format!("{BESIDE_THE_FIRST}{}", ADD.concat());
    match db.batch_execute(&sql).await.map_err(Failure::from) {
        Err(failure) if failure.is_rolled_back() => {
            tracing::info!("can't guard the views against a partial dump yet: {}", failure.text());
            Ok(ADD_AGAIN_AFTER)
        }
        added => added.map(|()| LOOK_EVERY),
    }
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
