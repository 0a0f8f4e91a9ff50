//! `copies`, `restore` and `undo-upgrade`.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use flock_actix::Flock;
use flock_actix::birds::BirdName;
use flock_actix::calls::CallError;
use flock_actix::feeds::Follow;
use flock_actix::store::{StoreSource, Write};
use flock_actix::testing::MemoryStore;
use flock_browser::{JSON, fetch};
use harness::TempDir;
use serde_json::{Value, json};

use crate::common::{PATIENCE, in_time, wait_until};
use crate::fixtures::{TOKEN, file};
use crate::flockctl::program::{Ctl, row};
use crate::flockctl::purse::first::{PurseCalls as _, PurseCoinsMessage};
use crate::flockctl::purse::{Coin, builder, faulty, nest, purse};
use crate::flockctl::stores::{both, on, postgres, sqlite};

pub(super) async fn put(nest: &Flock, id: u32, coin: &str) {
    purse(nest, id).put(coin.into(), 1).deadline(PATIENCE).await.unwrap();
}

pub(super) async fn coins(nest: &Flock, id: u32) -> String {
    let coins = purse(nest, id).coins().deadline(PATIENCE).await.unwrap();
    coins.into_keys().collect::<Vec<_>>().join(" ")
}

/// Gives these purses the coins `a` and `b`, and lets the faulty release read them. Returns its nest.
pub(super) async fn upgraded(store: &str, ids: std::ops::Range<u32>) -> Flock {
    let first = nest(store, "first").await;
    for id in ids.clone() {
        put(&first, id, "a").await;
        put(&first, id, "b").await;
    }
    first.leave().await.unwrap();
    let canary = nest(store, "faulty").await;
    for id in ids {
        assert_eq!(upgraded_coins(&canary, id).await, ["b"]);
    }
    canary
}

async fn upgraded_coins(canary: &Flock, id: u32) -> Vec<String> {
    let purse = canary.by_id::<faulty::Purse>(id).unwrap();
    faulty::PurseCalls::coins(&purse).deadline(PATIENCE).await.unwrap().into_keys().collect()
}

pub(super) fn copies(ctl: &Ctl, id: u32) -> Vec<Value> {
    ctl.json(&format!("copies purse-{id}"))["copies"].as_array().unwrap().clone()
}

fn newest_copy(ctl: &Ctl, id: u32) -> String {
    copies(ctl, id)[0]["id"].as_str().unwrap().to_owned()
}

fn export(folder: &TempDir, store: &str) -> String {
    file(folder, "export", 0o600, on(store).ok("store export -"))
}

#[tokio::test]
async fn an_upgrade_keeps_a_copy_whose_restore_asks_first_and_can_be_undone() {
    let (folder, server) = (TempDir::new().unwrap(), postgres());
    for store in both(&folder, server.as_ref()) {
        upgraded(&store, 0..1).await.leave().await.unwrap();
        let nest = nest(&store, "first").await;
        let (ctl, is_refused) = (Ctl::of(&nest), async || purse(&nest, 0).coins().await.is_err());
        assert!(is_refused().await);
        let (listing, copy) = (ctl.ok("copies purse-0"), newest_copy(&ctl, 0));
        assert!(listing.contains("upgrade from version 1 to 2"), "{listing}");
        assert_eq!(row(&listing, "state"), ["state", r#"{"coins":{"a":1,"b":1}}"#]);

        let restore = format!("restore purse-0 --copy {copy}");
        let unconfirmed = ctl.run(&restore);
        assert_eq!(unconfirmed.code, 8, "{unconfirmed:?}");
        assert_eq!(row(&unconfirmed.out, "state.coins.a"), ["state.coins.a", "-", "1"]);
        assert_eq!(row(&unconfirmed.out, "version"), ["version", "2", "1"]);
        assert!(is_refused().await);
        assert_eq!(ctl.in_terminal(&restore, "y\n").0, 0);
        assert_eq!(coins(&nest, 0).await, "a b");
        assert!(ctl.ok(&restore).contains("has these values already"));
        assert!(
            ctl.ok("events").contains(&format!("asked to restore purse-0 from copy {copy}: done"))
        );

        ctl.ok(&format!("restore purse-0 --copy {} --yes", newest_copy(&ctl, 0)));
        let error = purse(&nest, 0).coins().deadline(Duration::from_secs(2)).await.unwrap_err();
        assert!(
            matches!(&error, CallError::NotHatched { reason } if reason.contains("version 2")),
            "{error}"
        );
        ctl.fails("restore purse-0 --copy 123 --yes", 3, "no such copy");
        ctl.fails("copies purse-9", 3, "no bird");
    }
}

#[tokio::test]
async fn a_release_is_taken_back_except_for_the_birds_that_it_lists() {
    let (folder, server) = (TempDir::new().unwrap(), postgres());
    for store in both(&folder, server.as_ref()) {
        let canary = upgraded(&store, 0..40).await;
        let on_canary = |id| canary.by_id::<faulty::Purse>(id).unwrap();
        faulty::PurseCalls::put(&on_canary(1), "c".into(), 1).await.unwrap();
        faulty::PurseCalls::note(&on_canary(2), 1, Some("new".into())).await.unwrap();
        faulty::PurseCalls::mail(&on_canary(3)).await.unwrap().unwrap();
        faulty::PurseCalls::put(&on_canary(40), "born".into(), 1).await.unwrap();
        wait_until("the job has ended", async || upgraded_coins(&canary, 3).await.len() == 2).await;
        canary.leave().await.unwrap();

        let nest = nest(&store, "first").await;
        let ctl = Ctl::of(&nest);
        put(&nest, 41, "untouched").await;
        assert!(ctl.run("undo-upgrade purse 2").out.contains("to undo: 37 of 42 birds"));
        assert!(purse(&nest, 0).coins().await.is_err());
        let undo = |options: &str| {
            let run = ctl.run(&format!("undo-upgrade purse 2 --yes --json{options}"));
            let report: Value = serde_json::from_str(&run.out).unwrap();
            let left = report["left"].as_array().unwrap().iter();
            let left =
                left.map(|bird| format!("{} {}", bird["name"], bird["cause"]).replace('"', ""));
            (run.code, report["undone"].as_u64().unwrap(), left.collect::<Vec<_>>().join(", "))
        };
        let left = "purse-1 changed, purse-2 changed, purse-3 changed, purse-40 no_copy";
        assert_eq!(undo(""), (7, 37, left.into()));
        assert_eq!(undo(" --changed"), (7, 2, "purse-3 effects, purse-40 no_copy".into()));
        assert_eq!(undo(" --changed --force"), (7, 1, "purse-40 no_copy".into()));
        for id in 0..40 {
            assert_eq!(coins(&nest, id).await, "a b");
        }
        assert_eq!(copies(&ctl, 1)[0]["state"]["coins"], json!({ "b": 1, "c": 1 }));
        ctl.fails("undo-upgrade wallet 2", 3, "no bird of the species");
    }
}

#[tokio::test]
async fn a_running_bird_is_restored_from_an_export_with_its_maps_views_and_followers() {
    let (folder, server) = (TempDir::new().unwrap(), postgres());
    for store in both(&folder, server.as_ref()) {
        let nest = builder(&store, "first").view::<Coin>().local().await.unwrap();
        let (ctl, bird) = (Ctl::of(&nest), purse(&nest, 0));
        bird.put("a".into(), 1).once("before").await.unwrap();
        bird.note(1, Some("changed later".into())).await.unwrap();
        bird.note(2, Some("removed later".into())).await.unwrap();
        let export = export(&folder, &store);
        bird.put("b".into(), 1).once("key").await.unwrap();
        for (number, text) in [(1, Some("changed")), (2, None), (3, Some("added"))] {
            bird.note(number, text.map(Into::into)).await.unwrap();
        }
        let mut follower = bird.follow(PurseCoinsMessage {}).await.unwrap();
        let mut snapshot = async || match in_time(follower.next()).await {
            Some(Follow::Start { snapshot, .. }) => snapshot.len(),
            other => panic!("{other:?}"),
        };
        assert_eq!(snapshot().await, 2);

        let shown = ctl.ok(&format!("restore purse-0 --export {export} --yes"));
        assert_eq!(row(&shown, "notes[3]"), ["notes[3]", "\"added\"", "-"]);
        assert_eq!(snapshot().await, 1);
        assert_eq!(bird.notes().await.unwrap(), ["changed later", "removed later"]);
        in_time(nest.view::<Coin>().filled()).await.unwrap();
        assert_eq!(nest.view::<Coin>().all().await.unwrap(), [Coin { name: "a".into() }]);
        assert_eq!(bird.put("b".into(), 1).once("key").await, Err(CallError::Discarded));
        assert_eq!(bird.put("a".into(), 1).once("before").await.unwrap(), "a");
        assert_eq!(coins(&nest, 0).await, "a");

        ctl.ok(&format!("restore purse-0 --copy {} --yes", newest_copy(&ctl, 0)));
        assert_eq!(coins(&nest, 0).await, "a b");
        assert_eq!(bird.notes().await.unwrap(), ["changed", "added"]);
    }
}

#[tokio::test]
async fn a_restore_across_a_job_or_a_message_must_be_forced() {
    let folder = TempDir::new().unwrap();
    let store = sqlite(&folder, "store.db");
    let nest = nest(&store, "first").await;
    for id in 0..5 {
        put(&nest, id, "a").await;
    }
    let (ctl, export) = (Ctl::of(&nest), export(&folder, &store));
    purse(&nest, 0).mail().await.unwrap().unwrap();
    purse(&nest, 1).give(2, "gift".into()).await.unwrap().unwrap();
    put(&nest, 1, "b").await;
    purse(&nest, 5).lend(4).await.unwrap().unwrap();
    wait_until("the bird was asked", async || coins(&nest, 4).await == "a loan").await;
    wait_until("both have ended", async || {
        coins(&nest, 0).await == "a stamp" && coins(&nest, 2).await == "a gift"
    })
    .await;
    nest.delete("purse-3").await.unwrap();
    for id in 0..5 {
        let words = if id == 3 { "is unknown" } else { "error: jobs" };
        let restore = format!("restore purse-{id} --export {export} --yes");
        ctl.fails(&restore, 1, words);
        assert_ne!(coins(&nest, id).await, "a");
        ctl.ok(&format!("{restore} --force"));
        assert_eq!(coins(&nest, id).await, "a");
    }
}

#[tokio::test]
async fn a_damaged_bird_is_repaired_by_one_command_and_a_damaged_export_is_refused() {
    let folder = TempDir::new().unwrap();
    let store = sqlite(&folder, "store.db");
    let first = nest(&store, "first").await;
    put(&first, 0, "a").await;
    purse(&first, 0).note(1, Some("kept".into())).await.unwrap();
    first.leave().await.unwrap();
    let (text, export) = (on(&store).ok("store export -"), export(&folder, &store));
    let rows = StoreSource::from(&store).into_store().unwrap();
    rows.open().await.unwrap();
    let mut row =
        rows.load("purses", &[BirdName::new("purse-0").unwrap()]).await.unwrap().remove(0);
    row.record = row.record.slice(..20);
    assert_eq!(rows.commit("purses", &[Write::new(Some(row.stamp), row)]).await.unwrap(), [true]);

    let nest = nest(&store, "first").await;
    let ctl = Ctl::of(&nest);
    let cut = file(&folder, "cut", 0o600, text.lines().take(2).collect::<Vec<_>>().join("\n"));
    ctl.fails(&format!("restore purse-0 --export {cut} --force --yes"), 1, "the header announces");
    ctl.fails(&format!("restore purse-1 --export {export} --force --yes"), 3, "has no bird");
    assert!(
        ctl.ok(&format!("restore purse-0 --export {export} --force --yes")).contains("damaged")
    );
    assert_eq!(coins(&nest, 0).await, "a");
    assert_eq!(purse(&nest, 0).notes().await.unwrap(), ["kept"]);

    ctl.ok(&format!("restore purse-0 --copy {} --force --yes", newest_copy(&ctl, 0)));
    assert!(ctl.ok("bird purse-0").contains("damaged"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_busy_bird_is_restored_on_a_slow_store_but_not_from_a_stale_report() {
    let memory = MemoryStore::new();
    let start = async |release| builder("", release).store(memory.clone()).local().await.unwrap();
    let first = start("first").await;
    put(&first, 0, "a").await;
    first.leave().await.unwrap();
    let nest = start("faulty").await;
    assert!(upgraded_coins(&nest, 0).await.is_empty());
    memory.set_delay(Duration::from_millis(20));
    let (bird, is_over) =
        (nest.by_id::<faulty::Purse>(0).unwrap(), Arc::new(AtomicBool::new(false)));
    let write = |coin: usize| {
        let (bird, is_over) = (bird.clone(), is_over.clone());
        tokio::spawn(async move {
            for cents in (0..).take_while(|_| !is_over.load(Relaxed)) {
                let _ = faulty::PurseCalls::put(&bird, coin.to_string(), cents).await;
            }
        })
    };
    let writers: Vec<_> = (0..8).map(write).collect();
    wait_until("the bird is busy", async || upgraded_coins(&nest, 0).await.len() == 8).await;

    let ctl = Ctl::of(&nest);
    let (copy, url) =
        (newest_copy(&ctl, 0), format!("http://{}/api/restore", nest.http_address().unwrap()));
    let body = json!({ "name": "purse-0", "copy": copy, "apply": true, "expect": "1" }).to_string();
    assert_eq!(fetch(&url, &[JSON], &body).0, 401);
    let (status, text) = fetch(&url, &[JSON, ("authorization", &format!("Bearer {TOKEN}"))], &body);
    assert!(status == 409 && text.contains("has changed since"), "{status} {text}");
    ctl.ok(&format!("restore purse-0 --copy {copy} --yes"));
    is_over.store(true, Relaxed);
    futures_util::future::try_join_all(writers).await.unwrap();
    let reasons: Vec<_> = copies(&ctl, 0).iter().map(|copy| copy["reason"].clone()).collect();
    assert_eq!(reasons, ["upgrade from version 1 to 2", "restore", "upgrade from version 1 to 2"]);
}

#[tokio::test]
async fn copies_expire_as_the_setting_says() {
    let folder = TempDir::new().unwrap();
    let store = sqlite(&folder, "store.db");
    let first = nest(&store, "first").await;
    put(&first, 0, "a").await;
    put(&first, 1, "a").await;
    first.leave().await.unwrap();
    let brief =
        builder(&store, "faulty").keep_copies_for(Duration::from_secs(1)).local().await.unwrap();
    upgraded_coins(&brief, 0).await;
    brief.leave().await.unwrap();
    let nest = nest(&store, "faulty").await;
    upgraded_coins(&nest, 1).await;

    let ctl = Ctl::of(&nest);
    ctl.until("copies purse-0", |run| run.out.contains("keeps no copy"));
    let copy = &copies(&ctl, 1)[0];
    let life = copy["expires_ms"].as_u64().unwrap() - copy["made_ms"].as_u64().unwrap();
    assert_eq!((life + 1_800_000) / 3_600_000, 14 * 24);
}

/// In the fixture, `purse-0` was upgraded, and `purse-1` was restored from an export.
#[tokio::test]
async fn copies_of_format_1_can_be_restored() {
    let (folder, server) = (TempDir::new().unwrap(), postgres());
    let fixture = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/stores/fixtures/copies-1.jsonl");
    for store in both(&folder, server.as_ref()) {
        on(&store).ok(&format!("store import {fixture}"));
        let nest = nest(&store, "first").await;
        let ctl = Ctl::of(&nest);
        assert_eq!(ctl.json("undo-upgrade purse 2 --yes")["undone"], 1);
        ctl.ok(&format!("restore purse-1 --copy {} --yes", newest_copy(&ctl, 1)));
        assert_eq!([coins(&nest, 0).await, coins(&nest, 1).await], ["a b", "a b"]);
        assert_eq!(purse(&nest, 1).notes().await.unwrap(), ["new"]);
    }
}
