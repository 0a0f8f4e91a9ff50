//! What one reading of the table of nests shows. The rows are untrusted input: their number is limited, and their
//! texts are checked.

use std::sync::Arc;
use std::time::Duration;

use flock_proto::{MAX_HINTS, NestName};
use tokio::time::Instant;

use crate::base::collections::{SortedMap, SortedSet, sort_by_key};
use crate::cluster::directory::other_versions::has_other_version;
use crate::cluster::directory::row_id;
use crate::store::{ListedNest, NestRow};

/// A row is fresh for this long, so a nest may miss two renewals.
pub(super) const FRESH_FOR: Duration = Duration::from_secs(6);

/// The maximum number of rows that are used. The youngest are taken, because a nest that crashes
/// again and again leaves a row each time.
const MAX_ROWS: usize = 1024;

/// The rows of the other nests.
#[derive(Debug, Default)]
pub(crate) struct Listing {
    /// Includes rows that aren't fresh: a nest that can't reach the store still shares it.
    rows: SortedMap<u64, ListedNest>,
    /// When the reading began.
    begun: Option<Instant>,
    /// The names in the fresh rows.
    pub(super) names: Arc<[NestName]>,
    addresses: Vec<String>,
}

impl Listing {
    pub(super) fn new(mut rows: Vec<ListedNest>, own: &NestRow, begun: Instant) -> Self {
        rows.retain(|listed| listed.row.id != own.id);
        sort_by_key(&mut rows, |listed| listed.age);
        rows.truncate(MAX_ROWS);
        let fresh =
            || rows.iter().filter(|listed| listed.age < FRESH_FOR).map(|listed| &listed.row);
        let mut seen = SortedSet::new();
        // An address is dialled and logged, so it is checked like the one in a hello. A row with
        // this nest's address is from its previous run. A nest of another wire version would refuse this one.
        let addresses = fresh()
            .filter(|row| !has_other_version(row))
            .filter_map(|row| row.address.as_ref())
            .filter(|&address| {
                NestName::new(address).is_ok() && Some(address) != own.address.as_ref()
            })
            .filter(|&address| seen.insert(address));
        Self {
            names: fresh().filter_map(|row| NestName::new(&row.name).ok()).collect(),
            addresses: addresses.take(MAX_HINTS).cloned().collect(),
            rows: rows.into_iter().map(|listed| (listed.row.id, listed)).collect(),
            begun: Some(begun),
        }
    }

    pub(crate) fn has(&self, id: u64) -> bool {
        self.rows.contains_key(&id)
    }

    pub(super) fn rows(&self) -> Vec<ListedNest> {
        self.rows.values().cloned().collect()
    }

    /// A fresh row of another wire version that was written after `time`.
    pub(super) fn other_version_after(&self, time: Instant) -> Option<&NestRow> {
        let is_fresh = |id| self.rows.get(&id).is_some_and(|listed| listed.age < FRESH_FOR);
        self.written_after(time).find(|row| has_other_version(row) && is_fresh(row.id))
    }

    /// The rows that were certainly written after `time`. In a copy of a store, the rows of the
    /// original's nests only grow older.
    pub(crate) fn written_after(&self, time: Instant) -> impl Iterator<Item = &NestRow> {
        let span = self.begun.map_or(Duration::ZERO, |begun| begun.saturating_duration_since(time));
        self.rows.values().filter(move |listed| listed.age < span).map(|listed| &listed.row)
    }

    /// The ids of the rows that were written within `span`, and are stale or aren't those of these `members`. A
    /// nest that leaves gracefully removes its row, and one that is restarted has two.
    pub(super) fn lost_nests(
        &self,
        span: Duration,
        members: &[NestName],
    ) -> impl Iterator<Item = u64> {
        let is_member = |row: &NestRow| {
            members.iter().any(|name| name.as_str() == row.name && self.id_of(name) == Some(row.id))
        };
        let recent = self.rows.values().filter(move |listed| listed.age < span);
        recent
            .filter(move |listed| listed.age >= FRESH_FOR || !is_member(&listed.row))
            .map(|listed| listed.row.id)
    }

    /// The id of the youngest row with this name.
    pub(super) fn id_of(&self, nest: &NestName) -> Option<u64> {
        let rows = self.rows.values().filter(|listed| listed.row.name == nest.as_str());
        rows.min_by_key(|listed| listed.age).map(|listed| listed.row.id)
    }

    /// The ids of those `members` that have inbox methods, and have written their rows lately.
    pub(super) fn with_inbox(&self, members: &[NestName]) -> impl Iterator<Item = u64> {
        let is_member = |row: &NestRow| members.iter().any(|name| name.as_str() == row.name);
        let fresh =
            self.rows.values().filter(|listed| listed.age < FRESH_FOR).map(|listed| &listed.row);
        fresh.filter(move |row| row_id::has_inbox(row.id) && is_member(row)).map(|row| row.id)
    }

    /// The addresses in the fresh rows, the youngest first.
    pub(crate) fn addresses(&self) -> &[String] {
        &self.addresses
    }
}

#[cfg(test)]
mod tests {
    use crate::cluster::directory::listing::*;

    fn row(id: u64, address: Option<&str>, millis: u64) -> ListedNest {
        let name = format!("nest-{id}");
        let row = NestRow { id: row_id::new(id, false), name, address: address.map(Into::into) };
        ListedNest { row, age: Duration::from_millis(millis) }
    }

    #[test]
    fn only_fresh_valid_addresses_of_other_nests_are_hints() {
        let own = row(1, Some("me:1"), 0);
        let rows = vec![
            own.clone(),
            row(2, Some("me:1"), 10),
            row(3, Some("older:1"), 5999),
            row(4, Some("stale:1"), 6000),
            row(5, None, 20),
            row(6, Some("two\nlines:1"), 30),
            row(7, Some("young:1"), 40),
            row(8, Some("young:1"), 50),
        ];
        let listing = Listing::new(rows, &own.row, Instant::now());
        assert_eq!(listing.addresses(), ["young:1", "older:1"]);
        let names: Vec<_> = listing.names.iter().map(NestName::as_str).collect();
        assert_eq!(names, ["nest-2", "nest-5", "nest-6", "nest-7", "nest-8", "nest-3"]);
        assert!(listing.has(row_id::new(4, false)) && !listing.has(own.row.id));
    }

    #[test]
    fn of_a_huge_table_the_youngest_rows_are_used() {
        let rows = (1..5000).map(|id| row(id, Some(&format!("host:{id}")), 5000 - id));
        let listing = Listing::new(rows.collect(), &row(0, None, 0).row, Instant::now());
        assert_eq!((listing.names.len(), listing.addresses().len()), (MAX_ROWS, MAX_HINTS));
        assert!(listing.has(row_id::new(4999, false)) && !listing.has(row_id::new(1, false)));
    }
}
