//! Nests that are killed with SIGKILL.

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;
use std::process::Stdio;
use std::time::{Duration, Instant};

use flock_tests::protocol::Orders;
use flock_tests::{Nests, eventually, names};
use harness::Core;

use crate::NEST;
use crate::time::{PATIENCE, once_in_time, within};

/// Flock promises that all birds answer again within this time.
const RECOVERY: Duration = Duration::from_secs(3);

#[test]
fn after_kill_9_of_one_nest_of_three_all_birds_answer_again_and_a_restart_takes_only_its_share() {
    once_in_time(kill_and_restart_one_nest_of_three);
}

fn kill_and_restart_one_nest_of_three() -> Result<(), String> {
    let birds = names(400);
    // This test uses a key, as real deployments should. The other tests in this file use none.
    let mut nests = Nests::keyed(NEST, 3);
    let nest = nests.nest("nest-1").address().to_owned();
    assert_eq!(
        hello_without_a_key(&nest),
        [3, 0, 0, 0, 1, 6, 1],
        "the nest must refuse a connection without the key"
    );
    nests.start("nest-0", &birds);
    let homes = nests.one_life_each(&birds, PATIENCE);
    let before = nests.all_answer(&birds, PATIENCE);

    nests.kill("nest-2");
    let killed = Instant::now();
    let after = nests.all_answer(&birds, PATIENCE);
    let took = killed.elapsed();
    assert_eq!(nests.doubled(), [""; 0]);
    nests.one_life_each(&birds, PATIENCE);
    let stayed: BTreeMap<_, _> =
        before.iter().filter(|(bird, _)| homes[*bird] != "nest-2").collect();
    let moved = birds.len() - stayed.len();
    assert!(moved > birds.len() / 10, "nest-2 ran only {moved} birds");
    assert!(
        stayed.iter().all(|(bird, voice)| after[*bird] == **voice),
        "a bird on another nest was restarted"
    );

    nests.join("nest-2");
    nests.agree();
    assert_eq!(nests.doubled(), [""; 0]);
    assert_eq!(nests.one_life_each(&birds, PATIENCE), homes);
    let again = nests.all_answer(&birds, PATIENCE);
    assert!(
        stayed.iter().all(|(bird, voice)| again[*bird] == **voice),
        "a bird on another nest was restarted"
    );
    within(RECOVERY, took, "the recovery")
}

/// Starts an unencrypted handshake, and returns the nest's reply.
fn hello_without_a_key(nest: &str) -> Vec<u8> {
    let mut stream = TcpStream::connect(nest).expect("cannot connect to the nest");
    stream.write_all(&[2, 0, 0, 0, 1, 1]).expect("cannot send the hello");
    let mut answer = Vec::new();
    let _ = stream.read_to_end(&mut answer);
    answer
}

#[test]
fn a_kill_9_leaves_no_caller_waiting_for_its_deadline() {
    let _core = Core::take();
    let birds = names(100);
    let mut nests = Nests::of(NEST, 3);
    nests.start("nest-0", &birds);
    let callers = ["nest-0", "nest-1"];
    for _ in 0..5 {
        nests.load(&callers, &birds);
        nests.kill("nest-2");
        nests.agree();
        nests.one_life_each(&birds, PATIENCE);
        let load = nests.quiet(&callers);
        println!("{} calls answered, {} failed", load.answered, load.failed.len());
        let broken = |failed: &&String| failed.contains("the connection broke");
        assert_eq!(load.failed.iter().filter(broken).count(), load.failed.len(), "{load:?}");
        nests.join("nest-2");
        nests.agree();
        nests.one_life_each(&birds, PATIENCE);
    }
}

#[test]
fn after_kill_9_of_one_nest_of_two_the_last_one_runs_all_birds() {
    let birds = names(200);
    once_in_time(|| {
        let mut nests = Nests::of(NEST, 2);
        nests.start("nest-1", &birds);
        nests.kill("nest-1");
        let killed = Instant::now();
        nests.all_answer(&birds, PATIENCE);
        let took = killed.elapsed();
        nests.one_life_each(&birds, PATIENCE);
        nests.agree();
        within(RECOVERY, took, "the recovery")
    });
}

#[test]
fn twenty_restarts_under_one_name_leave_one_member() {
    let birds = names(60);
    let mut nests = Nests::of(NEST, 3);
    nests.start("nest-0", &birds);
    let homes = nests.one_life_each(&birds, PATIENCE);
    for _ in 0..20 {
        nests.kill("nest-2");
        nests.join("nest-2");
    }
    nests.agree();
    // A bird that moves back between two calls answers from two instances.
    eventually(PATIENCE, || {
        (nests.homes(&birds)? == homes).then_some(()).ok_or("birds are still away".to_owned())
    });
    nests.all_answer(&birds, PATIENCE);
    nests.one_life_each(&birds, PATIENCE);
}

#[test]
fn a_bird_outlives_the_process_that_started_it() {
    let birds = names(60);
    let mut nests = Nests::of(NEST, 2);
    // The nest `guest` has weight 0, so the birds that it starts all hatch on other nests.
    let seeds = vec![nests.nest("nest-0").address().into()];
    nests.join_by("guest", seeds, 0);
    nests.agree();
    nests.start("guest", &birds);
    let before = nests.all_answer(&birds, PATIENCE);
    nests.kill("guest");
    assert_eq!(nests.all_answer(&birds, PATIENCE), before);
    nests.agree();
    assert_eq!(nests.all_answer(&birds, PATIENCE), before);
}

#[test]
fn a_nest_ends_with_the_test_that_started_it() {
    let orders = Orders::on_loopback("orphan", Vec::new());
    let mut nest = std::process::Command::new(NEST)
        .arg(serde_json::to_string(&orders).expect("cannot encode the orders"))
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .expect("cannot run the nest");
    let mut hello = String::new();
    let stdout = nest.stdout.take().expect("no standard output");
    let read = BufReader::new(stdout).read_line(&mut hello);
    // Close the nest's standard input, as the system does when a test process is killed.
    drop(nest.stdin.take());
    let ended = || match nest.try_wait() {
        Ok(Some(_)) => Ok(()),
        other => Err(format!("{other:?}")),
    };
    eventually(PATIENCE, ended);
    assert!(read.is_ok_and(|read| read > 0), "the nest didn't start");
}
