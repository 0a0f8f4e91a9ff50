//! Views, copies, restores and failing work.

use std::time::Duration;

use flock_actix::testing::TestClock;
use harness::TempDir;

use crate::common::PATIENCE;
use crate::flockctl::program::Ctl;
use crate::flockctl::purse::faulty::PurseCalls as _;
use crate::flockctl::purse::first::PurseCalls as _;
use crate::flockctl::purse::{Coin, builder, faulty, nest, purse};
use crate::flockctl::released::{Script, Shapes};

#[tokio::test]
async fn a_script_for_the_release_gets_its_json_and_exit_codes() {
    let folder = TempDir::new().unwrap();
    let file = folder.path().join("purses").display().to_string();
    let store = format!("sqlite:{file}");
    let shapes = Shapes::of(include_str!("repairs.json"));
    let mut script = Script { ctl: Ctl::default(), shapes };
    deploy_and_upgrade(&store).await;
    script.expect(&format!("store export {file}.jsonl --store {store}"), 0, "copied");
    let import = format!("store import {file}.jsonl --store {store}.new --accept-damaged");
    script.expect(&import, 0, "copied");

    let clock = TestClock::default();
    let nest = builder(&store, "first").clock(&clock).local().await.unwrap();
    script.ctl = Ctl::of(&nest);
    script.wait_for("birds --stored", 0, "purse-0", "birds");
    script.wait_for("birds --state stopped", 0, "purse-3", "birds");
    script.wait_for("views", 0, "incomplete", "views");
    script.expect("views remove nothing --yes", 3, "error");
    script.wait_for("views remove coins -y", 0, "", "done");
    restore(&mut script, &format!("{file}.jsonl"));

    for _ in 0..2 {
        purse(&nest, 4).give(5, "fake".into()).deadline(PATIENCE).await.unwrap().unwrap();
    }
    clock.set_ahead(Duration::from_secs(40));
    mend_work(&mut script);
    script.expect("erase purse-1", 8, "error");
    script.expect("erase purse-1 --yes", 0, "done");
    assert_eq!(script.shapes.unseen().next(), None);
}

/// The purses 0 to 2 are upgraded, and purse 1 changes afterwards. Purse 3 is stopped.
pub(super) async fn deploy_and_upgrade(store: &str) {
    let first = builder(store, "first").view::<Coin>().local().await.unwrap();
    for (id, coin) in (0..4).flat_map(|id| [(id, "a"), (id, "b")]) {
        purse(&first, id).put(coin.into(), 1).deadline(PATIENCE).await.unwrap();
    }
    first.stop("purse-3").deadline(PATIENCE).await.unwrap();
    first.leave().await.unwrap();
    let second = nest(store, "faulty").await;
    let upgraded = |id: u32| second.by_id::<faulty::Purse>(id).unwrap();
    for id in 0..3 {
        upgraded(id).coins().deadline(PATIENCE).await.unwrap();
    }
    upgraded(1).put("c".into(), 1).deadline(PATIENCE).await.unwrap();
    second.leave().await.unwrap();
}

fn restore(script: &mut Script, export: &str) {
    script.expect("copies purse-0", 0, "copies");
    script.expect("copies --species purse", 0, "copies of a species");
    let copies = script.ctl.json("copies purse-0");
    let copy = copies["copies"][0]["id"].as_str().unwrap();
    script.expect(&format!("copies purse-0 --copy {copy}"), 0, "a copy");
    script.expect(&format!("restore purse-0 --copy {copy}"), 8, "restored");
    script.expect(&format!("restore purse-0 --copy {copy} --yes"), 0, "restored");
    script.expect(&format!("restore purse-0 --export {export} --force -y"), 0, "restored");
    script.expect("undo-upgrade purse 2", 8, "undone");
    script.expect("undo-upgrade purse 2 --yes", 7, "undone");
    script.expect("delete purse-0 --yes", 0, "done");
    script.expect("undo-upgrade purse 2 --map notes=2 --changed --force -y", 0, "undone");
}

fn mend_work(script: &mut Script) {
    script.wait_for("failing", 0, "it is a fake", "failing");
    script.wait_for("status", 7, "\"asleep\"", "status");
    script.expect("retry purse-4 --species purse --kind message --work purse-5", 0, "changed");
    for kind in ["job", "reminder", "return"] {
        script.expect(&format!("retry --all --kind {kind}"), 0, "changed");
    }
    let sender = script.ctl.json("bird purse-4");
    let second = sender["stored"]["outbox"][0]["next"][1]["number"].as_str().unwrap();
    script.expect(&format!("resume purse-4 purse-5 {second} --yes"), 0, "resumed");
    script.expect("drop --all", 8, "error");
    script.expect("drop purse-4 --species purse --kind message --work purse-5 -y", 0, "changed");
}
