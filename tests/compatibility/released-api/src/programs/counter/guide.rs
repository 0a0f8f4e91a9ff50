//! The code that the chapters after the tutorial quote.

use std::time::Duration;

use flock_actix::calls::CallError;
use flock_actix::requests::Cause;
use flock_actix::testing::TestFlock;
use flock_actix::{Call, Cast, Flock};

use crate::programs::counter::counter::{Add, Counter};

#[actix::test]
async fn a_bird_is_started_called_found_watched_and_stopped() -> anyhow::Result<()> {
    let flock = Flock::builder("shop").species::<Counter>().local().await?;
    let visits = flock.start::<Counter>("visits", 10).await?;

    // Call it through the router, or directly.
    let router = flock.router();
    router.do_send(Cast::new(&visits, Add(1)));
    assert_eq!(router.send(Call::new(&visits, Add(1))).await??, 12);
    assert_eq!(visits.send(Add(1)).deadline(Duration::from_secs(20)).await?, 13);

    // Find, watch and stop it.
    assert!(flock.whereis("visits").await?.is_some());
    let stop = async { flock.stop("visits").await };
    let (cause, stopped) = tokio::join!(flock.watch("visits"), stop);
    assert_eq!((cause?, stopped?), (Cause::Stopped, ()));
    assert_eq!(visits.send(Add(1)).await, Err(CallError::NoSuchBird));
    Ok(())
}

#[actix::test]
async fn the_only_changed_total_survives_a_partition() -> anyhow::Result<()> {
    let flock = TestFlock::with(3, |nest| nest.species::<Counter>()).await;
    let visits = flock.nest(0).start::<Counter>("visits", 0).await?;
    let patience = Duration::from_secs(60);

    flock.partition(&[0], &[1, 2]);
    let runs_on = async |i| !flock.nest(i).local_birds().await.is_empty();
    let runs_twice = async || runs_on(0).await && (runs_on(1).await || runs_on(2).await);
    flock.eventually(patience, runs_twice).await;
    visits.send(Add(5)).await?;

    flock.heal();
    flock.agree().await;
    flock.one_life_each(1, patience).await;
    assert_eq!(visits.send(Add(0)).await?, 5);
    Ok(())
}
