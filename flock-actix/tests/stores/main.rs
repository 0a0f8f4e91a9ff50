//! The stores, through the trait `Store`: on real files, and on a real PostgreSQL server.

#[path = "../common/authority.rs"]
mod authority;
mod conformance;
mod fences;
mod format_2;
mod formats;
mod helpers;
mod pgbouncer;
mod postgres;
mod postgres_faults;
mod postgres_tls;
mod sqlite;
#[cfg(target_os = "linux")]
mod sqlite_resources;
mod urls;
#[path = "../common/waiting.rs"]
mod waiting;

use flock_actix::Tls;
