//! Views: queries across durable birds.
//!
//! `store/views.rs` has their tables, and the rule by which a store knows whether a view is complete. The files here
//! use these words of its public API:
//!
//! | word | meaning |
//! |---|---|
//! | source | what a group of rows is computed from: a bird's state, one entry of a map, or one item of a log |
//! | position | a row's encoded sort key, with a suffix that makes it unique |
//! | gap | a marker in the store, which says that one bird's rows may be out of date |
//! | scan | the first pass of a fill over all stored birds |
//! | filler | the nest that holds the lease to fill one version of a view |
//! | basis | the precondition of a fill's write, such as the stamp that the bird had when it was read |
//!
//! Defining a view:
//!
//! - `definition`: a view's function with its types erased.
//! - `table`: what `#[derive(Table)]` needs to make views of a stored struct.
//! - `key`: keys whose bytes sort as their values do. `long_keys`: shortens those that are too long for an index.
//! - `field`, `cell`: a field as SQL sees it.
//! - `row`: encodes rows, and checks their limits.
//!
//! Writing and reading rows:
//!
//! - `nest_views`: the views of this nest. `participant`: runs them when a turn ends.
//! - `restored`: runs them for a restore.
//! - `query`, `cursor`: reading a view.
//! - `operators`: the progress and the problems of views, for health, metrics and the admin API.
//!
//! Background work:
//!
//! - `maintenance`: declares this nest's views, and decides which it fills and which version SQL shows.
//! - `fill`: fills a view from stored birds. `recompute`: computes their rows. `throttle`: paces the fills.
//! - `indexes`: builds a view's indexes and statistics.
//! - `sample`: detects a function that has changed although its `version` wasn't raised.
//!
//! Deploys and rollbacks:
//!
//! - `continuation`: reuses the rows of an earlier version, if `continues` or `extends` says so.
//! - `comparison`: finds out whether that is safe.
//! - `widening`: reuses them automatically if only numbers got wider. `spelling`: recognises the narrower row type.
//! - `backfill`: rewrites the rows that another build has written. `column_change`: how the columns differ.
//! - `left_out`: excludes the birds that only a rolled-back build can read.
//! - `unknown_fields`: preserves the fields that such a build has added to a table's rows.
//!
//! The tests are in `tests/views`.

pub(crate) mod backfill;
pub(crate) mod cell;
mod column_change;
pub(crate) mod comparison;
pub(crate) mod continuation;
pub(crate) mod cursor;
pub(crate) mod definition;
pub(crate) mod field;
mod fill;
mod indexes;
pub(crate) mod key;
mod left_out;
pub(crate) mod long_keys;
pub(crate) mod maintenance;
pub(super) mod nest_views;
pub(crate) mod operators;
pub(super) mod participant;
pub(crate) mod query;
mod recompute;
#[cfg(feature = "http")]
mod restored;
pub(crate) mod row;
mod sample;
pub(crate) mod spelling;
pub(crate) mod table;
mod throttle;
mod unknown_fields;
pub(crate) mod widening;
