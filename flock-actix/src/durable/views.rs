//! Views: queries across durable birds. `store/views.rs` has their tables, and the rule by which a store
//! knows whether a view is complete.
//!
//! - `key`: keys whose bytes sort as their values do. `field`, `cell`: a field as SQL sees it.
//! - `long_keys`: shortens the keys that don't fit a position.
//! - `row`: encodes rows, and checks their limits. `definition`: a view's function without its types.
//! - `table`: what `#[derive(Table)]` needs to make views of a stored struct.
//! - `kept`: the views of this nest. `participant`: runs them when a turn ends.
//! - `query`, `cursor`: reading a view.
//! - `upkeep`: declares this nest's views, and decides which it fills and which SQL shows.
//! - `fill`: fills a view from sleeping birds. `recompute`: makes their rows. `throttle`: paces the fills.
//! - `indexes`: builds a view's indexes and statistics.
//! - `sample`: finds a function that has changed without its version.
//! - `continuation`: a view that keeps the rows of an earlier version. `comparison`: whether it may.
//! - `widening`: the same for wider numbers, without an option. `spelling`: recognises the narrower row.
//! - `backfill`: gives a table's stored rows their new columns. `column_change`: how the columns differ.
//! - `left_out`: the birds that only a withdrawn build can read. `withdrawn`: the fields that it has left.
//! - `operators`: what operators read.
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
pub(super) mod kept;
pub(crate) mod key;
mod left_out;
pub(crate) mod long_keys;
pub(crate) mod operators;
pub(super) mod participant;
pub(crate) mod query;
mod recompute;
pub(crate) mod row;
mod sample;
pub(crate) mod spelling;
pub(crate) mod table;
mod throttle;
pub(crate) mod upkeep;
pub(crate) mod widening;
mod withdrawn;
