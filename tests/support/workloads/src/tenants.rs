//! A durable species that is started, stopped and deleted under the same names.

use std::time::Duration;

use actix::prelude::*;
use flock_actix::calls::CallError;
use flock_actix::{Bird, Flock, Hatching, Stored, bird};
use serde::{Deserialize, Serialize};

use crate::queries::Tenants;

/// What a client does with a tenant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TenantOperation {
    /// The hatch takes this long.
    Start(Duration),
    Call(u64),
    Stop,
    Delete,
}

/// The result of a [`TenantOperation`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TenantOutcome {
    Done,
    List(Vec<u64>),
    /// A call has found no bird.
    NoSuchBird,
    Failed(String),
}

/// A tenant keeps a list of numbers.
pub struct Tenant(Stored<Vec<u64>>);

/// Adds the number in each of two turns, and answers with the list.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "Vec<u64>")]
struct Rent(u64);

bird!(Tenant as "tenant", durable { Rent });

impl Actor for Tenant {
    type Context = Context<Self>;
}

impl Bird for Tenant {
    type Args = Duration;

    async fn hatch(takes: Duration, bird: &Hatching) -> anyhow::Result<Self> {
        tokio::time::sleep(takes).await;
        bird.state().map(Self)
    }
}

impl Handler<Rent> for Tenant {
    type Result = ResponseActFuture<Self, Vec<u64>>;

    fn handle(&mut self, Rent(number): Rent, _: &mut Context<Self>) -> Self::Result {
        self.0.write().push(number);
        let pause = tokio::time::sleep(Duration::from_millis(5)).into_actor(self);
        Box::pin(pause.map(move |(), tenant, _| {
            tenant.0.write().push(number);
            tenant.0.read().clone()
        }))
    }
}

pub async fn stored(flock: &Flock) -> anyhow::Result<Tenants> {
    let mut all = Tenants::new();
    for listed in flock.stored_birds::<Tenant>(None, usize::MAX).await? {
        let list = flock.stored_state(&flock.bird::<Tenant>(listed.name.as_str())?).await?;
        all.insert(listed.name.to_string(), list.unwrap_or_default());
    }
    Ok(all)
}

pub async fn execute(flock: &Flock, name: &str, operation: TenantOperation) -> TenantOutcome {
    let done = match operation {
        TenantOperation::Start(takes) => flock.start::<Tenant>(name, takes).await.map(drop),
        TenantOperation::Stop => flock.stop(name).await,
        TenantOperation::Delete => flock.delete(name).await,
        TenantOperation::Call(number) => {
            let bird = flock.bird::<Tenant>(name).expect("the name is valid");
            return match bird.send(Rent(number)).await {
                Ok(list) => TenantOutcome::List(list),
                Err(CallError::NoSuchBird) => TenantOutcome::NoSuchBird,
                Err(error) => TenantOutcome::Failed(error.to_string()),
            };
        }
    };
    done.map_or_else(|error| TenantOutcome::Failed(error.to_string()), |()| TenantOutcome::Done)
}
