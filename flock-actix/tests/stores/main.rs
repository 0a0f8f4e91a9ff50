//! The stores, through the trait `Store`: on real files, and on a real PostgreSQL server.

#[path = "../common/authority.rs"]
mod authority;
mod bulk;
mod conformance;
mod costs;
mod fences;
mod format_2;
mod format_3;
mod format_4;
mod formats;
mod helpers;
mod link;
#[path = "../common/log.rs"]
#[allow(dead_code, reason = "these tests wait for lines without blocking")]
mod log;
mod logins;
mod lost_store;
mod one_row;
mod pgbouncer;
mod polling;
mod postgres;
mod postgres_access;
mod postgres_faults;
mod postgres_tls;
mod postgres_urls;
mod shelf;
mod sqlite;
#[cfg(target_os = "linux")]
mod sqlite_resources;
mod sqlite_sharing;
mod urls;
#[path = "../common/waiting.rs"]
mod waiting;

use flock_actix::Tls;
use harness::PATIENCE;
