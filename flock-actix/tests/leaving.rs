//! Tests `leave` in two cases: no other nest can take the birds, or the caller stops waiting for
//! the result.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use crate::common::*;
use actix::prelude::*;
use flock_actix::calls::CallError;
use flock_actix::nests::Departure;
use flock_actix::requests::RequestError;
use flock_actix::testing::TestFlock;
use flock_actix::{Bird, Flock, Hatching, bird};
use serde::{Deserialize, Serialize};

/// A bird that increments a counter in `STOPPED` when actix calls its `stopped()`.
struct Clerk(&'static AtomicUsize);

/// A message that the bird answers after the given delay.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "()")]
struct Work(Duration);

/// A message that makes the bird call another bird after a while. The answer is the result of that
/// call.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "String")]
struct AskLater(flock_actix::BirdRef<Clerk>);

static STOPPED: [AtomicUsize; 3] = [const { AtomicUsize::new(0) }; 3];

impl Actor for Clerk {
    type Context = Context<Self>;

    fn stopped(&mut self, _: &mut Context<Self>) {
        self.0.fetch_add(1, Ordering::SeqCst);
    }
}

impl Bird for Clerk {
    /// The index of the bird's counter in `STOPPED`.
    type Args = usize;

    async fn hatch(counted: usize, _: &Hatching) -> anyhow::Result<Self> {
        Ok(Self(&STOPPED[counted]))
    }
}

bird!(Clerk as "clerk" { Work, AskLater });

impl Handler<Work> for Clerk {
    type Result = ResponseFuture<()>;

    fn handle(&mut self, Work(span): Work, _: &mut Context<Self>) -> Self::Result {
        Box::pin(tokio::time::sleep(span))
    }
}

impl Handler<AskLater> for Clerk {
    type Result = ResponseActFuture<Self, String>;

    fn handle(&mut self, AskLater(other): AskLater, _: &mut Context<Self>) -> Self::Result {
        let ask = async move {
            tokio::time::sleep(Duration::from_millis(200)).await;
            format!("{:?}", other.send(Work(Duration::ZERO)).await)
        };
        Box::pin(ask.into_actor(self))
    }
}

/// Waits until the bird has started handling all previously sent calls.
async fn have_begun(clerk: &flock_actix::BirdRef<Clerk>) {
    assert_eq!(clerk.send(Work(Duration::ZERO)).await, Ok(()));
}

#[simulated::test]
async fn a_nest_that_has_left_refuses_requests_and_ends_its_events() {
    let nest = up(lone("left")).await;
    let nests = nest.nests().await;
    assert!(
        matches!(&nests[..], [only] if only.me && only.state == flock_actix::nests::NestState::Up)
    );
    let mut events = nest.events();
    nest.leave().await.expect("it leaves");
    assert_eq!(nest.stop("robin").await, Err(RequestError::Closed));
    wait_until("the router is closed", async || !nest.router().connected()).await;
    in_time(async { while events.recv().await.is_some() {} }).await;
}

#[tokio::test]
async fn dropping_the_last_handle_closes_the_port() {
    let nest = up(lone("dropped")).await;
    let address = nest.address().expect("an address");
    drop(nest.clone());
    assert!(std::net::TcpStream::connect(address).is_ok());
    drop(nest);
    wait_until("the port is closed", async || std::net::TcpStream::connect(address).is_err()).await;
}

#[simulated::test]
async fn all_birds_of_a_nest_alone_finish_their_calls_and_stop_before_its_leave_returns() {
    let nest = Flock::builder("alone").species::<Clerk>().workers(2).local().await.expect("up");
    let clerks = names("clerk", 100).into_iter().map(|name| (name, 0));
    let clerks = nest.start_many::<Clerk>(clerks).await.into_result().expect("all start");
    let work = clerks[0].send(Work(Duration::from_millis(500))).at_once();
    // The late call makes this bird hatch and stop a second time, so it doesn't count in `STOPPED[0]`.
    let asked = nest.start::<Clerk>("asked", 1).await.expect("it starts");
    let asks = clerks[1].send(AskLater(asked)).at_once();
    for clerk in &clerks[..2] {
        have_begun(clerk).await;
    }
    let left = in_time(nest.leave()).await.expect("it leaves");
    assert_eq!(left.left_behind.len(), 101, "no other nest took the birds");
    assert_eq!(STOPPED[0].load(Ordering::SeqCst), 100);
    assert_eq!(work.await, Ok(()), "calls in progress are finished");
    assert_eq!(asks.await, Ok("Ok(())".into()), "birds can call each other until all have ended");
    assert_eq!(clerks[2].send(Work(Duration::ZERO)).await, Err(CallError::Leaving));
}

#[actix::test]
async fn a_leave_continues_without_its_caller_and_every_caller_gets_the_outcome() {
    let flock = TestFlock::with(2, |nest| nest.species::<Clerk>()).await;
    let (_, clerk) = start_on::<Clerk>(&flock, 0, || 1).await;
    let work = clerk.send(Work(Duration::from_millis(300))).at_once();
    have_begun(&clerk).await;
    let nest = flock.nest(0);
    let address = nest.address().expect("an address");
    assert!(at_once(nest.leave()).is_none(), "the leave takes longer");
    let closed = || async { std::net::TcpStream::connect(address).is_err() };
    flock.eventually(PATIENCE, closed).await;
    assert_eq!(work.await, Ok(()));
    let (one, other) = in_time(async { tokio::join!(nest.leave(), nest.leave()) }).await;
    assert_eq!((one, other), (Ok(Departure::default()), Ok(Departure::default())));
}

#[actix::test]
async fn a_leave_returns_on_one_of_the_nests_own_threads() {
    let nest = Flock::builder("within").species::<Clerk>().local().await.expect("up");
    let thread = nest.arbiters().into_iter().next().expect("a thread");
    let (tell, told) = tokio::sync::oneshot::channel();
    let leaver = nest.clone();
    thread.spawn(async move {
        let _ = tell.send(leaver.leave().await);
    });
    assert_eq!(in_time(told).await, Ok(Ok(Departure::default())));
    assert_eq!(in_time(nest.leave()).await, Ok(Departure::default()));
}

#[simulated::test]
async fn a_leave_fails_if_the_nest_is_shut_down_first() {
    let flock = TestFlock::with(2, |nest| nest.species::<Clerk>()).await;
    let (_, clerk) = start_on::<Clerk>(&flock, 0, || 2).await;
    let _work = clerk.send(Work(PATIENCE)).at_once();
    let (mut flock, nest) = (flock, clerk);
    let leaver = flock.nest(0).clone();
    let leave = actix::spawn(async move { leaver.leave().await });
    tokio::time::sleep(Duration::from_millis(20)).await;
    flock.kill(0).await;
    assert_eq!(in_time(leave).await.expect("no panic"), Err(RequestError::Closed));
    drop(nest);
}

#[simulated::test]
async fn the_longest_drain_timeout_lets_a_name_be_used_again() {
    let nest = Flock::builder("patient").species::<Clerk>().drain_timeout(Duration::MAX);
    let nest = nest.local().await.expect("up");
    for _ in 0..2 {
        let clerk = nest.start::<Clerk>("clerk", 2).await.expect("the name is free");
        let work = clerk.send(Work(Duration::from_millis(50))).at_once();
        assert_eq!(
            clerk.send(Work(Duration::ZERO)).await,
            Ok(()),
            "the message before is being handled"
        );
        nest.stop("clerk").await.expect("it stops");
        assert_eq!(work.await, Ok(()));
    }
}

/// What the test below does in its child process, to which it sends signals.
#[cfg(unix)]
async fn wait_for_a_signal_and_go_on() {
    let nest = Flock::builder("signalled").local().await.expect("up");
    // The first poll installs the handlers. A signal before that would end the process.
    let mut running = std::pin::pin!(nest.run_until_signal());
    assert!(at_once(&mut running).is_none(), "no signal has come yet");
    println!("up");
    running.await.expect("it leaves");
    println!("left");
    std::future::pending::<()>().await;
}

#[cfg(unix)]
#[test]
#[ignore = "starts processes"]
fn the_next_signal_after_run_until_signal_ends_the_process() {
    use std::io::{BufRead as _, BufReader};
    use std::os::unix::process::ExitStatusExt as _;
    use std::process::{Command, Stdio};

    const IS_CHILD: &str = "WAITS_FOR_SIGNALS";
    if std::env::var_os(IS_CHILD).is_some() {
        return System::new().block_on(wait_for_a_signal_and_go_on());
    }
    let test = "leaving::the_next_signal_after_run_until_signal_ends_the_process";
    let mut process = Command::new(std::env::current_exe().expect("the path of this program"))
        .args(["--exact", test, "--ignored", "--nocapture"])
        .env(IS_CHILD, "1")
        .stdout(Stdio::piped())
        .spawn()
        .expect("it starts");
    let mut lines = BufReader::new(process.stdout.take().expect("a pipe")).lines();
    for word in ["up", "left"] {
        let said = lines.find(|line| line.as_ref().is_ok_and(|line| line.ends_with(word)));
        assert!(said.is_some(), "the output lacks {word:?}");
        let told = Command::new("kill").args(["-TERM", &process.id().to_string()]).status();
        assert!(told.expect("`kill` runs").success());
    }
    let ended = process.wait().expect("a status");
    assert_eq!(ended.signal(), Some(15), "{ended}");
}
