//! The state outlives moves, idle ends and the death of nests.

use std::collections::BTreeMap;
use std::time::Duration;

use flock_actix::Flock;
use flock_actix::calls::CallError;
use flock_actix::testing::TestFlock;

use crate::bench::*;
use crate::birds::Step::*;
use crate::birds::*;

async fn push_to_all(nest: &Flock, number: u64) {
    for id in 0..30 {
        let list = nest.by_id::<List>(id).unwrap();
        assert_eq!(push(&list, number).await, Ok((0..=number).collect()), "list {id}");
    }
}

#[simulated::test]
async fn the_state_outlives_a_join_a_leave_a_killed_nest_and_a_restart_of_all() {
    let mut flock = TestFlock::with(2, |nest| nest.data(Diary::default()).species::<List>()).await;
    push_to_all(flock.nest(0), 0).await;
    flock.start_nest("nest-2").await;
    push_to_all(flock.nest(2), 1).await;
    flock.nest(0).leave().await.unwrap();
    flock.kill(0).await;
    push_to_all(flock.nest(1), 2).await;
    flock.kill(1).await;
    flock.agree().await;
    push_to_all(flock.nest(2), 3).await;
    flock.restart_all().await;
    push_to_all(flock.nest(2), 4).await;
}

#[simulated::test]
async fn no_call_fails_or_is_lost_while_birds_sleep_and_nests_come_and_go_on_a_slow_store() {
    let mut bench = Bench::with(2, |nest| nest.idle_after::<List>(Duration::from_millis(4))).await;
    bench.store.memory.set_delay(Duration::from_millis(2));
    let (nest, (stop, stopped)) = (bench.nest(0).clone(), tokio::sync::watch::channel(false));
    let client = |id: u64| {
        let (list, stopped) = (nest.by_id::<List>(id).unwrap(), stopped.clone());
        actix::spawn(async move {
            for number in (0..).take_while(|_| !*stopped.borrow()) {
                assert_eq!(push(&list, number).await, Ok((0..=number).collect()), "list {id}");
                tokio::time::sleep(Duration::from_millis(id)).await;
            }
        })
    };
    let clients: Vec<_> = (0..16).map(client).collect();
    for leaver in 1..4 {
        bench.flock.start_nest(&format!("nest-{}", leaver + 1)).await;
        bench.nest(leaver).leave().await.unwrap();
        bench.flock.kill(leaver).await;
    }
    eventually(async || bench.diary.lines("hatch").iter().any(|line| line.ends_with("Wake"))).await;
    stop.send_replace(true);
    for client in clients {
        client.await.unwrap();
    }
}

#[simulated::test]
async fn a_sleeping_bird_leaves_the_registry_and_wakes_with_its_arguments_and_state() {
    let bench = Bench::sleepy(2).await;
    let vault = bench.nest(0).start::<Vault>("vault", "ada".into()).await.unwrap();
    vault.send(Deposit(5)).await.unwrap();
    bench.all_asleep().await;
    let (owner, sum, _) =
        bench.nest(1).bird::<Vault>("vault").unwrap().send(Deposit(1)).await.unwrap();
    assert_eq!((owner.as_str(), sum), ("ada", 6));
    let hatches = bench.diary.lines("vault");
    assert_eq!(hatches[0], "vault ada Start");
    assert!(
        hatches.len() > 1 && hatches[1..].iter().all(|line| line == "vault ada Wake"),
        "{hatches:?}"
    );
    let unknown = bench.nest(1).bird::<Vault>("other").unwrap().send(Deposit(1)).await;
    assert_eq!(unknown, Err(CallError::NoSuchBird));
}

#[simulated::test]
async fn a_sleeping_bird_wakes_on_a_nest_with_its_labels() {
    let started = std::sync::atomic::AtomicUsize::new(0);
    let bench = Bench::with(3, move |nest| {
        let is_last = started.fetch_add(1, std::sync::atomic::Ordering::SeqCst) == 2;
        (if is_last { nest.label("gpu") } else { nest }).idle_after::<Vault>(SOON)
    });
    let bench = bench.await;
    let names: Vec<_> = (0..9).map(|n| (format!("vault-{n}"), "ada".to_owned())).collect();
    bench.nest(0).start_many::<Vault>(names.clone()).on("gpu").await.into_result().unwrap();
    bench.all_asleep().await;
    for (name, _) in names {
        let vault = bench.nest(0).bird::<Vault>(&name).unwrap();
        assert_eq!(vault.send(Deposit(1)).deadline(PATIENCE).await.unwrap().2, "nest-2");
    }
}

#[simulated::test]
async fn started_birds_without_an_idle_time_run_again_after_a_restart_of_all_without_a_call() {
    let mut bench = Bench::new(3).await;
    let names = (0..40).map(|n| (format!("vault-{n}"), format!("owner-{n}")));
    bench.nest(0).start_many::<Vault>(names).await.into_result().unwrap();
    bench.nest(1).stop("vault-0").await.unwrap();
    push(&bench.list(0, 1), 1).await.unwrap();
    bench.flock.restart_all().await;
    bench.flock.one_life_each(39, PATIENCE).await;
    let mut woken = BTreeMap::new();
    for line in bench.diary.lines("vault").into_iter().filter(|line| line.ends_with("Wake")) {
        *woken.entry(line).or_insert(0) += 1;
    }
    assert_eq!(woken.len(), 39, "{woken:?}");
    assert!(!woken.contains_key("vault owner-0 Wake"));
}

#[simulated::test]
async fn a_nest_without_a_store_joins_and_calls_sleeping_birds() {
    let bench = Bench::sleepy(2).await;
    for n in 0..12 {
        bench.nest(0).start::<Vault>(&format!("vault-{n}"), "ada".into()).await.unwrap();
        push(&bench.list(0, n), n).await.unwrap();
    }
    bench.all_asleep().await;
    let seeds = [bench.nest(0).address().unwrap().to_string()];
    let client =
        Flock::builder("test").seeds(seeds).species::<Sparrow>().join_only().form_after(PATIENCE);
    let client = client.join().await.unwrap();
    for n in 0..12 {
        let vault = client.bird::<Vault>(&format!("vault-{n}")).unwrap();
        assert_eq!(vault.send(Deposit(1)).deadline(PATIENCE).await.map(|answer| answer.1), Ok(1));
        assert_eq!(run(&client.by_id::<List>(n).unwrap(), [Push(99)]).await, Ok(vec![n, 99]));
    }
}
