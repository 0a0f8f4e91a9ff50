//! A canary with a faulty upgrade, a rollback, a restore and a correct release, with processes and under load.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use flock_actix::Flock;
use harness::TempDir;
use serde_json::Value;

use crate::common::{PATIENCE, wait_until};
use crate::flockctl::nest_process::{Nest, serve_if_asked};
use crate::flockctl::program::Ctl;
use crate::flockctl::purse::first::PurseCalls as _;
use crate::flockctl::purse::purse;
use crate::flockctl::restores::{copies, put};
use crate::flockctl::stores::{postgres, sqlite};

/// The load reads all purses, and writes to those with an even id.
const PURSES: u32 = 60;

#[tokio::test(flavor = "multi_thread")]
async fn a_faulty_release_is_repaired_on_sqlite() {
    if !serve_if_asked().await {
        let folder = TempDir::new().unwrap();
        repair(&sqlite(&folder, "store.db")).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_faulty_release_is_repaired_on_postgres() {
    if let Some(server) = postgres() {
        repair(&server.url()).await;
    }
}

async fn repair(store: &str) {
    let (old, other) = (Nest::start(store, "first"), Nest::start(store, "first"));
    let client = Flock::builder("purses").store(store).join().await.unwrap();
    for id in 0..PURSES {
        // The faulty upgrade loses this coin.
        put(&client, id, "0").await;
    }
    let load = Load::start(&client);
    load.await_round().await;

    let canary = Nest::start(store, "faulty");
    let upgraded = || old.ctl.run("undo-upgrade purse 2 --json").out;
    wait_until("the canary has changed some birds, and only read others", async || {
        let report: Value = serde_json::from_str(&upgraded()).unwrap_or_default();
        report["undone"].as_u64() > Some(0) && report["left"][0]["cause"] == "changed"
    })
    .await;
    drop(canary);

    let listed = undo(&old.ctl);
    assert!(!listed.is_empty() && listed.iter().all(|id| id % 2 == 0), "{listed:?}");
    let mut in_copies = BTreeSet::new();
    for id in listed {
        let copy = copies(&old.ctl, id).pop().unwrap();
        old.ctl.ok(&format!("restore purse-{id} --copy {} --yes", copy["id"].as_str().unwrap()));
        let overwritten = copies(&old.ctl, id).remove(0);
        in_copies.extend(
            overwritten["state"]["coins"].as_object().unwrap().keys().map(|key| (id, key.clone())),
        );
    }
    load.await_round().await;

    let _correct = [Nest::start(store, "correct"), Nest::start(store, "correct")];
    old.leave();
    other.leave();
    load.await_round().await;
    let mut answered = load.finish().await;
    answered.extend((0..PURSES).map(|id| (id, "0".to_owned())));
    for id in 0..PURSES {
        let coins = purse(&client, id).coins().fresh().deadline(PATIENCE).await.unwrap();
        answered.retain(|(its, coin)| *its != id || !coins.contains_key(coin));
    }
    assert_eq!(answered.difference(&in_copies).next(), None, "a value is neither there nor listed");
}

/// Takes the release back, and returns the ids of the birds that the command lists.
fn undo(ctl: &Ctl) -> Vec<u32> {
    let run = ctl.until("undo-upgrade purse 2 --yes --json", |run| {
        run.code == 7 && !run.out.contains("failed")
    });
    let report: Value = serde_json::from_str(&run.out).unwrap();
    let id = |left: &Value| left["name"].as_str().unwrap()["purse-".len()..].parse().unwrap();
    report["left"].as_array().unwrap().iter().map(id).collect()
}

/// One caller for each purse.
struct Load {
    tally: Arc<Tally>,
    callers: Vec<tokio::task::JoinHandle<()>>,
}

#[derive(Default)]
struct Tally {
    is_over: AtomicBool,
    /// The coins that were put and answered.
    coins: Mutex<BTreeSet<(u32, String)>>,
    /// The purses that have answered in this round.
    round: Mutex<BTreeSet<u32>>,
}

impl Load {
    fn start(client: &Flock) -> Self {
        let tally = Arc::new(Tally::default());
        let call = |id| {
            let (bird, tally) = (purse(client, id), tally.clone());
            tokio::spawn(async move {
                let mut pace = tokio::time::interval(Duration::from_millis(100));
                pace.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
                for number in (1..).take_while(|_| !tally.is_over.load(Relaxed)) {
                    pace.tick().await;
                    let answer = match id % 2 {
                        0 => bird.put(number.to_string(), 1).await.map(Some),
                        _ => bird.coins().await.map(|_| None),
                    };
                    let Ok(coin) = answer else { continue };
                    tally.coins.lock().unwrap().extend(coin.map(|coin| (id, coin)));
                    tally.round.lock().unwrap().insert(id);
                }
            })
        };
        Self { callers: (0..PURSES).map(call).collect(), tally }
    }

    async fn await_round(&self) {
        let round = || self.tally.round.lock().unwrap();
        round().clear();
        wait_until("every purse answers", async || round().len() == PURSES as usize).await;
    }

    async fn finish(self) -> BTreeSet<(u32, String)> {
        self.tally.is_over.store(true, Relaxed);
        futures_util::future::try_join_all(self.callers).await.unwrap();
        self.tally.coins.lock().unwrap().clone()
    }
}
