//! Birds that both migrate and rehatch: their state moves in a deploy, and never outlasts a partition.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use actix::prelude::*;
use flock_actix::birds::{Bird, Hatching};
use flock_actix::in_memory::{Loss, Migrate};
use flock_actix::nests::Policy;
use flock_actix::testing::TestFlock;
use flock_actix::{Builder, Flock, bird};
use tokio::time::sleep;

use crate::common::waiting::wait_until;
use crate::common::{Add, PATIENCE, start_on};
use crate::lobby::split;
use crate::losses::all;

/// The user's database.
#[derive(Clone, Default)]
struct Saved(Arc<Mutex<u64>>);

/// Loads its moves in `hatch`, and saves them after each change.
#[derive(Migrate)]
struct Game {
    moves: u64,
    /// The moves since the last `hatch`, which only a snapshot keeps.
    recent: u64,
    #[migrate(data)]
    saved: Saved,
}

#[derive(Message, serde::Serialize, serde::Deserialize)]
#[rtype(result = "u64")]
struct Recent;

bird!(Game as "game", migrates, rehatches { Add, Recent });

impl Bird for Game {
    type Args = ();
    async fn hatch((): (), bird: &Hatching) -> anyhow::Result<Self> {
        let saved = bird.data::<Saved>()?.clone();
        let moves = *saved.0.lock().unwrap();
        Ok(Self { moves, recent: 0, saved })
    }
}

impl Actor for Game {
    type Context = Context<Self>;
}

impl Handler<Add> for Game {
    type Result = u64;
    fn handle(&mut self, Add(moves): Add, _: &mut Context<Self>) -> u64 {
        self.moves += moves;
        self.recent += moves;
        *self.saved.0.lock().unwrap() = self.moves;
        self.moves
    }
}

impl Handler<Recent> for Game {
    type Result = u64;
    fn handle(&mut self, _: Recent, _: &mut Context<Self>) -> u64 {
        self.recent
    }
}

fn with_games(more: fn(Builder) -> Builder) -> impl Fn(Builder) -> Builder + Clone + Send + Sync {
    let saved = Saved::default();
    move |nest| more(nest.species::<Game>().data(saved.clone()))
}

async fn add(nest: &Flock, name: &str, moves: u64) -> u64 {
    nest.bird::<Game>(name).unwrap().send(Add(moves)).deadline(PATIENCE).await.unwrap()
}

async fn recent(nest: &Flock, name: &str) -> u64 {
    nest.bird::<Game>(name).unwrap().send(Recent).deadline(PATIENCE).await.unwrap()
}

#[simulated::test(virtual_only)]
async fn the_state_moves_in_a_deploy_without_a_loss() {
    let build = with_games(|nest| nest);
    let mut flock = TestFlock::with(3, build.clone()).await;
    let (name, _) = start_on::<Game>(&flock, 2, || ()).await;
    add(flock.nest(0), &name, 6).await;
    let mut losses = flock.nest(0).losses(&name).unwrap();
    for nest in [2, 1, 2] {
        flock.deploy(nest, build.clone()).await;
        assert_eq!(recent(flock.nest(0), &name).await, 6);
    }
    assert_eq!(all(&mut losses).await, []);
}

#[simulated::test(virtual_only)]
async fn an_idle_instance_overwrites_nothing_after_a_heal_and_both_sides_learn_of_it() {
    for (idle, busy) in [(2, 0), (0, 2)] {
        let flock = TestFlock::with(3, with_games(|nest| nest)).await;
        let (name, _) = start_on::<Game>(&flock, 2, || ()).await;
        add(flock.nest(0), &name, 6).await;
        let mut streams = [idle, busy].map(|nest| flock.nest(nest).losses(&name).unwrap());
        split(&flock).await;
        recent(flock.nest(idle), &name).await;
        assert_eq!(add(flock.nest(busy), &name, 20).await, 26);
        for losses in &mut streams {
            all(losses).await;
        }
        flock.heal();
        for losses in &mut streams {
            assert_eq!(all(losses).await.last(), Some(&Loss::Superseded));
        }
        assert_eq!(recent(flock.nest(idle), &name).await, 0, "neither state is kept");
        assert_eq!(add(flock.nest(idle), &name, 1).await, 27);
    }
}

/// The owner joins one side during the partition, or leaves it, so the bird moves in the heal or around it.
#[simulated::test(virtual_only)]
async fn no_state_outlasts_a_heal_in_which_the_bird_moves() {
    for pause in [0, 50, 200, 600, 1500].map(Duration::from_millis) {
        let flock = TestFlock::with(3, with_games(|nest| nest)).await;
        let (name, _) = start_on::<Game>(&flock, 2, || ()).await;
        add(flock.nest(0), &name, 6).await;
        split(&flock).await;
        assert_eq!(add(flock.nest(0), &name, 20).await, 26);
        flock.heal();
        wait_until("the sides meet", async || flock.nest(2).nests().await.len() > 1).await;
        sleep(pause).await;
        flock.nest(2).leave().await.unwrap();
        sleep(Duration::from_secs(20)).await;
        assert_eq!(add(flock.nest(0), &name, 1).await, 27, "{pause:?}");
    }
}

#[simulated::test(virtual_only)]
async fn a_bird_that_has_lost_its_quorum_hatches_anew() {
    let flock = TestFlock::with(2, with_games(|nest| nest.policy(Policy::Majority))).await;
    let (name, _) = start_on::<Game>(&flock, 1, || ()).await;
    add(flock.nest(0), &name, 6).await;
    let mut losses = flock.nest(1).losses(&name).unwrap();
    flock.partition(&[0], &[1]);
    wait_until("it has ended", async || flock.nest(1).local_birds().await.is_empty()).await;
    flock.heal();
    assert_eq!(all(&mut losses).await.last(), Some(&Loss::Superseded));
    assert_eq!(recent(flock.nest(0), &name).await, 0);
}
