//! Makes a number of calls, for `cargo measure durable` to count their instructions.
//!
//! - `calls`: the scenes `local` and `remote`. This file adds `durable`, `method`, `write` and `keyed`.

mod calls;

use actix::prelude::*;
use anyhow::{Context as _, Result, ensure};
use flock_actix::birds::Hears;
use flock_actix::{Bird, Flock, Hatching, Stored, bird, species};
use serde_bytes::ByteBuf;

use crate::calls::{Get, PATIENCE};

/// A count, and 1 KiB beside it.
struct Durable(Stored<(u64, ByteBuf)>);

bird!(Durable as "durable", durable { Get });

impl Actor for Durable {
    type Context = Context<Self>;
}

impl Bird for Durable {
    type Args = ();

    async fn hatch((): (), bird: &Hatching) -> Result<Self> {
        bird.state_with(1, |_| Ok((0, vec![0; 1024].into()))).map(Self)
    }
}

impl Handler<Get> for Durable {
    type Result = u64;

    fn handle(&mut self, _: Get, _: &mut Context<Self>) -> u64 {
        self.0.read().0
    }
}

/// The same with a method in place of the handler.
struct WithMethod(Stored<(u64, ByteBuf)>);

#[species("durable")]
impl WithMethod {
    async fn hatch((): (), bird: &Hatching) -> Result<Self> {
        Ok(Self(Durable::hatch((), bird).await?.0))
    }

    fn get(&self, #[message] _: Get) -> u64 {
        self.0.read().0
    }

    pub(crate) fn increment(&mut self) {
        self.0.write().0 += 1;
    }
}

#[actix::main]
async fn main() -> Result<()> {
    let (scene, count) = calls::arguments()?;
    match scene.as_str() {
        "durable" => read::<Durable>(count).await,
        "method" => read::<WithMethod>(count).await,
        "write" => write(count, |_| None).await,
        "keyed" => write(count, |call| Some(call.to_be_bytes())).await,
        _ => calls::play(&scene, count).await,
    }
}

async fn read<B: Bird<Args = ()> + Hears<Get>>(count: u64) -> Result<()> {
    calls::call_locally::<B>(&host::<B>().await?, count).await
}

/// Makes one call at a time, so that each has a commit of its own.
async fn write(count: u64, key_of: fn(u64) -> Option<[u8; 8]>) -> Result<()> {
    let flock = host::<WithMethod>().await?;
    let bird = calls::start::<WithMethod>(&flock).await?;
    calls::on_worker(&flock, async move || {
        for number in 0..count {
            let call = bird.increment().deadline(PATIENCE);
            match key_of(number) {
                Some(key) => call.once(key).await?,
                None => call.await?,
            }
        }
        ensure!(bird.send(Get).await? == count, "the count differs from the calls");
        Ok(())
    })
    .await
}

async fn host<B: Bird>() -> Result<Flock> {
    let store = std::env::args().nth(3).context("the scene needs a store")?;
    Ok(calls::nest("host").store(store).species::<B>().join().await?)
}
