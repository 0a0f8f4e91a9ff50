//! Tests whose nests are separate processes, or that need a database. They share one binary,
//! because each extra binary slows the build, and because cargo runs one binary at a time.

mod broken_moves;
mod costs;
mod disagreeing;
mod distant;
mod draining;
mod fence;
mod frozen;
mod killed;
mod many;
mod moving;
mod networks;
mod recipients;
mod rolling_deploy;
mod shared_store;
mod standby;
mod strangers;
mod time;

const NEST: &str = env!("CARGO_BIN_EXE_nest-under-test");
