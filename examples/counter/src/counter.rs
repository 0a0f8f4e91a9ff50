//! The bird: an actix actor that keeps its total when it moves to another nest.

use actix::prelude::*;
use flock_actix::{Bird, Hatching, bird, in_memory::Migrate};
use serde::{Deserialize, Serialize};

#[derive(Clone, Serialize, Deserialize, Migrate)]
pub struct Counter {
    total: u64,
}

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "u64")]
pub struct Add(pub u64);

impl Actor for Counter {
    type Context = Context<Self>;
}

impl Handler<Add> for Counter {
    type Result = u64;
    fn handle(&mut self, Add(n): Add, _: &mut Context<Self>) -> u64 {
        self.total += n;
        self.total
    }
}

bird!(Counter as "counter", migrates { Add });

impl Bird for Counter {
    type Args = u64;
    async fn hatch(total: u64, _: &Hatching) -> anyhow::Result<Self> {
        Ok(Counter { total })
    }
}

#[cfg(test)]
mod tests {
    use flock_actix::testing::TestFlock;

    use super::*;

    #[actix::test]
    async fn the_total_outlasts_a_deploy() -> anyhow::Result<()> {
        let mut flock = TestFlock::with(3, |nest| nest.species::<Counter>()).await;
        flock.nest(0).start::<Counter>("visits", 0).await?.send(Add(5)).await?;
        for i in 0..3 {
            flock.deploy(i, |nest| nest.species::<Counter>()).await;
        }
        assert_eq!(flock.nest(1).bird::<Counter>("visits")?.send(Add(1)).await?, 6);
        Ok(())
    }
}
