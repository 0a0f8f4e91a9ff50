//! Views, logs and the inbox as a program uses them: in memory, on a real file, and on a real PostgreSQL server.

#[macro_use]
#[path = "../common/pass_on.rs"]
mod pass_on;
#[macro_use]
mod site;

mod continuing;
mod database_views;
mod default_privileges;
mod deploys;
mod dumps;
mod emptied;
mod existing_database;
mod first_item;
mod format_1;
mod format_6;
mod gone_rows;
mod guests;
mod held_rows;
mod inbox;
mod inbox_clients;
mod inbox_moves;
mod inbox_orms;
mod inbox_roles;
mod inbox_values;
mod indexes;
mod keys;
#[path = "../common/log.rs"]
mod log;
mod logs;
mod migrations;
mod new_columns;
mod postgres;
mod queries;
mod reporting;
mod shop;
mod sql;
mod tables;
mod turns;
mod values;
#[path = "../common/waiting.rs"]
mod waiting;
mod wallets;
mod widening;

use harness::PATIENCE;
