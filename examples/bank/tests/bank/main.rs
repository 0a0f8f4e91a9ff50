//! Tests of both releases of the bank, which run as processes.
//!
//! - `readme`: the demonstration, and the commands of the README.
//! - `credits`: the inbox.
//! - `sale`: the tickets.
//! - `releases`: a deploy and a rollback under load.
//! - `released`: the stores of earlier versions of Flock.
//! - `outbox`: the transfers that those versions have left in a store.
//! - `schema`: a database in which the servers may run no DDL.
//! - `database`, `server`: what these tests run on.

/// Makes a test for each kind of store from a function that takes a `Database`. With `long:`, the
/// second test belongs to the long checks.
macro_rules! on_both_stores {
    ($test:ident) => {
        mod $test {
            on_both_stores!(@one on_sqlite, super::$test);
            on_both_stores!(@one on_postgres, super::$test);
        }
    };
    ($test:ident, $usual:ident, long: $other:ident) => {
        mod $test {
            on_both_stores!(@one $usual, super::$test);

            mod long {
                #[test]
                #[ignore = "long: the same scenario on a second store"]
                fn $other() -> anyhow::Result<()> {
                    crate::database::$other(super::super::$test)
                }
            }
        }
    };
    (@one $store:ident, $test:path) => {
        #[test]
        fn $store() -> anyhow::Result<()> {
            crate::database::$store($test)
        }
    };
}

mod credits;
mod database;
mod outbox;
mod readme;
mod released;
mod releases;
mod sale;
mod schema;
mod server;
