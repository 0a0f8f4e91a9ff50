//! Tests of both releases of the bank, which run as processes.
//!
//! - `readme`: the demonstration, and the commands of the README.
//! - `credits`: the inbox.
//! - `releases`: a deploy and a rollback under load.
//! - `released`: the stores of earlier versions of Flock.
//! - `outbox`: the transfers of those versions.
//! - `schema`: a database in which the servers may run no DDL.
//! - `database`, `server`: what these tests run on.

/// Makes a test for each kind of store from a function that takes a `Database`.
macro_rules! on_both_stores {
    ($test:ident) => {
        mod $test {
            use crate::database::Database;

            #[test]
            fn on_sqlite() -> anyhow::Result<()> {
                super::$test(&Database::sqlite()?)
            }

            #[test]
            fn on_postgres() -> anyhow::Result<()> {
                if harness::Postgres::is_installed() {
                    super::$test(&Database::Postgres(harness::Postgres::start()?))?;
                }
                Ok(())
            }
        }
    };
}

mod credits;
mod database;
mod outbox;
mod readme;
mod released;
mod releases;
mod schema;
mod server;
