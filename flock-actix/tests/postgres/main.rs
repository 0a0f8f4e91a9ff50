//! What is particular to the PostgreSQL store, on real servers. The tests that it shares with SQLite are in
//! the program `stores`.

mod access;
mod administrators;
#[path = "../common/authority.rs"]
mod authority;
mod bulk;
mod connections;
mod costs;
mod faults;
mod fences;
mod front_nests;
mod groups;
mod half_migrations;
#[path = "../stores/helpers.rs"]
mod helpers;
mod link;
#[path = "../common/log.rs"]
mod log;
mod logins;
mod lost_store;
mod one_row;
#[path = "../common/own_process.rs"]
mod own_process;
mod pgbouncer;
mod polling;
mod server;
mod shared_session;
mod shelf;
mod tls;
mod urls;
#[path = "../common/waiting.rs"]
mod waiting;

use flock_actix::nests::Tls;
use harness::PATIENCE;
