//! Views as a program uses them: in memory, on a real file, and on a real PostgreSQL server.

#[macro_use]
mod site;

mod continuing;
mod database_views;
mod deploys;
mod dumps;
mod format_1;
mod keys;
#[path = "../common/log.rs"]
mod log;
mod postgres;
mod queries;
mod shop;
mod sql;
mod turns;
mod values;
#[path = "../common/waiting.rs"]
mod waiting;

use harness::PATIENCE;
