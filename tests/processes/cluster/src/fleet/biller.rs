//! A bird that collects marks in its state, and flushes them now and then, and in `stopped`.

use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use flock_actix::birds::ById;
use flock_actix::in_memory::Migrate;
use flock_actix::{Bird, Hatching, bird};
use serde::{Deserialize, Serialize};

use crate::fleet::tally::{Mark, Tally};

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "()")]
pub(super) struct Charge(pub(super) Mark);

#[derive(Migrate)]
pub(super) struct Biller {
    charges: Vec<Mark>,
    #[migrate(data)]
    tally: Arc<Tally>,
}

bird!(Biller as "biller" { Charge });

impl ById for Biller {
    const PREFIX: &str = "biller-";
}

impl Bird for Biller {
    type Args = u32;

    async fn hatch(_: u32, bird: &Hatching) -> anyhow::Result<Self> {
        Ok(Self { charges: Vec::new(), tally: bird.data::<Arc<Tally>>()?.clone() })
    }
}

impl Biller {
    fn flush(&mut self, _: &mut Context<Self>) {
        self.charges.drain(..).for_each(|mark| self.tally.note(mark));
    }
}

impl Actor for Biller {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Context<Self>) {
        ctx.run_interval(Duration::from_secs(3), Self::flush);
    }

    fn stopped(&mut self, ctx: &mut Context<Self>) {
        self.flush(ctx);
    }
}

impl Handler<Charge> for Biller {
    type Result = ();

    fn handle(&mut self, Charge(mark): Charge, _: &mut Context<Self>) {
        self.charges.push(mark);
    }
}
