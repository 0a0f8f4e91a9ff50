//! A species whose actor is supervised.

use actix::prelude::*;
use flock_actix::{Hatching, species};

/// Counts its restarts.
#[derive(Default)]
pub(crate) struct Poller(u32);

#[species("poller", supervised)]
impl Poller {
    async fn hatch((): (), _: &Hatching) -> anyhow::Result<Self> {
        Ok(Self::default())
    }

    pub(crate) fn hang_up(&mut self, ctx: &mut Context<Self>) {
        ctx.stop();
    }

    pub(crate) fn restarts(&self) -> u32 {
        self.0
    }
}

impl Supervised for Poller {
    fn restarting(&mut self, _: &mut Context<Self>) {
        self.0 += 1;
    }
}
