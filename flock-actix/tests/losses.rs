//! The stream of the events by which a bird loses its state.

use std::time::Duration;

use actix::prelude::*;
use flock_actix::in_memory::{Loss, Losses};
use flock_actix::requests::Cause;
use flock_actix::{BirdRef, Flock};
use tokio::time::timeout;

use crate::common::{Counter, PATIENCE, counters, in_time, start_on, wait_until};
use crate::lobby::{Checkpointed, Moving, Visit, crash, lobbies, on_demand_name, split, visit};

/// Returns the losses until there has been none for 20 s.
pub(crate) async fn all(losses: &mut Losses) -> Vec<Loss> {
    let mut all = Vec::new();
    while let Ok(loss) = timeout(Duration::from_secs(20), losses.next()).await {
        all.push(loss.expect("the nest lives"));
    }
    all
}

fn watch(nest: &Flock, name: &str) -> Losses {
    nest.losses(name).expect("a name")
}

#[simulated::test]
async fn every_nest_learns_of_a_crash_a_grounding_a_revival_an_end_and_a_new_start() {
    let flock = lobbies(|nest| nest.restarts(1, PATIENCE)).await;
    let (name, _) = start_on::<Moving>(&flock, 2, || 0).await;
    let mut streams: Vec<_> = flock.nests().map(|nest| watch(nest, &name)).collect();
    let mut expect = async |loss: Loss| {
        for stream in &mut streams {
            assert_eq!(in_time(stream.next()).await.as_ref(), Some(&loss));
        }
    };
    // This crash comes before the first answer to the other nests.
    crash::<Moving>(flock.nest(2), &name).await;
    expect(Loss::Crash).await;
    crash::<Moving>(flock.nest(0), &name).await;
    expect(Loss::Grounded).await;
    flock.nest(0).revive(&name).await.expect("it revives");
    expect(Loss::Revived).await;
    flock.nest(0).stop(&name).await.expect("it stops");
    expect(Loss::Ended(Cause::Stopped)).await;
    flock.nest(0).start::<Moving>(&name, 0).await.expect("it starts");
    expect(Loss::Started).await;
}

#[simulated::test(virtual_only)]
async fn a_kill_is_a_loss_and_ends_the_streams_of_that_nest() {
    let mut flock = lobbies(|nest| nest).await;
    let (copied, _) = start_on::<Checkpointed>(&flock, 2, || 0).await;
    let (bare, _) = start_on::<Moving>(&flock, 2, || 0).await;
    let on_demand = on_demand_name(&flock);
    let [mut of_copied, mut of_bare, mut of_on_demand] =
        [&copied, &bare, &on_demand].map(|name| watch(flock.nest(0), name));
    visit::<Checkpointed>(flock.nest(0), &copied, Visit::Enter(0..1)).await;
    visit::<Moving>(flock.nest(0), &on_demand, Visit::Enter(0..1)).await;
    let killed = flock.nest(2).clone();
    let mut on_killed = watch(&killed, &bare);
    assert_eq!(all(&mut of_on_demand).await, []);
    flock.kill(2).await;
    assert_eq!(all(&mut of_copied).await, [Loss::Checkpoint]);
    assert_eq!(all(&mut of_bare).await, [Loss::NestLost]);
    assert_eq!(all(&mut of_on_demand).await, [Loss::NestLost]);
    assert_eq!(on_killed.next().await, None);
    assert_eq!(watch(&killed, &bare).next().await, None);
}

#[simulated::test(virtual_only)]
async fn a_move_is_a_loss_only_without_the_state() {
    let flock = lobbies(|nest| nest.species::<Counter>()).await;
    let (small, _) = start_on::<Moving>(&flock, 2, || 0).await;
    let (plain, _) = start_on::<Counter>(&flock, 2, Default::default).await;
    // A loss before the stream was made isn't reported.
    crash::<Moving>(flock.nest(0), &small).await;
    tokio::time::sleep(Duration::from_secs(1)).await;
    let [mut small, mut plain] = [small, plain].map(|name| watch(flock.nest(0), &name));
    assert_eq!(all(&mut small).await, []);
    flock.nest(2).leave().await.expect("it leaves");
    assert_eq!(all(&mut small).await, []);
    assert_eq!(all(&mut plain).await, [Loss::Move]);
}

#[simulated::test(virtual_only)]
async fn both_sides_learn_of_a_heal() {
    let flock = counters(3).await;
    let (name, _) = start_on::<Counter>(&flock, 2, Default::default).await;
    let [mut far, mut near] = [0, 2].map(|nest| watch(flock.nest(nest), &name));
    split(&flock).await;
    assert_eq!(all(&mut far).await, [Loss::NestLost]);
    assert_eq!(all(&mut near).await, []);
    flock.heal();
    for stream in [&mut far, &mut near] {
        let mut losses = all(stream).await;
        losses.retain(|loss| *loss != Loss::Heal);
        losses.dedup();
        assert_eq!(losses, [Loss::Superseded]);
    }
}

#[simulated::test(virtual_only)]
async fn a_stream_lets_its_bird_sleep_and_tells_a_slow_reader_of_a_gap() {
    let flock = lobbies(|nest| nest.idle_after::<Moving>(Duration::from_secs(5))).await;
    let name = on_demand_name(&flock);
    let [mut quick, mut slow] = [0, 0].map(|nest| watch(flock.nest(nest), &name));
    for _ in 0..10 {
        visit::<Moving>(flock.nest(0), &name, Visit::Count).await;
        assert_eq!(all(&mut quick).await.last(), Some(&Loss::Ended(Cause::Idle)));
    }
    assert_eq!(slow.next().await, Some(Loss::Unknown));
    assert_eq!(all(&mut slow).await.len(), 16);
}

#[simulated::test(virtual_only)]
async fn a_bird_that_no_nest_can_run_is_reported_as_unknown() {
    let flock = counters(1).await;
    let host = Flock::builder("test").name("host").seeds([crate::common::seed(flock.nest(0))]);
    let host = host.species::<Moving>().kill_on_drop().join().await.expect("it joins");
    host.start::<Moving>("hall", 0).await.expect("it starts");
    let mut losses = watch(flock.nest(0), "hall");
    drop(host);
    for _ in 0..2 {
        assert_eq!(in_time(losses.next()).await, Some(Loss::Unknown));
    }
}

struct Session {
    id: u32,
    lobby: BirdRef<Moving>,
}

impl Actor for Session {
    type Context = Context<Self>;
}

impl StreamHandler<Loss> for Session {
    fn handle(&mut self, _: Loss, _: &mut Context<Self>) {
        self.lobby.do_send(Visit::Enter(self.id..self.id + 1));
    }
}

#[simulated::test]
async fn a_thousand_sessions_share_one_call_and_register_again() {
    let flock = lobbies(|nest| nest).await;
    let nest = flock.nest(0);
    let (name, lobby) = start_on::<Moving>(&flock, 2, || 0).await;
    for id in 0..1000 {
        Session::create(|ctx| {
            ctx.add_stream(watch(nest, &name));
            Session { id, lobby: lobby.clone() }
        });
    }
    crash::<Moving>(nest, &name).await;
    wait_until("all are back", async || lobby.send(Visit::Count).await == Ok(1000)).await;
    wait_until("one call waits", async || nest.counters().await.pending_calls == 1).await;
}

#[simulated::test(virtual_only)]
async fn the_calls_end_with_the_last_stream() {
    let flock = counters(2).await;
    let nest = flock.nest(0);
    let (name, _) = start_on::<Counter>(&flock, 1, Default::default).await;
    let losses = watch(nest, &name);
    wait_until("a call waits", async || nest.counters().await.pending_calls == 1).await;
    drop(losses);
    tokio::time::sleep(Duration::from_secs(10)).await;
    assert_eq!(nest.counters().await.pending_calls, 0);
}
