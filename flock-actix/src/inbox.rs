//! The inbox: a table through which SQL calls durable birds.
//!
//! Mark a method with `#[message(inbox)]`, and insert a row in your own transaction. Once that transaction commits, the
//! row becomes a call of the method, and takes effect once.
//!
//! ```
//! use flock_actix::prelude::*;
//!
//! #[derive(Hatch)]
//! struct Wallet { cents: Stored<u64> }
//!
//! #[species("wallet", id = u64)]
//! impl Wallet {
//!     #[message(inbox)]
//!     pub fn credit(&mut self, cents: u64) {
//!         *self.cents.write() += cents;
//!     }
//! }
//! # fn main() {}
//! ```
//!
//! In the flock `shop`, this credits a wallet:
//!
//! ```sql
//! INSERT INTO flock_inbox_shop (bird, method, args) VALUES ('wallet-7', 'credit', '{"cents": 500}');
//! ```
//!
//! In Rust, [`into_inbox_row`](crate::calls::Outgoing::into_inbox_row) makes these three values from a typed call.
//!
//! The inbox's table names spell the flock's name as the names of views do. A nest refuses to start if another flock's
//! inbox has the same spelling.
//!
//! # Arguments
//!
//! If an argument isn't what serde writes for its type, Flock converts it:
//!
//! | type | also takes | refuses |
//! |---|---|---|
//! | an integer | `500.00`, `5e2`, `"500"` | `500.5`; more than 15 digits if it has an exponent |
//! | a float | `"0.1"`, `"NaN"`, `"Infinity"` | a number that is too large for it |
//! | `bool` | `1`, `0`, `"true"`, `"false"`, `"t"`, `"f"` | any other number |
//! | `String` | an integer | any other number |
//! | `SystemTime` | a time with its zone, from 1970 on: `now()`, or `datetime('now') \|\| 'Z'` in SQLite | a time without a zone; a number |
//! | `Duration` | `"01:30:00"`, or an `interval` in PostgreSQL's default style. A day has 24 hours. | months; a number |
//! | `Vec<u8>` | a `bytea` | |
//! | a struct, list, map or enum; all of `args` | a text that holds its JSON, as when a driver encodes twice | |
//!
//! A number becomes the nearest float, so it is exact only if the sender writes all its digits. SQLite's `json_object`
//! may write only 15: pass `printf('%!.17g', x)` there. Pass a decimal type as text.
//!
//! Inside a type with serde's `flatten`, `tag` or `untagged`, only numbers such as `500.00` are
//! converted. A type of `serde_bytes` takes any text as its bytes, so use `Vec<u8>` for a `bytea`.
//!
//! # `COPY`
//!
//! `COPY` must write to `flock_calls_<flock>`. On PostgreSQL, it takes about ten times as long for each row as one
//! `INSERT … SELECT` into `flock_inbox_<flock>`.
//!
//! On SQLite, only `flock_calls_<flock>` tells a client how many rows a statement has changed. There it is a table with
//! its own ids, and its column `inbox_id` has the inbox row's number.
//!
//! # Withdrawing rows
//!
//! The rows of one `INSERT` have the same `inserted_at`. So you can find a mistaken insert, and delete what
//! is left of it:
//!
//! ```sql
//! SELECT inserted_at, method, count(*) FROM flock_calls_shop GROUP BY 1, 2 ORDER BY 3 DESC LIMIT 10;
//!
//! DELETE FROM flock_calls_shop WHERE id IN (
//!     SELECT id FROM flock_calls_shop WHERE inserted_at = '2026-03-01 09:30:00.123' ORDER BY id DESC LIMIT 10000)
//! RETURNING bird, args;
//! ```
//!
//! Repeat the `DELETE` until it finds no row. The rows that it returns never take effect, and the others already have.
//!
//! If a bird is handling a row just as you delete it, the store rejects that commit. Other calls in the same commit
//! fail with `NotStored`. They had no effect, and Flock retries those that have an idempotency key.
//!
//! The `LIMIT` keeps each `DELETE` short, because the birds of its rows wait until it commits. On SQLite, all commits
//! wait. On PostgreSQL, you can omit the `LIMIT`, which stops the mistaken calls sooner.

pub use crate::durable::inbox::row::InboxRow;
