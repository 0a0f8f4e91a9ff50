//! A nest doesn't start beside running nests of another wire version. Mocks and rows in a store stand for these.

use std::time::Duration;

use flock_actix::Flock;
use flock_actix::nests::StartError;
use flock_actix::store::{NestRow, Store};
use flock_actix::testing::MemoryStore;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{Instant, sleep};

use crate::common::{Add, Counter, PATIENCE, counter, in_time, lone, seed, up, wait_until};

#[path = "common/recorded.rs"]
mod recorded;

const FLOCK: &str = "canaries";
const REMEDY: &str = "stop all nests of the older version, and then start the new ones";

/// The ids of rows: one of version 0.1.8, and one of wire version 3.
const OLDER: u64 = 0xf10c_4b90_0000_0007;
const NEWER: u64 = 0xf10c_4bb0_0000_0007;

fn refusal(started: Result<Flock, StartError>) -> String {
    match started {
        Err(error @ StartError::NotJoined { .. }) => error.to_string(),
        other => panic!("{other:?}"),
    }
}

async fn announce(store: &MemoryStore, id: u64) {
    let row = NestRow { id, name: "other".into(), address: None };
    store.announce(FLOCK, &row).await.expect("written");
}

/// Awaits `future` while a nest that can't be dialled renews its row, for the first time after `pause`.
async fn beside<T>(
    (store, id, pause): (&MemoryStore, u64, Duration),
    future: impl Future<Output = T>,
) -> T {
    let renew = async {
        sleep(pause).await;
        loop {
            announce(store, id).await;
            sleep(RENEW_EVERY).await;
        }
    };
    tokio::select! {
        biased;
        never = renew => never,
        end = in_time(future) => end,
    }
}

const RENEW_EVERY: Duration = Duration::from_secs(2);

async fn names(store: &MemoryStore) -> Vec<String> {
    store.nests(FLOCK).await.expect("rows").into_iter().map(|listed| listed.row.name).collect()
}

#[simulated::test]
async fn a_nest_neither_starts_nor_writes_a_row_beside_another_version_on_its_store() {
    for (id, remedy) in [(OLDER, REMEDY), (NEWER, "run that version here too")] {
        let store = MemoryStore::new();
        announce(&store, id).await;
        let nest = || lone(FLOCK).store(store.clone());
        let both = async {
            tokio::select! {
                both = async { [nest().join().await, nest().local().await] } => both,
                () = wait_until("it writes", async || names(&store).await.len() > 1) => panic!("a row"),
            }
        };
        for text in beside((&store, id, RENEW_EVERY), both).await.map(refusal) {
            assert!(text.contains("the nest other") && text.contains(remedy), "{text}");
        }
    }
}

#[simulated::test]
async fn the_row_of_a_dead_nest_delays_a_start_only_until_it_is_stale() {
    let (store, begun) = (MemoryStore::new(), Instant::now());
    announce(&store, OLDER).await;
    let one = up(lone(FLOCK).name("one").store(store.clone())).await;
    assert!(begun.elapsed() < Duration::from_secs(8), "{:?}", begun.elapsed());
    assert_eq!(one.health().problems.len(), 0);
    let begun = Instant::now();
    up(lone(FLOCK).name("two").store(store.clone())).await;
    assert!(begun.elapsed() < Duration::from_secs(2), "{:?}", begun.elapsed());
}

#[simulated::test]
async fn a_nest_whose_row_is_stale_after_an_outage_is_found() {
    let store = MemoryStore::new();
    announce(&store, OLDER).await;
    sleep(Duration::from_secs(60)).await;
    let start = lone(FLOCK).store(store.clone()).join();
    let text = refusal(beside((&store, OLDER, RENEW_EVERY), start).await);
    assert!(text.contains(REMEDY), "{text}");
}

#[simulated::test]
async fn a_nest_that_starts_during_the_check_is_found() {
    let store = MemoryStore::new();
    announce(&store, OLDER + 1).await;
    let start = lone(FLOCK).store(store.clone()).join();
    let text = refusal(beside((&store, OLDER, RENEW_EVERY), start).await);
    assert!(text.contains(REMEDY), "{text}");
    assert_eq!(names(&store).await, ["other", "other"], "the nest has withdrawn its row");
}

#[simulated::test]
async fn a_running_nest_reports_another_version_that_thaws_and_goes_on() {
    let store = MemoryStore::new();
    let one = up(lone(FLOCK).store(store.clone())).await;
    let reports =
        || one.health().problems.iter().any(|problem| problem.to_string().contains(REMEDY));
    beside((&store, OLDER, RENEW_EVERY), wait_until("a report", async || reports())).await;
    assert!(one.health().ready);
    wait_until("the report ends", async || !reports()).await;
}

/// The address of a mock that refuses each hello, as version 0.1.8 does.
async fn older_seed() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("an address").to_string();
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let _ = stream.read(&mut [0; 2048]).await;
            let _ = stream.write_all(recorded::REFUSAL).await;
        }
    });
    address
}

#[tokio::test]
async fn nests_that_start_together_form_no_flock_beside_an_older_seed() {
    let (older, [a, b]) = (older_seed().await, [(); 2].map(|()| harness::reserve_address()));
    let start = |at: std::net::SocketAddr| {
        let seeds = [older.clone(), a.to_string(), b.to_string()];
        in_time(lone(FLOCK).bind(at.to_string()).seeds(seeds).form_after(2 * PATIENCE).join())
    };
    for text in <[_; 2]>::from(tokio::join!(start(a), start(b))).map(refusal) {
        assert!(text.contains(&older) && text.contains(REMEDY), "{text}");
    }
}

#[tokio::test]
async fn a_running_nest_goes_on_when_an_older_one_dials_it() {
    let one = up(lone(FLOCK)).await;
    one.start::<Counter>("robin", 7).await.expect("it starts");
    let mut stream = TcpStream::connect(seed(&one)).await.expect("it listens");
    stream.write_all(recorded::HELLO).await.expect("it reads");
    let mut answer = Vec::new();
    in_time(stream.read_to_end(&mut answer)).await.expect("it answers");
    assert!(String::from_utf8_lossy(&answer).contains("stop all nests of one version"));
    assert_eq!(counter(&one, "robin").send(Add(1)).await, Ok(8));
}
