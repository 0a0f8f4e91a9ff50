//! A durable bird that requests start, stop and delete. It keeps a list of numbers.

use std::time::Duration;

use actix::prelude::*;
use flock_actix::{Bird, Hatching, Stored, bird};
use serde::{Deserialize, Serialize};

use super::Instance;
use crate::ledger;

/// Adds the number, and answers with all.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "Vec<u64>")]
pub(crate) struct Rent(pub(crate) u64);

pub(crate) struct Tenant {
    numbers: Stored<Vec<u64>>,
    _instance: Instance,
}

bird!(Tenant as "tenant", durable { Rent });

impl Actor for Tenant {
    type Context = Context<Self>;
}

impl Bird for Tenant {
    /// How many milliseconds a hatch takes.
    type Args = u64;

    async fn hatch(millis: u64, bird: &Hatching) -> anyhow::Result<Self> {
        let tenant = Self { numbers: bird.state()?, _instance: Instance::begin(bird) };
        tokio::time::sleep(Duration::from_millis(millis)).await;
        ledger::note(bird.nest().as_str(), format_args!("{} ends its `hatch`", bird.name()));
        Ok(tenant)
    }
}

impl Handler<Rent> for Tenant {
    type Result = MessageResult<Rent>;
    fn handle(&mut self, Rent(number): Rent, _: &mut Context<Self>) -> Self::Result {
        self.numbers.write().push(number);
        MessageResult(self.numbers.read().clone())
    }
}
