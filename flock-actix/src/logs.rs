//! Logs: a durable bird's append-only lists, for ledgers, histories and audit trails.
//!
//! A bird's methods append to a [`StoredLog`], which can outgrow memory. Any nest reads pages of it with a
//! [`LogReader`], and a [view](crate::views) of its items makes it a table in SQL.
//!
//! ```
//! use flock_actix::logs::{LogError, LogReader, StoredLog};
//! use flock_actix::prelude::*;
//!
//! #[derive(Hatch)]
//! struct Room {
//!     #[hatch(log = "history")]
//!     history: StoredLog<String>,
//! }
//!
//! #[species("room", id = u64)]
//! impl Room {
//!     pub fn say(&mut self, line: String) -> u64 {
//!         self.history.push(line) // the caller gets its position once it is on disk
//!     }
//! }
//!
//! async fn last_fifty(room: &BirdRef<Room>) -> Result<Vec<String>, LogError> {
//!     Ok(LogReader::new(room, "history").last_page(50).await?.items)
//! }
//! # fn main() {}
//! ```

pub use crate::base::error::LogError;
pub use crate::durable::logs::handle::StoredLog;
pub use crate::durable::logs::reader::{LogPage, LogReader};
