//! For the author of a store: checks that a [`Store`] keeps the promises on which durable birds rely. Needs the feature
//! `testing`.
//!
//! ```
//! use flock_actix::store::conformance;
//! use flock_actix::testing::MemoryStore;
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() {
//! let store = MemoryStore::new(); // your own back end goes here
//! conformance::check(|| store.clone()).await.unwrap();
//! # }
//! ```
//!
//! A store that wraps another one must also pass [`check_wrapper`].
//!
//! The checks can't tell whether a commit survives a power failure, or the crash of one server among
//! several.

// For contributors:
//
// - `fixture`: the handles and helpers that each check gets.
// - `commits`: which writes are accepted, also among rivals.
// - `changes`: the entries and receipts beside a row.
// - `groups`: writes that are accepted together or not at all.
// - `queries`: due birds, lists, nests and expiry.
// - `views`: their rows, gaps and fills.
// - `wrappers`: whether a store passes all methods on to the one that it wraps.

mod changes;
mod commits;
mod fixture;
mod groups;
mod queries;
mod views;
mod wrappers;

use std::fmt;
use std::pin::Pin;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::timeout;

#[cfg(doc)]
use crate::store::Store;
use crate::store::conformance::fixture::{CheckResult, Fixture};
pub use crate::store::conformance::wrappers::{WatchedStore, check_wrapper};
use crate::store::{Capabilities, StoreSource};

/// How many nests the checks imitate.
const RIVALS: usize = 4;

/// How long one check may take.
const CHECK_LIMIT: Duration = Duration::from_secs(120);

type Check = fn(Fixture) -> Pin<Box<dyn Future<Output = CheckResult> + Send>>;

macro_rules! checks {
    ($($module:ident::$check:ident $(if $needs:ident)?,)*) => {
        &[$((stringify!($check), |fixture| {
            $(if !fixture.writer().capabilities().contains(Capabilities::$needs) {
                return Box::pin(std::future::ready(Ok(())));
            })?
            Box::pin($module::$check(fixture))
        }),)*]
    };
}

const OPEN: &[(&str, Check)] = checks![commits::nests_can_open_the_store_together,];

const CHECKS: &[(&str, Check)] = checks![
    commits::a_row_is_loaded_as_it_was_written,
    commits::names_are_data,
    commits::a_write_needs_the_stamp_of_the_row,
    commits::a_write_can_be_repeated,
    commits::each_write_of_a_batch_has_its_own_answer,
    commits::large_batches_and_records_are_stored,
    commits::of_rival_writers_exactly_one_wins,
    commits::a_dropped_commit_leaves_the_store_usable,
    changes::only_an_accepted_write_applies_its_changes,
    changes::entries_are_replaced_removed_and_cleared,
    changes::a_store_with_named_maps_clears_ranges_and_takes_long_keys if NAMED_MAPS,
    changes::a_store_with_logs_keeps_their_items_until_they_are_trash if LOGS,
    changes::entries_come_in_pages_in_the_order_of_their_bytes,
    changes::bounded_reads_leave_out_only_what_they_may,
    changes::receipts_outlive_their_row_until_they_expire,
    changes::the_keys_that_come_with_a_preview_are_complete,
    changes::a_store_with_copies_lists_receipts_and_removes_copies_with_their_bird if COPIES,
    changes::a_marker_with_a_wake_up_does_not_expire,
    groups::a_group_is_accepted_whole_or_not_at_all if TRANSACTIONS,
    groups::a_refused_group_applies_none_of_its_changes if TRANSACTIONS,
    groups::a_group_can_be_repeated_until_one_of_its_rows_changes if TRANSACTIONS,
    groups::each_group_of_a_batch_has_its_own_answer if TRANSACTIONS,
    groups::of_rival_groups_exactly_one_wins if TRANSACTIONS,
    queries::due_birds_are_selected_by_time_species_and_slot,
    queries::due_birds_come_in_pages,
    queries::birds_are_listed_in_pages,
    queries::each_stored_species_is_listed_once,
    queries::nests_are_announced_and_withdrawn,
    queries::only_old_markers_and_nests_expire,
    queries::flocks_do_not_see_each_other,
    views::view_rows_commit_with_their_bird,
    views::view_rows_commit_with_their_group if TRANSACTIONS,
    views::view_rows_are_read_by_range,
    views::a_write_that_does_not_keep_a_view_leaves_a_gap,
    views::a_scan_leaves_gaps_for_the_birds_that_it_cannot_fill,
    views::a_claim_survives_only_writes_that_keep_the_view,
    views::a_map_is_filled_in_parts_while_it_changes,
    views::a_backfill_writes_the_rows_of_another_view,
    views::gaps_come_in_pages,
    views::views_are_listed_shown_and_removed,
];

/// Runs all checks, on a tokio runtime with timers.
///
/// `connect` is called several times. Each call must return another handle to the same database,
/// or its URL, as each nest would have one. The checks use flocks with random names, and leave
/// about 10 MB in them, so use a database for tests.
///
/// Of the optional [capabilities](Store::capabilities), those are checked that the store declares, and
/// its [views](Store::views) if it has them, unless PostgreSQL denies them to the user.
/// No check can tell whether a commit survives a power failure, whether it stays visible when one
/// server of a distributed database crashes, or what a query costs.
///
/// # Errors
/// Lists each check that failed, panicked or took more than two minutes. If the store can't be
/// opened, no other check runs.
pub async fn check<S: Into<StoreSource>>(mut connect: impl FnMut() -> S) -> Result<(), Failures> {
    let stores: Result<Vec<_>, _> = (0..RIVALS).map(|_| connect().into().into_store()).collect();
    let stores = stores.map_err(|error| Failures(vec![("connect", error.to_string())]))?;
    for checks in [OPEN, CHECKS] {
        let mut failures = Vec::new();
        for &(name, check) in checks {
            // In a task, so that a panic fails only this check.
            let mut task = JoinSet::new();
            task.spawn(timeout(CHECK_LIMIT, check(Fixture::new(&stores))));
            let why = match task.join_next().await {
                Some(Ok(Ok(Ok(())))) => continue,
                Some(Ok(Ok(Err(failure)))) => failure.0,
                Some(Err(panic)) => panic.to_string(),
                _ => format!("it didn't end within {CHECK_LIMIT:?}"),
            };
            failures.push((name, why));
        }
        if !failures.is_empty() {
            return Err(Failures(failures));
        }
    }
    Ok(())
}

/// The checks that a store has failed. `Display` and `Debug` show one line for each.
#[derive(Clone)]
pub struct Failures(Vec<(&'static str, String)>);

impl Failures {
    /// Returns the names of the failed checks. For [`check_wrapper`], they are the names of methods.
    pub fn checks(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(|(name, _)| *name)
    }
}

impl fmt::Display for Failures {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the store failed these checks:")?;
        self.0.iter().try_for_each(|(name, why)| write!(f, "\n- {name}: {why}"))
    }
}

impl fmt::Debug for Failures {
    /// The same as `Display`, because `unwrap` shows this.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl std::error::Error for Failures {}
