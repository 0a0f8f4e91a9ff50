//! The probes `/alive` and `/ready`.

use std::net::{TcpListener, TcpStream};
use std::sync::mpsc;
use std::time::Duration;

use flock_actix::Flock;
use flock_actix::nests::Settings;
use flock_actix::testing::TestFlock;
use flock_actix::watching::Problem;

use crate::client::{api, fetch, poll, url};
use crate::common::{Add, Counter, Ponder, lone, seed, start_on};
use crate::fixtures::{GATE, Troubled, flock_with, watched};
use crate::metrics::value;

fn probe(nest: &Flock, path: &str) -> (u16, String) {
    fetch(&url(nest, path), &[], "")
}

#[tokio::test]
async fn a_nest_stays_ready_whatever_happens_to_its_peers() {
    let mut flock = flock_with(3, 30).await;
    assert_eq!(probe(flock.nest(0), "/ready"), (200, "ready\n".into()));
    flock.partition(&[0], &[1]);
    flock.kill(2).await;
    let ready = || {
        assert_eq!(probe(flock.nest(0), "/alive"), (200, "alive\n".into()));
        let (status, text) = probe(flock.nest(0), "/ready");
        assert_eq!(status, 200, "{text}");
        text
    };
    poll(ready, |text| text.contains("cut off from nest-1."));
}

#[tokio::test]
async fn a_leaving_nest_is_alive_but_not_ready_and_then_closes_its_port() {
    let flock = flock_with(2, 0).await;
    let (nest, (_, bird)) = (flock.nest(1), start_on::<Counter>(&flock, 1, || 0).await);
    let _delays_the_leave = bird.send(Ponder).at_once();
    bird.send(Add(1)).await.unwrap();
    assert!(crate::common::at_once(nest.leave()).is_none());
    assert_eq!(probe(nest, "/ready"), (503, "not ready\nthis nest is leaving the flock\n".into()));
    assert_eq!(probe(nest, "/alive").0, 200);
    let moves = poll(|| api(flock.nest(0), "moves"), |moves| moves["moving"] == 1);
    assert_eq!(
        (&moves["moves"][0]["reason"], &moves["moves"][0]["to"]),
        (&"leave".into(), &"nest-0".into())
    );
    nest.leave().await.unwrap();
    assert_eq!(nest.health().problems, [Problem::ShutDown]);
    assert!(nest.metrics().await.contains("flock_alive 0"));
    assert!(TcpStream::connect(nest.http_address().unwrap()).is_err());
}

#[tokio::test]
async fn a_nest_that_is_alone_says_so_and_can_count_as_not_ready() {
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = silent.local_addr().unwrap().to_string();
    for (is_ready, status) in [(true, 200), (false, 503)] {
        let nest = lone("alone").seeds([&address]).ready_when_alone(is_ready);
        let nest = nest.http("localhost:0").join().await.unwrap();
        let seen = poll(|| probe(&nest, "/ready"), |(_, text)| !text.contains("joining"));
        assert!(seen.0 == status && seen.1.contains(&format!("has tried {address}")), "{seen:?}");
        let _second = lone("alone").seeds([seed(&nest)]).join().await.unwrap();
        poll(|| probe(&nest, "/ready"), |seen| *seen == (200, "ready\n".into()));
    }
}

/// Blocks the nest's worker until the result is dropped.
fn block_worker(nest: &Flock) -> mpsc::Sender<()> {
    let (release, blocked) = mpsc::channel();
    nest.arbiters()[0].spawn_fn(move || _ = blocked.recv());
    release
}

/// How long the nest's worker has been blocked, and whether the nest is alive.
fn blocked_time(nest: &Flock) -> (Duration, bool) {
    let health = nest.health();
    let time = health.problems.iter().find_map(|problem| match problem {
        Problem::Blocked { time, .. } => Some(*time),
        _ => None,
    });
    (time.unwrap_or_default(), health.alive)
}

#[tokio::test]
async fn a_nest_is_not_alive_while_a_worker_is_stuck() {
    const LIMIT: Duration = Duration::from_secs(2);
    let settings = || serde_json::from_str::<Settings>(r#"{ "stuck_after": "2s" }"#).unwrap();
    let flock = TestFlock::with(2, move |nest| watched(nest).settings(settings())).await;
    let nest = flock.nest(0);
    let blocker = block_worker(nest);
    let is_stuck = |(time, is_alive): &(Duration, bool)| {
        assert_eq!(*is_alive, *time < LIMIT);
        !is_alive
    };
    poll(|| blocked_time(nest), is_stuck);
    assert_eq!(probe(nest, "/alive"), (503, "not alive\n".into()));
    assert_eq!(probe(nest, "/ready").0, 503);
    assert!(!nest.health().problems.contains(&Problem::Stuck), "the control thread runs");
    assert_eq!(probe(flock.nest(1), "/alive").0, 200);
    drop(blocker);
    poll(|| probe(nest, "/alive").0, |status| *status == 200);
}

#[tokio::test]
async fn a_stuck_after_of_zero_turns_the_check_off() {
    let flock = TestFlock::with(1, |nest| watched(nest).stuck_after(Duration::ZERO)).await;
    let _blocker = block_worker(flock.nest(0));
    poll(|| blocked_time(flock.nest(0)), |(time, _)| !time.is_zero());
    assert_eq!(probe(flock.nest(0), "/alive").0, 200);
}

#[tokio::test]
async fn a_blocked_thread_is_reported_on_every_nest_while_it_lasts() {
    let flock = flock_with(2, 0).await;
    let (nest, (name, bird)) = (flock.nest(1), start_on::<Troubled>(&flock, 1, || ()).await);
    let gate = GATE.lock();
    (0..2000).for_each(|_| bird.do_send(Ponder));
    let (status, text) = poll(|| probe(nest, "/ready"), |(_, text)| text.contains("blocked"));
    assert!(status == 200 && !text.contains(&name), "{text}");
    poll(|| api(flock.nest(0), "cluster")["problems"].to_string(), |text| text.contains(&name));
    assert_eq!(value(nest, "flock_blocked_threads"), 1.0);
    assert_eq!(
        value(nest, "flock_queued_messages") + value(nest, "flock_overloaded_total"),
        1999.0
    );
    drop(gate);
    poll(|| nest.health().problems, Vec::is_empty);
    poll(|| value(nest, "flock_thread_lag_seconds_sum worker"), |lag| *lag >= 1.0);
}
