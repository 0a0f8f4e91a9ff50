//! The stores, through the trait `Store`: what all of them promise, and what is particular to SQLite.

mod bounds;
mod claims;
mod conformance;
mod format_2;
mod format_3;
mod format_4;
mod formats;
mod helpers;
#[path = "../common/log.rs"]
mod log;
#[path = "../common/own_process.rs"]
mod own_process;
mod sqlite;
#[cfg(target_os = "linux")]
mod sqlite_resources;
mod sqlite_sharing;
mod urls;
mod versions;
#[path = "../common/waiting.rs"]
mod waiting;
mod wrappers;

use harness::PATIENCE;
