//! What holds for `start` and `stop` holds for durable birds, awake or asleep.

use std::time::Duration;

use flock_actix::Flock;
use flock_actix::calls::CallError;
use flock_actix::requests::{Cause, RequestError};
use flock_actix::store::Status;

use crate::bench::*;
use crate::birds::Step::*;
use crate::birds::*;

async fn vault(nest: &Flock, amount: u64) -> Result<(String, u64), CallError> {
    let answer =
        nest.bird::<Vault>("vault").unwrap().send(Deposit(amount)).deadline(PATIENCE).await;
    answer.map(|(owner, sum, _)| (owner, sum))
}

fn is_taken_by<T>(start: Result<T, RequestError>, wanted: &str) -> bool {
    matches!(start, Err(RequestError::AlreadyExists { species: Some(found), .. }) if found == wanted)
}

async fn status(bench: &Bench, name: &str) -> Option<Status> {
    bench.store.row(name).await.map(|row| row.status)
}

#[simulated::test]
async fn a_bird_that_a_call_has_just_woken_elsewhere_is_found_and_can_be_watched() {
    let bench = Bench::new(2).await;
    let nest = bench.nest(0);
    let list = bench.id_on("nest-1").await;
    let name = format!("list-{list}");
    assert!(!nest.alive(&name).await.unwrap());
    assert_eq!(bench.nest(1).counters().await.hatches, 0);

    push(&bench.list(0, list), 1).await.unwrap();
    let mut watch = Box::pin(nest.watch(&name));
    let (is_alive, waits) = tokio::join!(nest.alive(&name), is_held(&mut watch));
    assert!(is_alive.unwrap() && waits);
    assert!(is_held(&mut watch).await);
    nest.stop(&name).await.unwrap();
    assert_eq!(watch.await, Ok(Cause::Stopped));

    // The nest asks with one species for all.
    for id in 0..8 {
        crate::clerk::desk(&bench.clerk(0, id)).await;
        assert!(nest.alive(&format!("clerk-{id}")).await.unwrap());
    }
}

#[simulated::test]
async fn start_returns_only_when_the_row_is_committed() {
    let bench = Bench::new(1).await;
    bench.store.set(Commits::Wait);
    let mut start =
        bench.nest(0).start::<Vault>("vault", "ada".into()).deadline(PATIENCE).into_future();
    assert!(is_held(&mut start).await);
    bench.store.holds().await;
    assert!(is_held(&mut start).await);
    bench.store.set(Commits::Pass);
    start.await.unwrap();
    assert_eq!(status(&bench, "vault").await, Some(Status::Live));
}

#[simulated::test]
async fn the_name_of_a_sleeping_bird_is_taken_for_every_species() {
    let bench = Bench::with(2, |nest| nest.idle_after::<Vault>(SOON).species::<Sparrow>()).await;
    bench.nest(0).start::<Vault>("vault", "ada".into()).await.unwrap();
    for nest in bench.flock.nests() {
        bench.all_asleep().await;
        assert!(is_taken_by(nest.start::<Vault>("vault", "bob".into()).await, "vault"));
        assert!(is_taken_by(nest.start_or_get::<List>("vault", 1).await, "vault"));
        assert!(is_taken_by(nest.start::<Sparrow>("vault", false).await, "vault"));
        let many = nest.start_many::<Sparrow>([("free", false), ("vault", false)]).await;
        assert_eq!(many.failed().map(|(name, _)| name).collect::<Vec<_>>(), ["vault"]);
        nest.stop("free").await.unwrap();
        let wrong = run(&nest.bird::<List>("vault").unwrap(), []).await;
        assert_eq!(wrong, Err(CallError::WrongSpecies { actual: Some("vault".into()) }));
        let (_, is_new) = nest.start_or_get::<Vault>("vault", "bob".into()).await.unwrap();
        assert!(!is_new);
        assert_eq!(vault(nest, 0).await, Ok(("ada".into(), 0)));
    }
}

#[simulated::test]
async fn a_call_by_id_finds_a_sleeping_bird_with_labels_or_of_another_species() {
    for is_labelled in [true, false] {
        let describe = |nest: flock_actix::Builder| {
            nest.label("gpu").idle_after::<List>(SOON).idle_after::<Vault>(SOON)
        };
        let bench = Bench::with(2, describe).await;
        let expected = if is_labelled {
            let list = bench.nest(0).start::<List>("list-1", 1).on("gpu").await.unwrap();
            push(&list, 7).await
        } else {
            bench.nest(0).start::<Vault>("list-1", "ada".into()).await.unwrap();
            Err(CallError::WrongSpecies { actual: Some("vault".into()) })
        };
        let row = bench.store.row("list-1").await;
        for nest in 0..2 {
            bench.all_asleep().await;
            assert_eq!(run(&bench.list(nest, 1), []).await, expected);
        }
        assert_eq!(bench.store.row("list-1").await, row);
    }
}

#[simulated::test]
async fn a_failed_first_hatch_creates_no_row() {
    let bench = Bench::new(1).await;
    let start = bench.nest(0).start::<Vault>("vault", "nobody".into()).await;
    assert!(matches!(start, Err(RequestError::HatchFailed(_))), "{start:?}");
    assert_eq!(bench.store.row("vault").await, None);
}

#[simulated::test]
async fn a_stopped_bird_stays_stopped_awake_or_asleep_and_the_next_start_takes_over_its_state() {
    for is_asleep in [false, true] {
        let mut bench = if is_asleep { Bench::sleepy(2).await } else { Bench::new(2).await };
        bench.nest(0).start::<Vault>("vault", "ada".into()).await.unwrap();
        vault(bench.nest(0), 5).await.unwrap();
        if is_asleep {
            bench.all_asleep().await;
        }
        assert_eq!(bench.nest(1).stop("vault").await, Ok(()));
        assert_eq!(status(&bench, "vault").await, Some(Status::Stopped));
        assert_eq!(bench.nest(0).stop("vault").await, Err(RequestError::NoSuchBird));
        assert_eq!(vault(bench.nest(0), 1).await, Err(CallError::NoSuchBird));
        bench.flock.restart_all().await;
        assert_eq!(vault(bench.nest(1), 1).await, Err(CallError::NoSuchBird));
        bench.nest(0).start::<Vault>("vault", "bob".into()).await.unwrap();
        assert_eq!(vault(bench.nest(1), 1).await, Ok(("bob".into(), 6)));
    }
}

#[simulated::test]
async fn a_bird_that_cannot_hatch_keeps_its_row_and_can_be_stopped() {
    let bench = Bench::sleepy(1).await;
    let names = ["vault", "other"].map(|name| (name, "ada".to_owned()));
    bench.nest(0).start_many::<Vault>(names).await.into_result().unwrap();
    bench.all_asleep().await;
    bench.diary.note("no hatches");
    assert!(matches!(vault(bench.nest(0), 1).await, Err(CallError::NotHatched { .. })));
    assert_eq!(status(&bench, "vault").await, Some(Status::Live));
    let stopped = bench.nest(0).stop_many(["vault", "missing", "other"]).await;
    assert_eq!(stopped.failed().collect::<Vec<_>>(), [("missing", &RequestError::NoSuchBird)]);
    assert_eq!(status(&bench, "vault").await, Some(Status::Stopped));
    assert_eq!(status(&bench, "other").await, Some(Status::Stopped));
}

#[simulated::test]
async fn a_stored_bird_whose_hatch_says_it_is_gone_is_stopped() {
    let bench = Bench::sleepy(1).await;
    bench.nest(0).start::<Vault>("vault", "ada".into()).await.unwrap();
    bench.all_asleep().await;
    bench.diary.note("all gone");
    assert_eq!(vault(bench.nest(0), 1).await, Err(CallError::NoSuchBird));
    assert_eq!(status(&bench, "vault").await, Some(Status::Stopped));
}

#[simulated::test]
async fn a_rolled_back_start_frees_the_name() {
    let bench = Bench::new(2).await;
    let birds = [("vault", "ada".to_owned()), ("dud", "nobody".to_owned())];
    assert!(!bench.nest(0).start_many::<Vault>(birds).or_roll_back().await.all_ok());
    assert_eq!(vault(bench.nest(1), 1).await, Err(CallError::NoSuchBird));
}

#[simulated::test]
async fn a_bird_that_stops_itself_answers_only_when_the_stop_is_committed_and_keeps_its_state() {
    let bench = Bench::new(1).await;
    let list = bench.list(0, 1);
    run(&list, [Push(1), Remind(9, PATIENCE)]).await.unwrap();
    bench.store.set(Commits::Wait);
    let mut stops = list.send(Do(vec![Stop])).deadline(PATIENCE).at_once();
    bench.store.holds().await;
    assert!(is_held(&mut stops).await);
    bench.store.set(Commits::Pass);
    assert_eq!(stops.await, Ok(vec![1]));
    let row = bench.store.row("list-1").await.unwrap();
    assert_eq!((row.status, row.wake_at), (Status::Stopped, None));
    bench.all_asleep().await;
    assert_eq!(push(&list, 2).await, Ok(vec![1, 2]));
}

#[simulated::test]
async fn a_nest_that_leaves_or_is_killed_stops_no_bird() {
    let mut bench = Bench::new(1).await;
    run(&bench.list(0, 1), [Remind(9, PATIENCE)]).await.unwrap();
    bench.flock.restart_all().await;
    push(&bench.list(0, 1), 1).await.unwrap();
    bench.nest(0).leave().await.unwrap();
    let row = bench.store.row("list-1").await.unwrap();
    assert!(row.status == Status::Live && row.wake_at.is_some(), "{row:?}");
}

#[simulated::test]
async fn only_a_deletion_erases_the_state_from_within_or_from_outside() {
    let bench = Bench::with(2, |nest| nest.idle_after::<List>(Duration::from_millis(300))).await;
    let list = bench.list(0, 1);
    push(&list, 1).await.unwrap();
    assert_eq!(run(&list, [Delete]).await, Ok(vec![1]));
    let row = bench.store.row("list-1").await.unwrap();
    assert_eq!((row.status, row.record.len()), (Status::Deleted, 0));
    bench.all_asleep().await;

    for way in ["awake", "asleep", "stopped"] {
        assert_eq!(push(&list, 2).await, Ok(vec![2]), "before {way}");
        match way {
            "asleep" => bench.all_asleep().await,
            "stopped" => bench.nest(0).stop("list-1").await.unwrap(),
            _ => {}
        }
        assert_eq!(bench.nest(1).delete("list-1").await, Ok(()), "{way}");
        assert_eq!(status(&bench, "list-1").await, Some(Status::Deleted));
    }
    assert_eq!(bench.nest(1).delete("list-1").await, Err(RequestError::NoSuchBird));
    assert_eq!(read(&list).await, [0; 0]);
}

#[simulated::test]
async fn another_species_does_not_overwrite_the_state_of_a_stopped_bird() {
    let bench = Bench::new(1).await;
    push(&bench.list(0, 1), 1).await.unwrap();
    bench.nest(0).stop("list-1").await.unwrap();
    let start = bench.nest(0).start::<Vault>("list-1", "ada".into()).await;
    assert!(
        matches!(&start, Err(RequestError::HatchFailed(why)) if why.contains("Flock::delete")),
        "{start:?}"
    );
    assert_eq!(read(&bench.list(0, 1)).await, [1]);
}

#[simulated::test]
async fn stored_birds_are_listed_in_pages() {
    let bench = Bench::sleepy(1).await;
    for id in 1..=4 {
        push(&bench.list(0, id), id).await.unwrap();
    }
    bench.nest(0).start::<Vault>("list-25", "ada".into()).await.unwrap();
    bench.nest(0).stop("list-2").await.unwrap();
    bench.nest(0).delete("list-3").await.unwrap();
    let page = async |after| {
        let page = bench.nest(0).stored_birds::<List>(after, 2).await.unwrap();
        page.into_iter().map(|bird| format!("{} {:?}", bird.name, bird.status)).collect::<Vec<_>>()
    };
    assert_eq!(page(None).await, ["list-1 Live", "list-2 Stopped"]);
    assert_eq!(page(Some("list-2")).await, ["list-4 Live"]);
}
