//! Views: queries across durable birds, in Rust and in plain SQL.
//!
//! [`#[view]`](view) marks a function from a bird's state, or from an entry of its map, to rows. The rows
//! commit with the state, so a change that was answered is in every later [`Query`]. The manual has a [guide].
//!
#![doc = concat!("[guide]: ", env!("CARGO_PKG_REPOSITORY"), "/blob/HEAD/docs/build/views.md")]
//!
//! ```
//! use flock_actix::prelude::*;
//! use flock_actix::views::{ViewError, ViewRow, view};
//!
//! #[derive(Hatch)]
//! struct Room { visits: Stored<u32> }
//!
//! #[species("room", id = u64)]
//! impl Room {}
//!
//! #[derive(ViewRow, serde::Serialize, serde::Deserialize)]
//! struct Popular { #[key] visits: u32, room: u64 }
//!
//! #[view("popular", of = Room)] // and `.view::<Popular>()` on the builder
//! fn popular(room: u64, visits: &u32) -> Popular {
//!     Popular { visits: *visits, room }
//! }
//!
//! async fn top_ten(flock: &Flock) -> Result<Vec<Popular>, ViewError> {
//!     Ok(flock.view::<Popular>().rev().page(10).await?.rows)
//! }
//! # fn main() {}
//! ```

/// Derives [`ViewKey`](trait@ViewKey) for an enum or a struct. Keys sort as by `#[derive(Ord)]`.
pub use flock_actix_macros::ViewKey;
/// Derives [`ViewRow`](trait@ViewRow) for a struct with named fields. Those with `#[key]` sort the rows.
///
/// A field's type decides on its column in SQL. `#[view_row(text)]` makes the column text instead, as an enum
/// needs, and `#[view_row(json)]` makes it JSON.
pub use flock_actix_macros::ViewRow;
/// Makes a function a view, and implements [`View`] for the rows that it returns.
///
/// The function is `fn(Id, &State)`, or `fn(Id, &K, &V)` for each entry of a map, or `fn(Id, u64, &T)` for each
/// item of a log with its position. `Id` is the species'
/// id, or `BirdName`. It returns a row, an `Option` or a `Vec` of rows, or `impl Iterator<Item = Row>`.
///
/// | option | meaning |
/// |---|---|
/// | `"name"` | comes first, and names the view in the store and in SQL |
/// | `of = Species` | whose birds have the rows |
/// | `map = "name"` | the [named map](crate::Hatching::named_map) whose entries the function takes |
/// | `log = "name"` | the [log](crate::logs) whose items the function takes |
/// | `index(field, …)` | an index for SQL on these fields of the row; repeat it for further indexes |
/// | `version = 2` | raise it if the rows change although the function's own code doesn't |
/// | `continues = "…"` | keeps the rows of an earlier version through a deploy; [`Builder::check`](crate::Builder::check) prints the text |
pub use flock_actix_macros::view;

pub use crate::durable::views::cursor::Cursor;
pub use crate::durable::views::definition::View;
pub use crate::durable::views::key::ViewKey;
pub use crate::durable::views::query::{AsKey, KeyRange, NextKey, Page, Query};
pub use crate::durable::views::row::ViewRow;
pub use crate::error::ViewError;
