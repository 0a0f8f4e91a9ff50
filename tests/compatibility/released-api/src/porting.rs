//! The means for porting an actor that the manual describes without a whole program.

use std::collections::HashMap;
use std::sync::Arc;

use actix::prelude::*;
use flock_actix::birds::Ending;
use flock_actix::in_memory::Migrate;
use flock_actix::watching::Problem;
use flock_actix::{Bird, BirdRef, Flock, Hatching, bird};

use crate::species::room::Add;

#[derive(Migrate)]
struct Lobby {
    total: u64,
    #[migrate(data)]
    title: Arc<String>,
    #[migrate(default)]
    cache: HashMap<u64, u64>,
}

bird!(Lobby as "lobby", migrates, rehatches, scoped { Add });

impl Actor for Lobby {
    type Context = Context<Self>;

    fn stopped(&mut self, _: &mut Context<Self>) {
        let _: Option<Ending> = Ending::current();
    }
}

impl Bird for Lobby {
    type Args = ();

    async fn hatch((): (), bird: &Hatching) -> anyhow::Result<Self> {
        let _: BirdRef<Self> = bird.bird_ref();
        Ok(Self { total: 0, title: bird.data::<Arc<String>>()?.clone(), cache: HashMap::new() })
    }
}

impl Handler<Add> for Lobby {
    type Result = u64;

    fn handle(&mut self, Add(n): Add, _: &mut Context<Self>) -> u64 {
        self.total += n;
        self.total
    }
}

fn send(lobby: BirdRef<Lobby>) -> Recipient<Add> {
    let _: bool = lobby.try_send(Add(1)).is_ok();
    Recipient::from(lobby)
}

fn watch(flock: &Flock, problem: &Problem) -> bool {
    flock.has_one_build()
        && !matches!(problem, Problem::SnapshotNearLimit { .. } | Problem::ValueNotRead { .. })
}
