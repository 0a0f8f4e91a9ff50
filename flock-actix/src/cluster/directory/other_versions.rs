//! Keeps a nest from starting beside running nests of another wire version, even if it can't dial them.
//!
//! A row may be a dead nest's, so only a row that is renewed counts. A starting nest checks twice:
//!
//! 1. It checks before it writes its row, its views or its inbox, so that a refused start leaves the running nests
//!    undisturbed. Only the migrations of the schema run earlier, so these must keep such nests working.
//! 2. It checks again after it has written its row. Of two nests that start together, at least one then finds the
//!    other.
//!
//! Nests of wire version 1 make no such check. The SQL stores refuse their rows instead: see `schema-versions.sql` and
//! `15-versions.sql`.

use std::collections::BTreeMap;
use std::time::Duration;

use flock_proto::wire::WIRE_VERSION;
use tokio::time::{Instant, sleep};

use crate::base::collections::SortedMap;
use crate::base::error::StartError;
use crate::base::error::versions::other_version;
use crate::cluster::directory::listing::FRESH_FOR;
use crate::cluster::directory::row_id;
use crate::store::{ListedNest, MARKER_LIFE, NestRow};

const LOOK_EVERY: Duration = Duration::from_millis(250);

/// How long a stale row is watched. After an outage of the store, running nests have stale rows, too.
const STALE_ROW_WATCHED_FOR: Duration = Duration::from_secs(3);

pub(super) const fn has_other_version(row: &NestRow) -> bool {
    row_id::wire_version(row.id) != WIRE_VERSION
}

/// Where a nest of another wire version runs, and what to do about it.
pub(super) fn describe(row: &NestRow) -> (String, String) {
    let nest = match &row.address {
        Some(address) if *address != row.name => format!("{} at {address}", row.name),
        _ => row.name.clone(),
    };
    (format!("the nest {nest} of the same store"), other_version(row_id::wire_version(row.id)))
}

/// The check of one start.
#[derive(Debug, Default)]
pub(crate) struct VersionCheck {
    /// The rows of other wire versions, and when each was first seen.
    seen: SortedMap<u64, Instant>,
}

impl VersionCheck {
    /// Reads the table with `read` until each row of another wire version has gone, or has proved to be a dead
    /// nest's. Fails if one is renewed.
    pub(crate) async fn run<F>(&mut self, read: impl Fn() -> F) -> Result<(), StartError>
    where
        F: Future<Output = Result<Vec<ListedNest>, StartError>>,
    {
        // Rows that appear later are those of starting nests. A nest that fails again and again leaves a new one
        // each time, which mustn't prolong the wait.
        let mut is_first = true;
        loop {
            let begun = Instant::now();
            let rows = read().await?;
            let (own, others): (Vec<_>, Vec<_>) =
                rows.iter().partition(|listed| !has_other_version(&listed.row));
            // A nest of this version has outlived all rows that are older than its own.
            let outlived = own.iter().map(|listed| listed.age).fold(MARKER_LIFE, Duration::min);
            let (mut running, mut waits) = (BTreeMap::new(), false);
            for ListedNest { row, age } in others {
                if is_first {
                    self.seen.entry(row.id).or_insert_with(Instant::now);
                }
                let Some(seen) = self.seen.get(&row.id) else { continue };
                let watched = begun.saturating_duration_since(*seen);
                // If the store's clock was set back, the age of a dead nest's row stays zero.
                if !age.is_zero() && *age < watched {
                    running.extend([describe(row)]);
                }
                waits |= if *age < FRESH_FOR {
                    watched < FRESH_FOR
                } else {
                    *age < outlived && watched < STALE_ROW_WATCHED_FOR
                };
            }
            if !running.is_empty() {
                return Err(StartError::NotJoined { seeds: running });
            }
            if !waits {
                return Ok(());
            }
            if std::mem::take(&mut is_first) {
                tracing::info!(
                    "the store lists nests of another version of Flock, so the start waits up to \
                     {FRESH_FOR:?} to see whether they still run"
                );
            }
            sleep(LOOK_EVERY).await;
        }
    }
}
