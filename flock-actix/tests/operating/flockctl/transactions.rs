//! What `restore`, `undo-upgrade` and `status` say of transactions.

use std::time::Duration;

use flock_actix::Flock;
use flock_actix::calls::CallError;
use flock_actix::transactions::Transact as _;
use harness::TempDir;

use crate::flockctl::program::{Ctl, row};
use crate::flockctl::purse::faulty::{Purse, PurseCalls as _};
use crate::flockctl::purse::{nest, purse};
use crate::flockctl::restores::{coins, copies, upgraded};
use crate::flockctl::stores::on;

const SPLITS: &str = "a transaction has changed the bird since, and only this bird's part";

fn store_in(folder: &TempDir) -> String {
    format!("sqlite:{}", folder.path().join("purses").display())
}

/// Puts a coin into two purses, and reads a third, which keeps the key.
async fn put_twice(nest: &Flock, ids: [u32; 3], outcome: Result<(), ()>) {
    let [one, other, read] = ids.map(|id| nest.by_id::<Purse>(id).unwrap());
    let ended = read.transaction("fill", "put", &ids).with(&one).with(&other).run(async |tx| {
        tx.call(one.put("c".into(), 1)).await;
        tx.call(other.put("c".into(), 1)).await;
        tx.call(read.coins()).await;
        outcome
    });
    assert_eq!(ended.await, Ok(outcome));
}

#[tokio::test]
async fn only_a_bird_that_a_transaction_has_changed_needs_force_to_go_back() {
    let folder = TempDir::new().unwrap();
    let store = store_in(&folder);
    let canary = upgraded(&store, 0..6).await;
    put_twice(&canary, [0, 1, 2], Ok(())).await;
    put_twice(&canary, [3, 4, 5], Err(())).await;
    canary.leave().await.unwrap();

    let first = nest(&store, "first").await;
    let ctl = Ctl::of(&first);
    let careful = ctl.run("undo-upgrade purse 2 --changed --yes");
    assert!(careful.code == 7 && careful.out.contains("undone: 4 of 6"), "{careful:?}");
    assert!(row(&careful.out, "purse-1").join(" ").contains(SPLITS), "{careful:?}");

    let restore =
        format!("restore purse-0 --yes --copy {}", copies(&ctl, 0)[0]["id"].as_str().unwrap());
    let refused = ctl.run(&restore);
    assert!(refused.code != 0 && refused.err.contains(SPLITS), "{refused:?}");
    let forced = ctl.run(&format!("{restore} --force"));
    assert!(forced.code == 0 && forced.err.contains(SPLITS), "{forced:?}");

    let forced = ctl.ok("undo-upgrade purse 2 --changed --force --yes");
    assert!(forced.contains("HAS LOST ITS PART OF A TRANSACTION\npurse-1\n"), "{forced}");
    assert_eq!([coins(&first, 0).await, coins(&first, 1).await], ["a b"; 2]);

    let [one, other, read] = [0, 1, 2].map(|id| purse(&first, id));
    let repeat = read.transaction("fill", "put", &[0_u32, 1, 2]).with(&one).with(&other);
    assert_eq!(repeat.run(async |_| Ok::<(), ()>(())).await, Err(CallError::Discarded));
}

#[tokio::test]
async fn an_export_needs_force_only_if_it_is_older_than_the_last_transaction() {
    let folder = TempDir::new().unwrap();
    let store = store_in(&folder);
    let export = |name| {
        let file = folder.path().join(name).display().to_string();
        on(&store).ok(&format!("store export {file}"));
        format!("restore purse-0 --yes --export {file}")
    };
    let earlier = nest(&store, "faulty").await;
    put_twice(&earlier, [0, 1, 2], Ok(())).await;
    earlier.by_id::<Purse>(0).unwrap().put("c".into(), 2).await.unwrap();
    let before = export("before");
    put_twice(&earlier, [0, 1, 3], Ok(())).await;
    let after = export("after");
    earlier.leave().await.unwrap();

    let later = nest(&store, "faulty").await;
    later.by_id::<Purse>(0).unwrap().put("d".into(), 1).await.unwrap();
    let ctl = Ctl::of(&later);
    let refused = ctl.run(&before);
    assert!(refused.code != 0 && refused.err.contains(SPLITS), "{refused:?}");
    assert_eq!(ctl.json(&after)["effects"], "none");
}

#[tokio::test]
async fn status_names_the_bird_that_transactions_wait_for() {
    let folder = TempDir::new().unwrap();
    let nest = nest(&store_in(&folder), "faulty").await;
    let purse = nest.by_id::<Purse>(1).unwrap();
    let hold = async || {
        let read = purse.read_transaction().run(async |tx| {
            tx.call(purse.coins()).await;
            tokio::time::sleep(Duration::from_millis(50)).await;
            Ok::<(), ()>(())
        });
        read.await.unwrap().unwrap();
    };
    tokio::join!(hold(), hold());
    Ctl::of(&nest).until("status", |run| {
        run.out
            .split_once("Birds that transactions wait for")
            .is_some_and(|(_, table)| table.contains("\npurse-1 "))
    });
}
