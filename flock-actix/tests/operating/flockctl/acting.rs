//! The commands that change the flock.

use flock_actix::nests::{Policy, Rebalancing};
use flock_actix::testing::TestFlock;
use serde_json::json;

use crate::common::{PATIENCE, names, start_all};
use crate::flockctl::diary::{note, operated, three_nests};
use crate::flockctl::program::{Ctl, row};

#[tokio::test]
async fn stop_keeps_a_stored_state_and_delete_erases_it() {
    let flock = three_nests(0).await;
    let (nest, ctl) = (flock.nest(0), Ctl::of(flock.nest(1)));
    note(nest, "1", "a").await;

    assert_eq!(ctl.ok("stop diary-1 --yes"), "stopped diary-1; deleted reminders: look back\n");
    assert_eq!(note(nest, "1", "b").await, ["a", "b"]);
    assert_eq!(ctl.json("delete diary-1 -y"), json!({ "done": true }));
    assert_eq!(note(nest, "1", "c").await, ["c"]);
    ctl.fails("delete nobody -y", 3, "hint: check the name");
}

#[tokio::test]
async fn nothing_is_destroyed_without_confirmation() {
    let flock = three_nests(1).await;
    let (nest, ctl) = (flock.nest(0), Ctl::of(flock.nest(0)));
    for command in ["stop user-0", "delete user-0", "forget nest-1"] {
        ctl.fails(command, 8, "hint: add --yes");
        for typed in ["\n", "no\n", "\x04"] {
            let (code, screen) = ctl.in_terminal(command, typed);
            assert!(code == 8 && screen.contains("[y/N]"), "{command}: {screen}");
        }
    }
    assert!(nest.whereis("user-0").await.unwrap().is_some());
    assert_eq!(ctl.in_terminal("stop user-0", "y\n").0, 0);
    flock.eventually(PATIENCE, async || nest.whereis("user-0").await == Ok(None)).await;
}

#[tokio::test]
async fn drain_waits_until_the_birds_have_gone_and_undrain_brings_them_back() {
    // The names change hands at once, but the birds take seconds.
    let flock = TestFlock::with(3, |nest| operated(nest).moves_per_second(5)).await;
    let (drained, ctl) = (flock.nest(2), Ctl::of(flock.nest(0)));
    start_all(drained, &names("user", 45)).await;
    assert!(drained.local_birds().await.len() > 8);

    ctl.fails("drain nest-2 --wait --timeout 0s", 6, "hint: the drain goes on");
    assert_eq!(ctl.ok("drain nest-2 --wait"), "nest-2 has handed all its birds over\n");
    assert!(
        ctl.run("status")
            .out
            .lines()
            .any(|line| line.starts_with("weight 0") && line.ends_with(" nest-2"))
    );
    assert_eq!(drained.local_birds().await.len(), 0);

    assert_eq!(ctl.ok("undrain nest-2"), "nest-2 takes birds again\n");
    flock.eventually(PATIENCE, async || !drained.local_birds().await.is_empty()).await;
    ctl.fails("drain nest-9", 3, "hint: `flockctl nests`");
}

#[tokio::test]
async fn rebalance_gives_a_waiting_nest_its_share() {
    let passive = |nest| operated(nest).rebalancing(Rebalancing::Passive).zone("eu");
    let mut flock = TestFlock::with(2, passive).await;
    start_all(flock.nest(0), &names("user", 60)).await;
    flock.start_nest("late").await;
    let ctl = Ctl::of(flock.nest(0));
    ctl.until("nests", |run| run.out.contains("late    waits to take weight 1; zone eu"));

    ctl.ok("rebalance");
    flock.eventually(PATIENCE, async || !flock.nest(2).local_birds().await.is_empty()).await;
}

#[tokio::test]
async fn only_a_dead_nest_can_be_forgotten() {
    let mut flock = TestFlock::with(3, |nest| operated(nest).policy(Policy::Majority)).await;
    let ctl = Ctl::of(flock.nest(0));
    ctl.fails("forget nest-2 -y", 1, "the nest is alive");
    ctl.fails("forget nest-9 -y", 3, "hint: `flockctl nests`");

    flock.kill(2).await;
    ctl.until("status", |run| run.code == 7 && run.out.contains("run `flockctl forget`"));
    assert_eq!(row(&ctl.ok("nests"), "nest-2")[1], "down");
    assert_eq!(ctl.ok("forget nest-2 -y"), "forgot nest-2\n");
    ctl.until("status", |run| run.code == 0);
}

#[tokio::test]
async fn a_flock_whose_remaining_nests_are_all_drained_is_not_healthy() {
    for birds in [0, 12] {
        let mut flock = three_nests(birds).await;
        let ctl = Ctl::of(flock.nest(0));
        ctl.ok("drain nest-0 --wait");
        ctl.ok("drain nest-1 --wait");
        ctl.until("status", |run| run.code == 0);
        flock.kill(2).await;
        ctl.until("forget nest-2 -y", |run| run.code == 0);

        let status = ctl.until("status", |run| run.out.contains("run `flockctl undrain`"));
        assert_eq!(status.code, 7);
        let mut unplaced = 0;
        for nest in flock.nests() {
            let metrics = nest.metrics().await;
            unplaced += row(&metrics, "flock_unplaced_birds")[1].parse::<usize>().unwrap();
        }
        assert_eq!(unplaced, birds);
        if birds > 0 {
            ctl.until("status", |run| run.out.contains("no nest is eligible for 12 birds"));
            assert_eq!(ctl.ok("birds --state unplaced").matches("user-").count(), birds);
        }

        ctl.ok("undrain nest-1");
        flock.one_life_each(birds, PATIENCE).await;
        ctl.until("status", |run| run.code == 0);
    }
}
