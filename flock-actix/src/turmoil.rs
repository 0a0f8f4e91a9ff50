//! For Flock's own tests: runs nests on the simulated hosts of [turmoil](https://docs.rs/turmoil). Needs the feature
//! `turmoil`.
//!
//! The nests share one thread and virtual time, so the same random seeds always produce the same run. This module may
//! change at any time.
//!
//! ```
//! use std::time::Duration;
//! use flock_actix::{Builder, Flock, turmoil::Host};
//!
//! async fn nest(name: &'static str, seed: u64) -> turmoil::Result<Flock> {
//!     let host = Host::boot(seed).await?;
//!     let nest = Flock::builder("canaries").in_turmoil(&host).name(name).insecure();
//!     let nest = nest.bind("0.0.0.0:7400").advertise(format!("{name}:7400"));
//!     Ok(nest.seeds(["robin:7400", "wren:7400"]).join().await?)
//! }
//!
//! let mut sim = turmoil::Builder::new().rng_seed(1).udp_capacity(100_000).build();
//! sim.host("robin", || async {
//!     let _nest = nest("robin", 1).await?;
//!     std::future::pending().await
//! });
//! sim.client("wren", async {
//!     let nest = nest("wren", 2).await?;
//!     while nest.nests().await.len() < 2 {
//!         tokio::time::sleep(Duration::from_millis(10)).await;
//!     }
//!     Ok(())
//! });
//! sim.run().expect("both nests are up within turmoil's limit of ten seconds");
//! ```
//!
//! `tests/exploration/simulator/README.md` lists which code simulated nests share with real ones.
//!
//! A test that needs no faults of the network needs no turmoil simulation either: see [`simulate`].

mod fixture;

pub use crate::base::runtime::bugs::{Bug, plant};
pub use crate::base::runtime::sockets::turmoil::{Host, Traffic};
pub use crate::turmoil::fixture::{Run, is_simulated, now, run_test, simulate, simulate_within};
