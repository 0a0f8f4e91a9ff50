//! Tests the number of data links between a nest with many threads and a nest of version 0.1.1, which
//! closes links beyond 96 for each peer.

use std::time::Duration;

use flock_actix::BirdRef;
use flock_actix::calls::CallError;
use flock_tests::counter_bird::{CounterBird, Late};
use flock_tests::protocol::Orders;
use flock_tests::{Build, Nests, Release, builder, names};
use tokio::sync::oneshot;

use crate::NEST;

const PATIENCE: Duration = Duration::from_secs(60);

#[actix::test]
#[ignore = "long: needs version 0.1.1"]
async fn sixteen_workers_and_32_calling_threads_lose_no_call_beside_an_old_nest() {
    let (mut nests, names) = (Nests::of(NEST, 0), names(200));
    nests
        .join_of(Build::Of(Release::V0_1_1), "old", |orders| Orders { workers: Some(8), ..orders });
    let new = builder("flock-tests").unwrap().name("new").seeds([nests.nest("old").address()]);
    let new = new.species::<CounterBird>().workers(16).join().await.unwrap();
    nests.start_tallies("old", &names, 0);
    let birds: Vec<_> = names.iter().map(|name| new.bird(name).unwrap()).collect();

    let callers: Vec<_> = (0..32).map(|_| actix::Arbiter::new()).collect();
    let threads = new.arbiters().into_iter().chain(callers.iter().map(actix::Arbiter::handle));
    let begin = |thread: actix::ArbiterHandle| {
        let (birds, (tell, told)) = (birds.clone(), oneshot::channel());
        thread.spawn(async move { _ = tell.send(call_all(birds).await) });
        told
    };
    for told in threads.map(begin).collect::<Vec<_>>() {
        assert_eq!(told.await.unwrap(), Ok(()));
    }

    // The old nest calls the birds on all 16 workers.
    let counts =
        nests.raise_once("old", &names, PATIENCE).into_iter().map(|answer| answer.told.unwrap());
    let counts: Vec<_> = counts.collect();
    assert!(counts.iter().all(|told| told.count == 16 + 32 + 1), "{counts:?}");
    assert!(["old", "new"].iter().all(|nest| counts.iter().any(|told| told.nest == *nest)));
    callers.iter().for_each(|caller| _ = caller.stop());
}

/// The birds answer late, so that calls are open on each link while the others are dialled.
async fn call_all(birds: Vec<BirdRef<CounterBird>>) -> Result<(), CallError> {
    let call =
        |bird: &BirdRef<_>| bird.send(Late(Duration::from_secs(2))).deadline(PATIENCE).at_once();
    for reply in birds.iter().map(call).collect::<Vec<_>>() {
        reply.await?;
    }
    Ok(())
}
