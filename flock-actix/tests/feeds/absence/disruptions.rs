//! No absence is lost or made up when nests, builds or the store come and go.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use flock_actix::birds::BirdName;
use flock_actix::store::{Store as _, Write};
use flock_actix::testing::TestFlock;
use tokio::time::sleep;

use crate::absence::table::*;

#[simulated::test]
async fn a_bird_that_dies_with_its_only_follower_wakes_and_misses_the_user() {
    let mut game = Game::on(2).await;
    let _tab = game.tab(0, "ada").await;
    game.seat("ada", 20).await;
    assert_eq!(game.after(100).await, "");
    game.flock.kill(0).await;
    assert_eq!(game.after_waiting(30 + 20 + 2).await, "-ada");
}

#[simulated::test]
async fn a_kill_makes_only_the_users_of_that_nest_absent() {
    let mut game = Game::on(3).await;
    let mut tabs = Vec::new();
    for (nest, user) in ["ada", "bob", "cy"].into_iter().enumerate() {
        tabs.push(game.tab(nest, user).await);
        game.seat(user, 20).await;
    }
    assert_eq!(game.after(0).await, "");
    game.flock.kill(1).await;
    assert_eq!(game.after(20).await, "-bob");
    game.flock.kill(0).await;
    assert_eq!(game.after(20).await, "-ada");
    assert_eq!(game.after(100).await, "");
}

#[simulated::test]
async fn after_a_restart_of_all_nests_users_have_time_to_connect_again() {
    let mut game = Game::on(2).await;
    let _tabs = [game.tab(0, "ada").await, game.tab(1, "bob").await];
    for user in ["ada", "bob", "cy"] {
        game.seat(user, 5).await;
    }
    assert_eq!(game.after(5).await, "-cy");
    game.seat("dan", 5).await;
    game.flock.restart_all().await;
    assert_eq!(game.heard().await, "");
    assert_eq!(game.after_waiting(10).await, "");
    let _tabs = [game.tab(0, "ada").await, game.tab(0, "cy").await, game.tab(1, "dan").await];
    assert_eq!(game.after(60).await, "+cy -bob");
}

#[simulated::test]
async fn restarts_put_an_absence_off_only_three_times() {
    let mut game = Game::on(1).await;
    game.seat("ada", 5).await;
    for _ in 0..6 {
        game.flock.restart_all().await;
        sleep(secs(10)).await;
    }
    assert_eq!(game.heard().await, "-ada");
}

#[simulated::test]
async fn a_deploy_with_a_slow_shutdown_makes_nobody_absent() {
    let mut game = Game::on(2).await;
    let socket = game.tab(0, "ada").await;
    let _other = game.tab(1, "bob").await;
    game.seat("ada", 5).await;
    game.seat("bob", 5).await;
    assert_eq!(game.after(0).await, "");
    game.flock.nest(0).end_streams();
    drop(socket);
    assert_eq!(game.after(60).await, "");
    game.flock.nest(0).leave().await.unwrap();
    game.flock.kill(0).await;
    let new = game.flock.start_nest("nest-0").await;
    assert_eq!(game.after(10).await, "");
    let socket = game.tab(new, "ada").await;
    assert_eq!(game.after(60).await, "");
    drop(socket);
    assert_eq!(game.after(5).await, "-ada");
}

#[simulated::test]
async fn the_users_of_another_nest_that_leaves_have_time_to_connect_again() {
    let game = Game::on(3).await;
    let socket = game.tab(1, "ada").await;
    game.seat("ada", 5).await;
    assert_eq!(game.after(0).await, "");
    drop(socket);
    game.flock.nest(1).leave().await.unwrap();
    assert_eq!(game.after_waiting(12).await, "");
    assert_eq!(game.after_waiting(30).await, "-ada");
}

#[simulated::test]
async fn a_recheck_makes_only_the_refused_user_absent() {
    let game = Game::on(2).await;
    let _tabs = [game.tab(1, "ada").await, game.tab(1, "bob").await];
    game.seat("ada", 5).await;
    game.seat("bob", 5).await;
    assert_eq!(game.after(0).await, "");
    game.flock.store().set_delay(secs(1) / 5);
    game.table().ban("bob".into()).await.unwrap();
    assert_eq!(game.after(5).await, "-bob");
    assert_eq!(game.after(60).await, "");
}

#[simulated::test]
async fn a_time_that_ends_while_the_store_is_away_is_extended() {
    for (is_awake, outage) in [(false, 8), (false, 20), (true, 22), (true, 82)] {
        let game = Game::on(1).await;
        let _onlooker = is_awake.then_some(game.tab(0, "cy").await);
        game.seat("ada", 10).await;
        game.seat("bob", 10).await;
        game.flock.store().set_away(true);
        sleep(secs(outage)).await;
        game.flock.store().set_away(false);
        assert_eq!(game.after_waiting(5).await, "", "{outage}");
        let _tab = game.tab(0, "ada").await;
        assert_eq!(game.after(30).await, "-bob", "{outage}");
    }
}

#[simulated::test]
async fn a_build_without_the_method_keeps_the_expectations_for_the_next_one() {
    let is_old = Arc::new(AtomicBool::new(false));
    let switch = is_old.clone();
    let flock = TestFlock::with(1, move |nest| {
        if switch.load(Ordering::Relaxed) { nest.species::<OldTable>() } else { with_tables(nest) }
    });
    let mut game = Game { flock: flock.await, id: 1 };
    let _tab = game.tab(0, "ada").await;
    for (user, seconds) in [("ada", 30), ("bob", 30), ("cy", 5)] {
        game.seat(user, seconds).await;
    }
    assert_eq!(game.after(5).await, "-cy");
    is_old.store(true, Ordering::Relaxed);
    game.flock.restart_all().await;
    game.flock.advance(secs(100)).await;
    is_old.store(false, Ordering::Relaxed);
    game.flock.restart_all().await;
    let _tabs = [game.tab(0, "bob").await, game.tab(0, "cy").await];
    assert_eq!(game.after(600).await, "+cy -ada");
}

/// Never change the fixture. It is the record of table 1, with a user in each phase who is named after it.
#[simulated::test]
async fn expectations_of_format_1_go_on() {
    let mut game = Game { id: 1, ..Game::on(1).await };
    game.heard().await;
    let store = game.flock.store().clone();
    let names = [BirdName::new("table-1").unwrap()];
    let mut row = store.load("test", &names).await.unwrap().remove(0);
    let seen = Some(row.stamp);
    row.stamp ^= 2;
    row.record = include_bytes!("format-1.record").as_slice().into();
    store.commit("test", &[Write::new(seen, row)]).await.unwrap();
    game.flock.restart_all().await;
    let _tab = game.tab(0, "returned").await;
    let heard = game.after(7200).await;
    let mut heard: Vec<_> = heard.split(' ').collect();
    heard.sort_unstable();
    assert_eq!(heard, ["+returned", "-missing", "-present"]);
    let _tab = game.tab(0, "absent").await;
    assert_eq!(game.after(0).await, "+absent");
}
