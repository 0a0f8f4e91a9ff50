//! The map beside a bird's state.

use flock_actix::birds::BirdName;
use flock_actix::calls::CallError;
use flock_actix::store::Store as _;

use crate::bench::*;
use crate::clerk::Op::*;
use crate::clerk::*;

fn put(key: &str, value: &str) -> Op {
    Put(key.into(), value.into())
}

async fn files(bench: &Bench) -> Vec<String> {
    let files = desk(&bench.clerk(0, 1)).await.first_files;
    files.iter().map(|(key, value)| format!("{key}={value}")).collect()
}

async fn stored_entries(bench: &Bench) -> usize {
    let name = BirdName::new("clerk-1").unwrap();
    bench.store.entries("test", &name, &[], usize::MAX).await.unwrap().len()
}

#[simulated::test]
async fn the_map_commits_with_its_turn_and_outlives_a_restart_of_all() {
    let mut bench = Bench::new(2).await;
    let clerk = bench.clerk(0, 1);
    tell(&clerk, [put("b", "2"), put("aa", "1"), put("c", "3"), put("d", "4")]).await;
    let steps =
        [Append("aa".into(), "1".into()), Remove("c".into()), Remove("d".into()), put("d", "5")];
    tell(&clerk, steps).await;
    assert_eq!(order(&clerk, [Clear, put("e", "6"), Panic]).await, Err(CallError::Crashed));
    bench.flock.restart_all().await;
    assert_eq!(files(&bench).await, ["aa=11", "b=2", "d=5"]);
}

#[simulated::test]
async fn the_turns_of_one_commit_are_applied_in_their_order() {
    let mut bench = Bench::new(1).await;
    let clerk = bench.clerk(0, 1);
    bench.store.set(Commits::Wait);
    let mut calls = Vec::new();
    let turns =
        [put("a", "1"), put("b", "2"), Clear, put("c", "3"), put("d", "4"), Remove("c".into())];
    for (count, step) in (1..).zip(turns) {
        calls.push(clerk.send(Run(vec![step, Push(0)])).deadline(PATIENCE).at_once());
        bench.diary.has("1 got", count).await;
        bench.store.holds().await;
    }
    bench.store.set(Commits::Pass);
    for call in calls {
        call.await.unwrap().unwrap();
    }
    bench.flock.restart_all().await;
    assert_eq!(files(&bench).await, ["d=4"]);
}

#[simulated::test]
async fn a_commit_writes_only_the_entries_that_changed_and_a_large_map_is_loaded_whole() {
    let mut bench = Bench::new(1).await;
    tell(&bench.clerk(0, 1), [Fill(0..20_000, 100)]).await;
    bench.flock.restart_all().await;
    tell(&bench.clerk(0, 1), [put("new", "1"), Remove("7".into()), Remove("none".into())]).await;
    let write = bench.store.last.lock().unwrap()[0].clone();
    assert_eq!((write.changes.entries.len(), write.changes.clears_entries), (2, false));
    assert!(write.row.record.len() < 200, "{write:?}");
    assert_eq!(desk(&bench.clerk(0, 1)).await.file_count, 20_000);
}

#[simulated::test]
async fn a_turn_that_exceeds_a_limit_of_the_map_is_undone() {
    let bench = Bench::new(1).await;
    let clerk = bench.clerk(0, 1);
    for first in [0, 15, 30, 45] {
        tell(&clerk, [Fill(first..first + 15, 1_000_000)]).await;
    }
    for (step, words) in [
        (put(&"k".repeat(512), ""), "a key has 515 bytes"),
        (Fill(0..1, 1 << 20), "a value has"),
        (Fill(100..50_101, 0), "one turn can change 50000 entries"),
        (Fill(0..17, 1_000_000), "one turn can change 16 MiB"),
        (Fill(60..68, 1_000_000), "MiB, more than the limit of 64 MiB. Remove entries"),
    ] {
        let refused = order(&clerk, [Push(1), step]).await;
        assert!(
            matches!(&refused, Err(CallError::NotEncodable(why)) if why.contains(words)),
            "{refused:?}"
        );
    }
    // Smaller values make room.
    tell(&clerk, [Fill(0..10, 0), Fill(60..68, 1_000_000)]).await;
    let desk = desk(&clerk).await;
    assert_eq!((desk.file_count, desk.book.numbers), (68, vec![]));
}

#[simulated::test]
async fn a_stop_keeps_the_map_and_a_deletion_erases_it() {
    let bench = Bench::new(1).await;
    tell(&bench.clerk(0, 1), [put("a", "1"), Stop]).await;
    assert_eq!(files(&bench).await, ["a=1"]);
    tell(&bench.clerk(0, 1), [put("b", "2"), Delete]).await;
    assert_eq!((files(&bench).await, stored_entries(&bench).await), (vec![], 0));
    tell(&bench.clerk(0, 1), [put("c", "3")]).await;
    bench.nest(0).delete("clerk-1").await.unwrap();
    assert_eq!(stored_entries(&bench).await, 0);
}

#[simulated::test]
async fn a_map_that_cannot_be_read_stays_untouched() {
    let mut bench = Bench::new(1).await;
    tell(&bench.clerk(0, 1), [put("a", "1")]).await;
    bench.diary.note("keys are numbers");
    bench.flock.restart_all().await;
    let refused = order(&bench.clerk(0, 1), [Clear]).await;
    assert!(
        matches!(&refused, Err(CallError::NotHatched { reason }) if reason.contains("can't be read, and")),
        "{refused:?}"
    );
    assert_eq!(stored_entries(&bench).await, 1);
}
