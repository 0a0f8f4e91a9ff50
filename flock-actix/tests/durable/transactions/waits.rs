//! No deadlock, no starvation, and no bird that is held for long.

use std::future::pending;

use flock_actix::prelude::*;
use flock_actix::transactions::{Transact as _, TransactionRefusal};
use futures_util::future::join_all;
use tokio::time::{Instant, sleep};

use crate::bench::*;
use crate::transactions::purse::*;

/// Changes the purse, and then awaits what never comes.
pub(super) async fn hog(purse: &BirdRef<Purse>, diary: &Diary) -> Result<Outcome, CallError> {
    let hog = purse.transaction("test", "hog", &()).run(async |tx| {
        tx.call(purse.add(1)).await?;
        diary.note("hogs");
        pending().await
    });
    hog.await
}

/// Returns that transaction once it holds the purse. Nothing polls it any more, as if its process were frozen.
pub(super) async fn frozen_hog<'a>(purse: &'a BirdRef<Purse>, diary: &'a Diary) -> impl Sized + 'a {
    let earlier = diary.lines("hogs").len();
    let mut hog = Box::pin(hog(purse, diary));
    while diary.lines("hogs").len() == earlier {
        assert!(is_held(&mut hog).await);
    }
    hog
}

#[simulated::test]
async fn crossing_transactions_all_commit_and_each_reader_sees_one_moment() {
    let (flock, _) = town(3).await;
    let ids = [0, 1, 2].map(|nest| ids_on::<1>(flock.nest(nest))[0]);
    let callers = (0..30).map(|n| {
        let all = purses(flock.nest(n / 10), ids);
        tokio::spawn(async move {
            pay(&n.to_string(), &all[n % 3], &all[(n + 1 + n % 2) % 3], n as i64).await?.unwrap();
            let sum = all[0].read_transaction().with_all(&all).run(async |tx| {
                let mut sum = 0;
                for purse in &all {
                    sum += tx.call(purse.coins()).await;
                }
                Outcome::Ok(sum)
            });
            sum.await
        })
    });
    for sum in join_all(callers).await {
        assert_eq!(sum.unwrap(), Ok(Ok(0)));
    }
}

#[simulated::test]
async fn slow_code_is_refused_and_no_call_sees_its_changes() {
    let (flock, diary) = town(2).await;
    let [purse] = purses(flock.nest(0), [1]);
    let read = async {
        diary.has("hogs", 1).await;
        purse.coins().await
    };
    assert_eq!(
        tokio::join!(hog(&purse, &diary), read),
        (Err(TransactionRefusal::TooSlow.into()), Ok(0))
    );
}

#[simulated::test]
async fn cancelled_transactions_free_the_bird_at_once_also_those_that_waited_for_it() {
    let (flock, diary) = town(2).await;
    for nest in flock.nests() {
        let [purse] = purses(flock.nest(0), ids_on(nest));
        let first = frozen_hog(&purse, &diary).await;
        assert!(is_held(&mut Box::pin(hog(&purse, &diary))).await);
        drop(first);
        assert_eq!(purse.coins().deadline(2 * SECOND).await, Ok(0));
    }
}

#[simulated::test]
async fn a_frozen_nest_costs_one_lease_however_many_of_its_transactions_wait() {
    let (flock, diary) = town(2).await;
    let [purse] = purses(flock.nest(0), ids_on(flock.nest(1)));
    let _first = frozen_hog(&purse, &diary).await;
    let mut others = join_all((0..5).map(|_| hog(&purse, &diary)));
    assert!(is_held(&mut others).await);
    assert_eq!(purse.coins().await, Ok(0));
}

#[simulated::test(virtual_only)]
async fn a_short_silence_costs_one_lease_however_many_nests_wait() {
    let (flock, diary) = town(5).await;
    let ids = ids_on(flock.nest(0));
    let [hot] = purses(flock.nest(0), ids);
    let first = frozen_hog(&hot, &diary).await;
    let mut others = join_all((1..5).map(async |nest| {
        let [hot] = purses(flock.nest(nest), ids);
        hot.transaction("add", nest.to_string(), &())
            .run(async |tx| tx.call(hot.add(1)).await)
            .await
    }));
    assert!(is_held(&mut others).await);
    flock.partition(&[0], &[1, 2, 3, 4]);
    drop(first);
    sleep(7 * SECOND / 2).await;
    flock.heal();
    let healed = Instant::now();
    assert_eq!((hot.coins().await, healed.elapsed() < SECOND), (Ok(0), true));
    assert_eq!(others.await.into_iter().flatten().flatten().max(), Some(4));
}

#[simulated::test]
async fn an_erasure_and_a_deploy_end_although_birds_are_held() {
    let (flock, diary) = town(2).await;
    let [erased, moved] = purses(flock.nest(0), ids_on(flock.nest(1)));
    pay("key", &erased, &moved, 5).await.unwrap().unwrap();
    let _hog = frozen_hog(&erased, &diary).await;
    flock.nest(0).erase(erased.name().as_str()).await.unwrap();
    let _hog = frozen_hog(&moved, &diary).await;
    flock.nest(1).leave().await.unwrap();
    assert_eq!(coins_of([&erased, &moved]).await, [0, 5]);
    assert_eq!(pay("key", &erased, &moved, 5).await, Err(CallError::Erased));
}

#[simulated::test]
async fn a_bird_that_is_always_held_still_runs_its_jobs_and_its_outbox() {
    let (flock, diary) = town(1).await;
    let [hot, other, guest] = purses(flock.nest(0), [1, 2, 3]);
    flock.store().set_delay(SOON / 4);
    let crowd = join_all((0..8).map(async |caller| {
        for round in 0..20 {
            if (caller, round) == (0, 1) {
                hot.celebrate(7, guest.clone()).await.unwrap().unwrap();
            }
            pay(&format!("{caller} {round}"), &other, &hot, 1).await.unwrap().unwrap();
        }
        assert_eq!(diary.lines("effect"), ["effect: toast 7"]);
    }));
    crowd.await;
    assert_eq!(coins_of([&hot, &guest]).await, [167, 7]);
    assert_eq!(diary.lines("hatched").len(), 3);
}

#[simulated::test]
async fn a_locked_row_delays_only_its_own_transactions() {
    let bench = Bench::with(1, |nest| nest.species::<Purse>()).await;
    let [a, locked, c] = purses(bench.nest(0), [1, 2, 3]);
    *bench.store.locked.lock().unwrap() = Some("purse-2");
    let neighbour = async {
        bench.store.locks_out().await;
        let begun = Instant::now();
        assert_eq!(pay("free", &a, &c, 1).await, Ok(Ok(-1)));
        assert!(begun.elapsed() < 5 * SECOND);
        *bench.store.locked.lock().unwrap() = None;
    };
    assert_eq!(tokio::join!(pay("locked", &a, &locked, 5), neighbour).0, Ok(Ok(-6)));
}

#[simulated::test]
async fn a_rush_of_transactions_is_shed_without_an_effect() {
    let (flock, _) = town_with(1, |nest| nest.shed_after(SECOND / 10)).await;
    flock.store().set_delay(SECOND / 5);
    let outcomes = join_all((0..600).map(async |n| {
        sleep(n * SECOND / 300).await;
        let [a, b] = purses(flock.nest(0), [2 * n, 2 * n + 1]);
        pay("key", &a, &b, 1).await
    }));
    let outcomes = outcomes.await;
    assert!(outcomes.iter().all(|outcome| matches!(outcome, Ok(Ok(-1)) | Err(CallError::Busy))));
    let shed = outcomes.iter().position(Result::is_err).expect("some were shed") as u32;
    let [payer] = purses(flock.nest(0), [2 * shed]);
    assert_eq!(payer.coins().wait_when_full().await, Ok(0));
}
