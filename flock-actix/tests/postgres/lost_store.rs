//! Nests that lose PostgreSQL, alone or together. Each logs in with a role of its own.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use flock_actix::calls::CallError;
use flock_actix::reminders::{Reminder, Schedule};
use flock_actix::testing::TestFlock;
use flock_actix::watching::{Event, Problem};
use flock_actix::{Flock, Hatching, Stored, species};
use futures_util::future::join_all;
use harness::Postgres;

use crate::helpers::{postgres, until, until_logged};

const BIRDS: u64 = 24;

/// Longer than any test waits.
const NEVER: Duration = Duration::from_secs(600);

/// How often the reminder of each alarm has fired.
type Rings = Arc<Mutex<BTreeMap<u64, u32>>>;

struct Counter {
    count: Stored<u64>,
    nest: String,
}

#[species("counter", id = u64)]
impl Counter {
    async fn hatch(_: u64, bird: &Hatching) -> anyhow::Result<Self> {
        Ok(Self { count: bird.state()?, nest: bird.nest().to_string() })
    }

    fn add(&mut self) -> (u64, String) {
        *self.count.write() += 1;
        (*self.count.read(), self.nest.clone())
    }

    fn home(&self) -> String {
        self.nest.clone()
    }
}

/// Sleeps between its reminders, so that only the nest with its slot can wake it.
struct Alarm {
    id: u64,
    state: Stored<()>,
    rings: Rings,
}

#[species("alarm", id = u64)]
impl Alarm {
    async fn hatch(id: u64, bird: &Hatching) -> anyhow::Result<Self> {
        Ok(Self { id, state: bird.state()?, rings: bird.data::<Rings>()?.clone() })
    }

    fn set(&mut self) {
        let period = Duration::from_secs(2);
        self.state.remind("ring", Schedule::after(period).every(period)).unwrap();
    }

    fn ring(&mut self, #[message] _reminder: Reminder) {
        *self.rings.lock().unwrap().entry(self.id).or_default() += 1;
    }
}

/// Loses its count if it moves.
struct Sparrow(u64);

#[species("sparrow", id = u64, in_memory)]
impl Sparrow {
    async fn hatch(_: u64, _: &Hatching) -> anyhow::Result<Self> {
        Ok(Self(0))
    }

    fn peck(&mut self) -> u64 {
        self.0 += 1;
        self.0
    }
}

async fn three_nests(server: &Postgres, rings: &Rings) -> TestFlock {
    for number in 0..3 {
        server.query(&format!("CREATE ROLE nest_{number} SUPERUSER LOGIN")).unwrap();
    }
    let (url, rings, started) = (server.url(), rings.clone(), AtomicUsize::new(0));
    let flock = TestFlock::with(3, move |nest| {
        let role = format!("//nest_{}@", started.fetch_add(1, Ordering::SeqCst));
        let nest = nest.store(url.replace("//postgres@", &role)).data(rings.clone());
        let nest = nest.species::<Counter>().species::<Alarm>().species::<Sparrow>();
        let nest = nest.idle_after::<Counter>(NEVER).idle_after::<Sparrow>(NEVER);
        nest.idle_after::<Alarm>(Duration::from_millis(20)).drain_timeout(NEVER)
    });
    flock.await
}

fn shut_out(server: &Postgres, nest: usize) {
    server.query(&format!("ALTER ROLE nest_{nest} NOLOGIN")).unwrap();
    let sessions = format!("pg_stat_activity WHERE usename = 'nest_{nest}'");
    let end = format!("SELECT count(pg_terminate_backend(pid)) FROM {sessions}");
    flock_browser::poll(|| server.query(&end).unwrap(), |left| left == "0");
}

fn let_in(server: &Postgres, nest: usize) {
    server.query(&format!("ALTER ROLE nest_{nest} LOGIN")).unwrap();
}

async fn add_to_all(nest: &Flock) -> Vec<Result<(u64, String), CallError>> {
    let add = async |id| nest.by_id::<Counter>(id).unwrap().add().deadline(NEVER / 10).await;
    join_all((0..BIRDS).map(add)).await
}

async fn peck_all(nest: &Flock) -> Vec<u64> {
    join_all((0..BIRDS).map(async |id| nest.by_id::<Sparrow>(id).unwrap().peck().await.unwrap()))
        .await
}

fn has_lost_store(nest: &Flock) -> bool {
    let health = nest.health();
    let has_lost =
        health.problems.iter().any(|problem| matches!(problem, Problem::StoreLost { .. }));
    assert_eq!(health.ready, !has_lost, "{health:?}");
    has_lost
}

#[actix::test]
async fn the_durable_birds_and_slots_of_a_nest_that_alone_loses_the_store_go_and_return() {
    let (Some(server), rings) = (postgres(""), Rings::default()) else { return };
    let flock = three_nests(&server, &rings).await;
    let (nest, loner) = (flock.nest(0), flock.nest(1));
    for id in 0..BIRDS {
        nest.by_id::<Alarm>(id).unwrap().set().await.unwrap();
    }
    let homes: Vec<_> =
        add_to_all(nest).await.into_iter().map(|answer| answer.unwrap().1).collect();
    assert!(homes.iter().any(|home| home == "nest-1"));
    peck_all(nest).await;
    // By then the nests no longer doubt each other, so a bird makes a change without a read.
    until("an alarm rings thrice", async || {
        rings.lock().unwrap().values().any(|count| *count >= 3)
    })
    .await;

    shut_out(&server, 1);
    let lost = Instant::now();
    // These changes can't be committed on the one nest, and must not keep their birds there.
    for (added, home) in add_to_all(nest).await.into_iter().zip(&homes) {
        assert_eq!(added.is_ok(), home != "nest-1", "{added:?}");
    }
    // A counter that only fails to hatch hasn't left yet, so each must answer from another nest.
    for id in 0..BIRDS {
        let counter = loner.by_id::<Counter>(id).unwrap();
        let has_left = async || counter.home().await.is_ok_and(|home| home != "nest-1");
        until("the counter has left", has_left).await;
    }
    for (added, home) in add_to_all(loner).await.into_iter().zip(&homes) {
        let (count, now) = added.unwrap();
        assert_eq!((count, now == *home), if home == "nest-1" { (2, false) } else { (3, true) });
    }
    println!("served elsewhere after {:.1?}", lost.elapsed());
    assert_eq!([0, 1, 2].map(|index| has_lost_store(flock.nest(index))), [false, true, false]);
    until_logged(&["can't use the store although other nests can"]).await;
    rings.lock().unwrap().clear();
    until("all alarms ring", async || rings.lock().unwrap().len() == BIRDS as usize).await;

    let_in(&server, 1);
    until("the nest has the store again", async || !has_lost_store(loner)).await;
    until("its birds are back", async || {
        add_to_all(nest).await.into_iter().map(|answer| answer.unwrap().1).eq(homes.iter().cloned())
    })
    .await;
    assert_eq!(peck_all(nest).await, [2; BIRDS as usize]);
}

#[actix::test]
async fn if_all_nests_lose_the_store_no_bird_moves_and_all_stay_ready() {
    let Some(server) = postgres("") else { return };
    let flock = three_nests(&server, &Rings::default()).await;
    let homes: Vec<_> =
        add_to_all(flock.nest(0)).await.into_iter().map(|answer| answer.unwrap().1).collect();
    let mut events: Vec<_> = flock.nests().map(Flock::events).collect();
    let moves = events
        .iter_mut()
        .map(async |events| while !matches!(events.recv().await.unwrap(), Event::Moved { .. }) {});
    let mut moves = futures_util::future::select_all(moves.map(Box::pin));

    (0..3).for_each(|nest| shut_out(&server, nest));
    // A nest that alone loses the store has given its birds away by then.
    let moved = tokio::time::timeout(Duration::from_secs(15), &mut moves).await;
    assert!(moved.is_err() && !flock.nests().any(has_lost_store));
    (0..3).for_each(|nest| let_in(&server, nest));
    let works = |nest: &Flock| nest.health().problems.is_empty();
    tokio::select! {
        _ = moves => panic!("a bird has moved"),
        () = until("all have the store", async || flock.nests().all(works)) => {}
    }
    let now = add_to_all(flock.nest(1)).await.into_iter().map(Result::unwrap);
    assert!(now.eq(homes.into_iter().map(|home| (2, home))));
}
