//! A deletion takes effect once and in time, and leaves nothing of what it erases.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use flock_actix::requests::RequestError;
use flock_actix::store::Status;
use flock_actix::testing::TestFlock;
use flock_actix::watching::Event;
use harness::TempDir;

use crate::bench::*;
use crate::birds::*;
use crate::clerk::{Op, tell};

#[simulated::test]
async fn a_deletion_whose_confirmation_is_lost_spares_the_next_bird() {
    let (bench, second) = Bench::with_second_valve(Duration::ZERO).await;
    let list = bench.list(0, bench.id_on("nest-0").await);
    push(&list, 1).await.unwrap();
    bench.nest(1).stop(list.name().as_str()).await.unwrap();
    second.set(Commits::LandAndWait);
    second.memory.lose_answers(1);
    let anew = async {
        second.holds().await;
        assert_eq!(push(&list, 2).await, Ok(vec![2]));
        second.set(Commits::Pass);
    };
    let delete = bench.nest(1).delete(list.name().as_str()).deadline(PATIENCE);
    assert_eq!(tokio::join!(delete, anew).0, Ok(()));
    assert_eq!(read(&list).await, [2]);
    assert_eq!(bench.diary.lines("hatch").len(), 2, "nor was the next bird stopped");
}

#[simulated::test]
async fn a_nest_far_from_the_store_deletes_a_busy_bird() {
    let (bench, _) = Bench::with_second_valve(Duration::from_millis(500)).await;
    let list = bench.list(0, bench.id_on("nest-0").await);
    push(&list, 0).await.unwrap();
    let write = async {
        for number in 1..1_000_000 {
            let _ = push(&list, number).await;
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    let delete = bench.nest(1).delete(list.name().as_str()).deadline(PATIENCE / 2);
    tokio::select! {
        biased;
        deleted = delete => assert_eq!(deleted, Ok(())),
        () = write => unreachable!(),
    }
    assert!(!read(&list).await.contains(&0));
}

#[simulated::test]
async fn a_deletion_erases_nothing_after_its_deadline() {
    for is_running in [false, true] {
        let bench = Bench::new(1).await;
        let (list, mut events) = (bench.list(0, 1), bench.nest(0).events());
        push(&list, 1).await.unwrap();
        if !is_running {
            bench.nest(0).stop("list-1").await.unwrap();
        }
        bench.store.set(Commits::Fail);
        let deleted = bench.nest(0).delete("list-1").deadline(Duration::from_secs(2)).await;
        assert_eq!(deleted, Err(RequestError::TimedOut));
        // An attempt that has begun in time may still be on its way.
        bench.another_commit_fails().await;
        bench.store.set(Commits::Pass);
        until(&mut events, |event| *event == Event::StoreWorks).await;
        bench.all_asleep().await;
        assert_eq!(bench.store.row("list-1").await.unwrap().status, Status::Stopped);
        eventually(async || run(&list, []).await == Ok(vec![1])).await;
    }
}

#[actix::test]
#[ignore = "starts a process"]
async fn what_is_erased_or_removed_is_not_in_the_sqlite_file() {
    let dir = TempDir::new().unwrap();
    let path = dir.path().join("birds.db");
    let url = format!("sqlite:{}", path.display());
    let bench = Bench::with(1, move |nest| nest.store(url.as_str())).await;
    let db = rusqlite::Connection::open(&path).unwrap();
    let found = async || {
        let is_busy = || db.query_row("PRAGMA wal_checkpoint(TRUNCATE)", [], |row| row.get(0));
        eventually(async || is_busy() == Ok(false)).await;
        // Closing the file in this process would release SQLite's locks.
        let file = std::process::Command::new("cat").arg(&path).output().unwrap().stdout;
        ["my entry", "my argument"].map(|text| String::from_utf8_lossy(&file).contains(text))
    };
    tell(&bench.clerk(0, 1), [Op::Put("key".into(), "my entry".repeat(5000))]).await;
    bench.nest(0).start::<Vault>("vault", "my argument".into()).await.unwrap();
    assert_eq!(found().await, [true; 2]);
    bench.nest(0).delete("clerk-1").await.unwrap();
    bench.nest(0).stop("vault").await.unwrap();
    assert_eq!(found().await, [false; 2]);
}

#[simulated::test]
async fn a_stop_marks_the_row_of_a_bird_whose_species_has_no_nest() {
    let store = Valve::default();
    let shared = store.clone();
    let is_first = AtomicBool::new(true);
    let flock = TestFlock::with(2, move |nest| {
        if is_first.swap(false, Ordering::Relaxed) {
            nest.store(shared.clone()).species::<List>().data(Diary::default())
        } else {
            nest.store(shared.clone())
        }
    });
    let flock = flock.await;
    let list = flock.nest(0).start::<List>("list-1", 1).await.unwrap();
    push(&list, 1).await.unwrap();
    flock.nest(0).leave().await.unwrap();
    eventually(async || flock.nest(1).nests().await.len() == 1).await;
    assert_eq!(flock.nest(1).stop("list-1").await, Ok(()));
    assert_eq!(store.row("list-1").await.map(|row| row.status), Some(Status::Stopped));
}
