//! The inbox: a table into which SQL inserts calls to birds.
//!
//! A row that commits in your own transaction becomes one call of a method, and takes effect once. Only a
//! method with `#[message(inbox)]` can be called like this.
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
//! In Rust, [`into_inbox_row`](crate::Outgoing::into_inbox_row) makes these three values from a typed call.

pub use crate::durable::inbox::row::InboxRow;
