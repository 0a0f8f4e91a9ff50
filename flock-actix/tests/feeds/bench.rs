//! The flock that the tests run on, and helpers that place birds and read followers.

use std::time::Duration;

use flock_actix::birds::ById;
use flock_actix::feeds::{Follow, FollowError, Following};
use flock_actix::testing::TestFlock;
use flock_actix::{BirdRef, Flock};

use crate::birds::{Board, Counted, Ledger, words};
pub(crate) use crate::waiting::eventually;

/// A timeout that is long enough even on a busy machine.
const PATIENCE: Duration = Duration::from_secs(60);

pub(crate) type Follower = Following<u64, Counted, String>;

pub(crate) async fn flock(nests: usize) -> TestFlock {
    TestFlock::with(nests, |nest| nest.species::<Board>().species::<Ledger>()).await
}

pub(crate) fn id_on<B: ById<Args = u64>>(nest: &Flock) -> u64 {
    let runs_here = |id: &u64| {
        let home = nest.nest_for::<B>(&format!("{}{id}", B::PREFIX), &[]);
        home.is_ok_and(|home| home.as_str() == nest.name())
    };
    (0..10_000).find(runs_here).expect("the nest owns no names")
}

pub(crate) fn bird_on<B: ById<Args = u64>>(flock: &TestFlock, home: usize) -> Vec<BirdRef<B>> {
    let id = id_on::<B>(flock.nest(home));
    flock.nests().map(|nest| nest.by_id(id).unwrap()).collect()
}

pub(crate) async fn soon<T>(future: impl IntoFuture<Output = T>) -> T {
    tokio::time::timeout(PATIENCE, future).await.expect("it takes too long")
}

/// The next item, as in `start 7 ada=red`, `8`, `+bob=blue -ada`.
pub(crate) async fn next(follower: &mut Follower) -> String {
    match soon(follower.next()).await.expect("the stream is over") {
        Follow::Start { snapshot, present } => {
            let present = present.iter().map(|(name, value)| format!(" {name}={value}"));
            format!("start {snapshot}{}", present.collect::<String>())
        }
        Follow::Event(event) => event.0.to_string(),
        Follow::Presence(change) => words(&change).join(" "),
        Follow::End(FollowError::Stopped) => "stopped".into(),
        Follow::End(error) => format!("{error:?}"),
    }
}

/// Reads until the follower knows this count. Checks that each event follows the count before it.
/// Returns how many snapshots came.
pub(crate) async fn catch_up(follower: &mut Follower, mut known: Option<u64>, count: u64) -> usize {
    let mut snapshots = 0;
    while known != Some(count) {
        match soon(follower.next()).await {
            Some(Follow::Start { snapshot, .. }) => {
                (known, snapshots) = (Some(snapshot), snapshots + 1)
            }
            Some(Follow::Event(event)) => {
                assert_eq!(Some(event.0), known.map(|known| known + 1), "a gap or a duplicate");
                known = Some(event.0);
            }
            Some(Follow::Presence(_)) => {}
            end => panic!("the follower has ended: {end:?}"),
        }
    }
    snapshots
}

/// The value of a metric, given with its labels.
pub(crate) async fn metric(nest: &Flock, series: &str) -> u64 {
    let text = nest.metrics().await;
    let value = text.lines().find_map(|line| line.strip_prefix(series)?.strip_prefix(' '));
    value.expect("no such metric").parse::<f64>().unwrap() as u64
}
