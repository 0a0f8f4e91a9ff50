//! Runs the programs `tour`, `nest` and `birds` as a user does.

#[path = "tour/dashboard.rs"]
mod dashboard;
#[path = "tour/parts.rs"]
mod parts;
#[path = "tour/programs.rs"]
mod programs;
#[path = "tour/store.rs"]
mod store;

use std::io::{BufRead as _, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};

use serde_json::Value;

use crate::programs::{BIRDS, NEST, TempFolder, nest, wait_until};

const TOUR: &str = env!("CARGO_BIN_EXE_tour");

#[test]
fn the_tour_keeps_every_promise_and_leaves_nothing_behind() {
    let temp = TempFolder::new("whole");
    let mut tour = Command::new(TOUR);
    tour.args(["--once", "--json", "--birds", "60"]).env("TMPDIR", &temp.0);
    // A busy machine can break the one promise about time. A slow recovery would break it each time.
    let is_only_late = |output: &Output| {
        let complaints = b"Not as promised:\n  the recovery took longer than 3 s";
        output.stderr.trim_ascii_end().ends_with(complaints)
    };
    let output = (0..4).map(|_| tour.output().unwrap()).find(|output| !is_only_late(output));
    let Output { status, stdout, stderr } = output.expect("each recovery took longer than 3 s");
    let (told, figures) = (String::from_utf8(stderr).unwrap(), String::from_utf8(stdout).unwrap());
    assert!(status.success(), "{status}\n{told}\n{figures}");
    assert!(told.contains("FLOCK_TOKEN"), "the way to the dashboard's actions is missing:\n{told}");
    let figures: Value = serde_json::from_str(figures.lines().last().unwrap()).unwrap();
    for (path, expected) in [
        ("/nests", 3),
        ("/birds", 60),
        ("/calls_ok", 60),
        ("/kill/lost", 0),
        ("/kill/doubled", 0),
        ("/join/moved_between_old_nests", 0),
        ("/join/lost", 0),
        ("/join/doubled", 0),
        ("/partition/side_a", 60),
        ("/partition/side_b", 60),
        ("/partition/after_heal", 60),
        ("/partition/doubled", 0),
        ("/restart/lost", 0),
        ("/restart/doubled", 0),
        ("/restart/resumed", 60),
    ] {
        assert_eq!(figures.pointer(path), Some(&Value::from(expected)), "{path} in {figures}");
    }
    for path in ["/started_ms", "/kill/recovered_ms", "/kill/resumed", "/join/moved"] {
        assert!(figures.pointer(path).is_some_and(Value::is_u64), "{path} in {figures}");
    }
    assert_eq!(figures.pointer("/share").and_then(Value::as_object).map(|s| s.len()), Some(3));
    wait_until("all nests to end", || !pids(&told).iter().any(|pid| runs(*pid)));
    assert_eq!(temp.entries(), Vec::<PathBuf>::new());
}

#[test]
fn no_nest_survives_a_killed_tour() {
    let temp = TempFolder::new("killed");
    let (mut tour, nests) = tour_with_three_nests(&temp.0);
    // The tour itself may already have killed the second nest.
    assert!(runs(nests[0]) && runs(nests[2]));
    // After SIGKILL the tour can't clean up, so its nests have to do the cleanup.
    tour.kill().unwrap();
    tour.wait().unwrap();
    wait_until("all nests to end", || !nests.iter().any(|pid| runs(*pid)));
    wait_until("the folder to be removed", || temp.entries().is_empty());
}

#[test]
fn an_interrupted_tour_ends_its_nests() {
    let temp = TempFolder::new("interrupted");
    let (mut tour, nests) = tour_with_three_nests(&temp.0);
    let interrupt = Command::new("kill").args(["-INT", &tour.id().to_string()]).status().unwrap();
    assert!(interrupt.success());
    assert_eq!(tour.wait().unwrap().code(), Some(130));
    wait_until("all nests to end", || !nests.iter().any(|pid| runs(*pid)));
    assert_eq!(temp.entries(), Vec::<PathBuf>::new());
}

#[test]
fn a_wrong_command_line_is_refused_with_a_hint() {
    for program in [TOUR, NEST, BIRDS] {
        let refused = Command::new(program).arg("--nonsense").output().unwrap();
        assert_eq!(refused.status.code(), Some(2), "{program}");
        let told = String::from_utf8(refused.stderr).unwrap();
        assert!(told.contains("--nonsense") && told.contains("--help"), "{told}");
        let help = Command::new(program).arg("--help").output().unwrap();
        assert_eq!(help.status.code(), Some(0), "{program}");
        assert!(String::from_utf8(help.stdout).unwrap().contains("usage:"), "{program}");
    }
}

/// Users have these options in their scripts. If an option is renamed, its old name must keep
/// working.
#[test]
fn every_option_that_was_ever_released_is_accepted() {
    const JOIN: &str = "--join 127.0.0.1:0 --join 127.0.0.1:0";
    for (program, options) in [
        (TOUR, "--once --json --birds 60"),
        (NEST, "--listen 127.0.0.1:0 --name nest-1 --weight 0 --store x.db"),
        (NEST, JOIN),
        (BIRDS, JOIN),
        (BIRDS, "start 100"),
        (BIRDS, "call 100"),
        (BIRDS, "whereis user-0001"),
        (BIRDS, "stop user-0001"),
    ] {
        for help in ["--help", "-h"] {
            // Put the help flag last. Arguments are parsed in order, so the program prints its help
            // and succeeds only if it has accepted all the other arguments.
            let words = options.split(' ').chain([help]);
            let Output { status, stderr, .. } = Command::new(program).args(words).output().unwrap();
            let told = String::from_utf8_lossy(&stderr);
            assert!(status.success(), "{program} {options}: {told}");
        }
    }
}

#[test]
fn birds_are_started_called_found_and_stopped_from_a_command_line() {
    let temp = TempFolder::new("by-hand");
    let store = temp.0.join("store.db");
    let store = store.to_str().unwrap();
    let (_one, address) = nest(&["--listen", "127.0.0.1:0", "--store", store], None);
    let words = ["--listen", "127.0.0.1:0", "--name", "visitor", "--weight", "0", "--store", store];
    let (_other, other) = nest(&[&words[..], &["--join", &address]].concat(), None);
    let birds = |words: &[&str]| {
        let mut birds = Command::new(BIRDS);
        birds.args(["--join", &address, "--join", &other]).args(words).env_remove("FLOCK_KEY");
        let Output { status, stdout, stderr } = birds.output().unwrap();
        let told = String::from_utf8(stdout).unwrap() + &String::from_utf8(stderr).unwrap();
        (status.code(), told)
    };
    for (words, status, expected) in [
        (["start", "3"], 0, "3 of 3 tickers started"),
        (["call", "3"], 0, "3 of 3 tickers answered"),
        (["whereis", "user-0002"], 0, &*format!("user-0002 lives at {address}")),
        (["stop", "user-0002"], 0, "user-0002 is stopped"),
        (["whereis", "user-0002"], 1, "user-0002: no such bird"),
        (["call", "3"], 1, "2 of 3 tickers answered"),
    ] {
        let (code, told) = birds(&words);
        assert!(code == Some(status) && told.contains(expected), "{words:?}: {code:?}, {told}");
    }
}

#[test]
fn with_a_key_in_its_environment_a_nest_lets_in_only_birds_that_have_it() {
    let temp = TempFolder::new("keyed");
    let store = temp.0.join("store.db");
    let key = flock_actix::nests::ClusterKey::generate().unwrap().reveal();
    let store = store.to_str().unwrap();
    let (_nest, address) = nest(&["--listen", "127.0.0.1:0", "--store", store], Some(&key));
    let start = || {
        let mut birds = Command::new(BIRDS);
        birds.args(["--join", &address, "start", "5"]).env_remove("FLOCK_KEY");
        birds
    };
    let Output { status, stderr, .. } = start().output().unwrap();
    let told = String::from_utf8(stderr).unwrap();
    assert!(!status.success(), "{told}");
    assert!(told.contains("it has a key, and this nest has none"), "{told}");
    let Output { status, stdout, stderr } = start().env("FLOCK_KEY", &key).output().unwrap();
    let told = String::from_utf8(stdout).unwrap() + &String::from_utf8(stderr).unwrap();
    assert!(status.success() && told.contains('5'), "{told}");
}

/// Starts a tour and waits until its three nests run. Returns the tour's process and the process
/// ids of the nests.
fn tour_with_three_nests(temp: &Path) -> (Child, Vec<u32>) {
    let mut tour = Command::new(TOUR);
    tour.args(["--once", "--json", "--birds", "60"]).env("TMPDIR", temp);
    tour.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::piped());
    let mut tour = tour.spawn().unwrap();
    let mut told = BufReader::new(tour.stderr.take().unwrap());
    let mut text = String::new();
    while pids(&text).len() < 3 {
        assert!(told.read_line(&mut text).unwrap() > 0, "the tour ended early:\n{text}");
    }
    // Keep reading: if the pipe fills up, the tour blocks.
    std::thread::spawn(move || std::io::copy(&mut told, &mut std::io::sink()));
    (tour, pids(&text))
}

/// The process ids in lines such as "nest-1: process 123 listens on …".
fn pids(told: &str) -> Vec<u32> {
    let after = told.lines().filter_map(|line| line.split_once(": process "));
    after.filter_map(|(_, rest)| rest.split(' ').next()?.parse().ok()).collect()
}

/// Whether the process is running. Zombie processes don't count.
fn runs(pid: u32) -> bool {
    if !cfg!(target_os = "linux") {
        let ps = Command::new("ps").args(["-o", "stat=", "-p", &pid.to_string()]).output().unwrap();
        return ps.status.success() && !ps.stdout.contains(&b'Z');
    }
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
    status.lines().any(|line| line.starts_with("State:") && !line.contains('Z'))
}
