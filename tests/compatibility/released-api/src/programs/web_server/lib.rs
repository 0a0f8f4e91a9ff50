//! A bird that counts visits. It runs on one nest of the flock, and keeps its count when it moves.

use actix::prelude::*;
use flock_actix::birds::{Bird, Hatching, OnDemand};
use flock_actix::in_memory::{Migrate, SnapshotError};
use flock_actix::nests::{ClusterKey, KeyError};
use flock_actix::{Builder, Flock, bird};
use serde::{Deserialize, Serialize};

/// The flock's name, the same in every server.
pub const FLOCK: &str = "web";

/// Configures a nest of this flock. If the environment variable `FLOCK_KEY` is set, only nests with
/// the same key can join. `FLOCK_TOKEN` is the password of the live page.
pub fn builder() -> Result<Builder, KeyError> {
    let mut nest = Flock::builder(FLOCK);
    if let Ok(token) = std::env::var("FLOCK_TOKEN") {
        nest = nest.http_token(token);
    }
    match ClusterKey::from_env("FLOCK_KEY") {
        Ok(key) => Ok(nest.key(key)),
        Err(KeyError::NotSet(_)) => Ok(nest),
        Err(e) => Err(e),
    }
}

/// The name of the one counter that all servers share.
pub const VISITS: &str = "visits";

/// Counts one visit. The answer is the new total.
#[derive(Clone, Copy, Debug, Message, Serialize, Deserialize)]
#[rtype(result = "u64")]
pub struct Visit;

/// The counter of visits. [`Migrate`] lets it keep its count when it moves to another nest.
#[derive(Debug)]
pub struct Visits(u64);

impl Actor for Visits {
    type Context = Context<Self>;
}

impl Bird for Visits {
    type Args = ();

    async fn hatch((): (), _: &Hatching) -> anyhow::Result<Self> {
        Ok(Self(0))
    }
}

impl OnDemand for Visits {
    fn args(name: &str) -> Option<()> {
        (name == VISITS).then_some(())
    }
}

impl Migrate for Visits {
    type Snapshot = u64;

    fn snapshot(&mut self) -> u64 {
        self.0
    }

    fn restore((): (), snapshot: Result<u64, SnapshotError>, _: &Hatching) -> anyhow::Result<Self> {
        Ok(Self(snapshot?))
    }
}

bird!(Visits as "visits", migrates { Visit });

impl Handler<Visit> for Visits {
    type Result = u64;

    fn handle(&mut self, _: Visit, _: &mut Context<Self>) -> u64 {
        self.0 += 1;
        self.0
    }
}
