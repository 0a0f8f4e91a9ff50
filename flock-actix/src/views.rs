//! Tables and views: queries across durable birds, in Rust and in plain SQL.
//!
//! Begin with [`#[derive(Table)]`](Table), which copies a bird's state into a row. [`#[view]`](view) computes rows
//! with a function of yours. Rows commit with the state, so once a caller has the reply, every [`Query`] sees the
//! change. The manual has a [guide].
//!
#![doc = concat!("[guide]: ", env!("CARGO_PKG_REPOSITORY"), "/blob/HEAD/docs/durable/tables.md")]
//!
//! ```
//! use flock_actix::prelude::*;
//! use flock_actix::views::{Table, ViewError};
//!
//! #[derive(Default, serde::Serialize, serde::Deserialize, Table)]
//! #[table("rooms", of = Room, list(Popular = visits))]
//! struct RoomState { visits: u32 }
//!
//! #[derive(Hatch)]
//! struct Room { state: Stored<RoomState> }
//!
//! #[species("room", id = u64)]
//! impl Room {}
//!
//! async fn top_ten(flock: &Flock) -> Result<Vec<Popular>, ViewError> {
//!     Ok(flock.view::<Popular>().rev().page(10).await?.rows)
//! }
//! # fn main() {}
//! ```
//!
//! # SQL
//!
//! Each view is also a database view, whose name begins with the flock's name. That prefix is in lower case, with `_`
//! for all characters but ASCII letters and digits. These database views are a stable interface:
//!
//! - `shop_orders` has the rows. A query fails while the view is incomplete, and names the number of missing birds.
//!   SQLite words that as an error in a JSON path.
//! - `shop_orders_partial` has the same rows, without that check.
//! - `flock_view_status` has `flock`, `name` and `missing` for each view. A view is complete if `missing` is 0.
//!
//! # New columns
//!
//! You can add an optional column to a table, or to a view with `extends`. The column appears in SQL, after all others,
//! as soon as the first nest of the new build has started. A rollback doesn't remove it.
//!
//! A table's existing rows get their values about 10 s after all nests have the same columns. If you have
//! removed an optional field instead, its column becomes `NULL` at that time. To drop the column, raise `version`. Do
//! the same to change a column's type, unless the type only [gets wider](#wider-columns).
//!
//! Until a row has the new column, a query in Rust returns the field's default for it. That would be wrong if birds
//! had already stored other values in the field, for example because it had `skip` before. `Builder::check` refuses
//! such a column.
//!
//! With `extends`, the old build reads rows that have the new column. Its row type must therefore not have
//! `deny_unknown_fields`.
//!
//! # Wider columns
//!
//! A view keeps its version and its rows if its row only gets wider numbers: an integer of up to 64 bits that
//! holds all values of the old one, or `f64` for `f32`. That includes keys, a table's id, and numbers in an `Option`
//! or a list, except for `Vec<u8>`. An integer of 128 bits is stored in a form that narrower types can't read.
//!
//! To recognize the stored version, a nest tries up to 100,000 narrower variants of the row type. That is enough for
//! any two columns widened since the last backfill, or for all columns of a row with five integers. If you widen more,
//! or also change the view's function or the state's version, [the check](crate::Builder::check) tells you which
//! `continues` to add.
//!
//! If the new build stores a value that the old type can't hold, the old build's queries that reach this row
//! fail with [`ViewError::UnreadableRow`], also after a rollback.
//!
//! In PostgreSQL, a column that widens from `bigint` to `numeric` gets new indexes, and has the type of the build whose
//! nest started last. While it is `bigint`, a value beyond that type is `NULL`.
//!
//! # Changed views in SQL
//!
//! SQL switches to a view's new version when its backfill is complete, or when no nest has the old version. On
//! PostgreSQL, the database view and its remaining columns keep their rights, owner, options, comments, defaults,
//! triggers and rules. Default privileges apply only when a view is first created, and not in `public`.
//!
//! | change of the row | PostgreSQL's view | your objects that depend on it |
//! |---|---|---|
//! | none, or another order of the fields | keeps its columns | go on working |
//! | a new field, at any place | gets a new last column | go on working |
//! | a field is removed or renamed, or gets another SQL type | is made anew, in the order of the fields | must be dropped first |
//! | a rollback takes a new field away | is made anew, but if objects depend on it, the column stays and is `NULL` | go on working, unless they use that column |
//!
//! So the order of the columns depends on the view's history: name them in your queries. Flock recognizes a rollback
//! while the store still has the old version, which is for an hour.
//!
//! While the switch is blocked, SQL keeps the old version, whose queries fail once a bird has changed, unless the
//! columns are only wider. The nest's health names the cause: dependent objects, a session that is reading the view, or
//! a missing permission. The nest retries every 5 s, and each attempt can make readers wait for half a second.
//!
//! In SQLite, the columns always have the order of the fields. Your triggers on the view are kept, and your
//! views keep working while the columns that they name exist.

/// Makes a stored struct a table: a view whose columns are the bird's id and the struct's fields.
///
/// The struct is a bird's state, a map's value or a log's item. It may be inside an `Option`, whose `None`
/// has no row, or inside any type with [`HasRow`]. [`Builder::species`](crate::Builder::species) registers
/// the table.
///
/// | in `#[table(…)]` on the struct | meaning |
/// |---|---|
/// | `"name", of = Species` | begins a table; a further attribute without a name continues it |
/// | `map`, `map = "name"`, `log = "name"` | one row for each entry or item |
/// | `id = column`, `key = column`, `position = column` | renames that column |
/// | `id(as = u32)`, `key(decimal)` | chooses [that column's type](macro@ViewRow#choosing-a-column), as for a field |
/// | `row = Name` | names the row type, which is otherwise `OrderStateRow` for `OrderState` |
/// | `order_by(column, …)` | sorts the table's own rows, instead of the id and the key or position |
/// | `list(Name = (column, …))` | a further row type with another order |
/// | `only(column, …)` | leaves out all other fields, and a map's key unless it is named; required if the species [hides its state](crate::Bird::SHOWS_STATE), or with `#[serde(into)]` |
/// | `stored = Stored<Self>` | the type of the bird's field, if the bird doesn't derive `Hatch` |
/// | `index(…)`, `version`, `continues`, `extends` | as in [`#[view]`](view); a list's `continues` or `extends` goes inside its `list(…)` |
///
/// | on a field | meaning |
/// |---|---|
/// | `#[table(skip)]`, `#[serde(skip)]` | no column, and no field in the row type |
/// | `#[table(text)]`, `#[table(json)]`, `#[table(decimal)]`, `#[table(as = Type)]` | chooses the [column's type](macro@ViewRow#choosing-a-column); `#[serde(flatten)]` needs `text` or `json` |
/// | `#[table(name = column)]` | renames the column and the row's field |
/// | `#[serde(rename)]`, and the struct's `rename_all` | applies to a serialized row, and not to SQL |
/// | `#[serde(with)]` | a serialized row, and a column that is text, JSON or chosen, have what it writes; other columns and the order have what it reads back, such as a rounded time |
///
/// A row type is as visible as the struct, and has a public field for each column. It has serde's traits,
/// and also `Clone`, `Debug` and `PartialEq` if its fields do.
///
/// If a species has no ids, `id` is the `BirdName`. An id or key without [`ViewKey`](trait@ViewKey) is text
/// in SQL, and needs an `order_by`. With that trait, they also sort the rows that are equal in a list.
///
/// The id has an [index](macro@view#indexes), unless its type can have none, or one of the table's own begins with it.
/// If the nest can't build that, it logs a warning, and its health stays clean. To find one of a bird's many
/// entries or items, add `index(id, key)` or `index(id, position)`.
///
/// SQLite uses no index on an expression for the right side of a `LEFT JOIN`, or to join a `u64` with an integer
/// column of yours. There, join on the bird's name: `LEFT JOIN shop_orders ON bird = 'order-' || order_id`.
///
/// A table ignores a hand-written `Serialize` of its struct. A column that sorts is in each [`Cursor`],
/// even if `#[serde(with)]` masks it.
///
/// Each list is a view of its own, and stores each row once more. `ByCustomer` of `orders` is the view
/// `orders_by_customer`. So adding or removing a list leaves the table alone, and renaming it makes a new
/// view. `order_by` stores nothing more, but changing it fills the table anew.
pub use flock_actix_macros::Table;
/// Derives [`ViewKey`](trait@ViewKey) for an enum or a struct. Keys sort as by `#[derive(Ord)]`.
pub use flock_actix_macros::ViewKey;
/// Derives [`ViewRow`](trait@ViewRow) for a struct with named fields. Those with `#[key]` sort the rows.
///
/// A field's type decides on its column in SQL, unless you [choose](#choosing-a-column) another.
///
/// | field | PostgreSQL | SQLite |
/// |---|---|---|
/// | `bool` | `boolean` | 0 or 1 |
/// | `i8` to `i64`, `u8` to `u32` | `bigint` | integer |
/// | `u64`, `usize`, `i128`, `u128` | `numeric` | integer; beyond `i64`, a text of its digits |
/// | `f32`, `f64`; `Duration` in seconds | `double precision`, with NaN and infinities | real; NaN is `NULL` |
/// | `String`, `char`, `BirdName`; the variant of an enum without fields that derives `ViewKey` | `text` | text |
/// | `Uuid` | `uuid` | text |
/// | instants | `timestamptz`, in microseconds | `2026-03-01 09:30:00.000`, in UTC |
/// | dates | `date` | `2026-03-01` |
/// | `Option` or `Reverse` of these; a struct with one unnamed field that derives `ViewKey` | the inner type, or `NULL` | the same |
/// | any other | `jsonb` | what `json_extract` gives |
///
/// In SQLite, compare an instant with a text: `placed < datetime('now', '-1 hour')`. Integers are exact.
/// Compare a `u64` with a number, not with a text. Inside JSON, an integer that fits neither `i64` nor `u64` is a
/// text of its digits. A map's key that is no text, number or `bool` is the text of its own JSON, as in
/// `{"[1,2]": "pawn"}`.
///
/// If serde rounds an instant, a date or a `Duration`, the key and the column have the rounded value.
///
/// In SQL, a NUL in a text is U+FFFD, a time is kept within the years 1 to 9999, and a NaN inside JSON is
/// `null`. Queries in Rust return all values as they were.
///
/// Instants, dates and `Uuid` get these columns only with the feature of their crate's name, and only from
/// `jiff` 1, `chrono` 0.4, `time` 0.3 and `uuid` 1. Otherwise the nest doesn't start until you
/// [choose](#choosing-a-column) a column. That includes all times of `jiff` 0.2, and times without a zone, such as
/// `NaiveDateTime`. For a `timestamptz`, put `SystemTime::from(timestamp)` into the row.
///
/// # Choosing a column
///
/// | in `#[view_row(…)]` | for | column |
/// |---|---|---|
/// | `text` | an enum, `Box<str>`, a newtype of `String` | text: what serde writes, and its JSON if that is no text |
/// | `decimal` | a number that serde writes as text, as `rust_decimal` and `bigdecimal` do | `numeric` in PostgreSQL. SQLite has a real, which is exact to 15 digits. |
/// | `as = Type` | a newtype or another wrapper of `Type`, such as `NonZeroU32` of `u32` | that of `Type`, which must be able to read what serde writes for the field |
/// | `json` | any | JSON |
///
/// `None` is `NULL` in each. A value that doesn't fit its column undoes the turn. A decimal can have 1,000
/// digits, and an exponent up to ±1,000.
///
/// A nest refuses to start with a field that has no choice, and that SQL would misread:
///
/// | field | remedy | to keep the column and its rows |
/// |---|---|---|
/// | JSON, although it is one decimal, text, time, or integer of 128 bits | the choice above | `json` |
/// | an enum that derives `ViewKey`, whose column ignores serde's `rename` and `rename_all` | `text` | `as =` the field's own type |
/// | a table's id or key that is text, although it is a number | `id(…)` or `key(…)` with the choice above | `id(text)` or `key(text)` |
///
/// A remedy changes the column, so the view is filled anew. For a table's optional column, also raise `version`.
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
/// | `extends = "…"` | the same for a row with [new columns](crate::views#new-columns); keep earlier texts to roll back further |
///
/// Each view needs a row type of its own. The function must not use fields with `#[serde(skip)]`. If it
/// panics or exceeds a limit, the turn is undone. Deleting a bird removes its rows, and a stopped bird
/// keeps them.
///
/// After a log is trimmed or deleted, the nests remove its rows from `flock_view_rows` in pieces. Until
/// that is done, queries in Rust are slower, because they check each row against `flock_trash`.
///
/// A fill reads a long log in parts. Items are never rewritten, so the function must accept each item that
/// the log still has.
///
/// # Filling
///
/// A fill wakes no bird, and goes on after a restart. A bird whose rows are absent or out of date is
/// *missing*.
///
/// | event | what happens |
/// |---|---|
/// | The view gets a new version, even by renaming a variable. | The old one is removed an hour after its last nest. |
/// | You change a called function or a serde default, and forget to raise `version`. | After each start, the filling nest compares a sample of birds with their rows. Its health reports a difference until the rows of all birds are right. |
/// | You deploy another executable, and the row has a type that Flock doesn't know. | That type may have gained a field. So about 10 s after the last nest of another executable has gone, a nest computes all rows again. Queries go on meanwhile, and `flockctl views` shows the progress as `NAME.build`. |
/// | A nest without this version changes a bird: in a rolling deploy, or after a rollback. | The bird is missing until a nest with the view has read it, usually within a second. |
/// | The function fails for a stored bird, or its state can't be read. | The bird stays missing, and health names it with the cause. Fix the function, or change or delete the bird. |
/// | You remove the view from the program. | Its rows stay for a rollback, until `flockctl views remove NAME`. |
///
/// After a rollback, a bird that only the rolled-back build can read is left out of the view, so that queries work
/// again. That happens about 10 s after the last nest with another version of the view has gone. The bird is flagged,
/// and gets its rows back when a nest can read it.
///
/// A `continues` holds for one flock, so repeat the option for each. The check offers it only if the stored
/// version is complete and has a bird. Equal rows don't prove an equal meaning: a new filter may not apply
/// to any bird yet.
///
/// # Indexes
///
/// A nest builds indexes in the background, without filling the view anew. If it can't, its health has the
/// cause and the statement, and it tries again after 5 s to 10 minutes. Each index makes commits slower. A
/// text must be the only column of its index, and floats, decimals and JSON can't have one.
///
/// | | PostgreSQL | SQLite |
/// |---|---|---|
/// | commits during a build | go on | wait, for about a second at most |
/// | a build needs | a user who owns `flock_view_rows`, and a `statement_timeout` that is long enough | at most 100,000 rows and 32 MiB in all views together |
/// | a build waits for | the end of all older transactions, and other builds | the current commit |
/// | an index of a text serves | `=`, `IN` and `LIKE 'abc%'` | `=`, `IN`, ranges and `ORDER BY` |
///
/// Other indexes serve `=`, `IN` and ranges. An index lacks the rows whose first column is `NULL`, so a
/// query uses it only if it has a condition on that column.
///
/// An index is on `flock_view_rows`, and its name begins with `flock_view_rows_by_` and its fields. All
/// views and versions whose columns have these names and types share it, so a changed view needs no new
/// one. **Flock drops no index.** When no view asks for it any more, run `DROP INDEX`, on PostgreSQL with
/// `CONCURRENTLY`.
///
/// From PostgreSQL 14 on, the nest also creates statistics for each column of a table or an indexed view, except
/// for JSON. It needs the same rights for that, and logs a warning without them. Their names begin with
/// `flock_view_rows_of_`, and they are shared and kept as indexes are. On older servers, the planner has to guess.
/// In SQLite, the nest writes fixed estimates into `sqlite_stat1`, unless `ANALYZE` has measured the rows.
///
/// Some versions of SQLite before 3.42, such as 3.40, can't open a file that has such an index while
/// `trusted_schema` is off, as it is in a nest. A nest with such a version builds none. Drop the indexes
/// before you move a file to it.
///
/// For any other index, copy the column's expression from the view's definition (`\d+` in psql). On
/// PostgreSQL, always write `CONCURRENTLY`, or all commits wait:
///
/// ```sql
/// CREATE INDEX CONCURRENTLY orders_by_id ON flock_view_rows (view_id, ((columns ->> 'id:int')::bigint));
/// ```
///
/// Never make it `UNIQUE`, and keep texts that can exceed 2,000 bytes out of a B-tree: a row that an index
/// refuses holds up its bird.
pub use flock_actix_macros::view;

pub use crate::base::error::ViewError;
pub use crate::durable::views::cursor::Cursor;
pub use crate::durable::views::definition::View;
pub use crate::durable::views::key::ViewKey;
pub use crate::durable::views::query::{AsKey, KeyRange, NextKey, Page, Query};
pub use crate::durable::views::row::ViewRow;
pub use crate::durable::views::table::source::HasRow;
