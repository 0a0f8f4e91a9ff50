//! The commands, options, JSON and exit codes of version 0.1.8, on which scripts rely. Don't change or remove
//! anything here, in the modules, or in their JSON files. This file has the commands for nests and single birds.

mod activity;
mod jobs_and_inbox;
mod patches;
mod repairs;
#[path = "../../../../tests/compatibility/released-api/src/routes/shapes.rs"]
mod shapes;
mod transactions;

use flock_actix::nests::Policy;
use flock_actix::testing::TestFlock;
use harness::TempDir;

use crate::common::{PATIENCE, names, start_all};
use crate::fixtures::{TOKEN, file};
use crate::flockctl::diary::{note, operated, scream};
use crate::flockctl::program::{Ctl, Run};
use shapes::Shapes;

struct Script {
    ctl: Ctl,
    shapes: Shapes,
}

impl Script {
    /// Runs a command with `--json`, and checks its exit code and the shape of each line.
    #[track_caller]
    fn expect(&mut self, arguments: &str, code: i32, shape: &str) {
        let run = self.ctl.run(&format!("{arguments} --json"));
        assert_eq!(run.code, code, "{arguments}: {run:?}");
        self.check(&run, shape);
    }

    /// Like `expect`, but repeats the command until it has this code and prints these words.
    #[track_caller]
    fn wait_for(&mut self, arguments: &str, code: i32, words: &str, shape: &str) {
        let is_wanted = |run: &Run| run.code == code && run.out.contains(words);
        let run = self.ctl.until(&format!("{arguments} --json"), is_wanted);
        self.check(&run, shape);
    }

    #[track_caller]
    fn check(&mut self, run: &Run, shape: &str) {
        let text = if shape == "error" { &run.err } else { &run.out };
        assert!(shape == "event" || text.lines().count() == 1, "{run:?}");
        text.lines()
            .for_each(|line| self.shapes.check(shape, &serde_json::from_str(line).unwrap()));
    }
}

#[tokio::test]
async fn a_script_for_the_release_gets_its_json_and_exit_codes() {
    // Slow moves let a drain run out of time.
    let nest = |nest| operated(nest).policy(Policy::Majority).moves_per_second(3);
    let (mut flock, folder) = (TestFlock::with(3, nest).await, TempDir::new().unwrap());
    let (nest, shapes) = (&flock.nest(0).clone(), Shapes::of(include_str!("released.json")));
    let mut script = Script { ctl: Ctl::of(nest), shapes };
    start_all(nest, &names("user", 45)).await;
    flock.one_life_each(45, PATIENCE).await;
    for id in ["1", "2"] {
        note(nest, id, "a").await;
    }
    let (url, token) = (nest.http_address().unwrap(), file(&folder, "token", 0o600, TOKEN));
    script.wait_for("status", 0, "diary", "status");
    script.expect(&format!("nests --url http://{url} --token-file {token}"), 0, "nests");
    let search = "birds user --species counter --nest nest-1 --state running --limit 1";
    script.wait_for(search, 0, "user-", "birds");
    script.wait_for("bird diary-1", 0, "look back", "bird");

    scream(nest, "2", "out of ink").await;
    script.wait_for("status", 7, "grounded", "status");
    script.wait_for("events --level warn --bird diary-2", 0, "out of ink", "event");
    script.expect("revive diary-2", 0, "done");
    script.expect("stop diary-1 --yes", 0, "stopped");
    script.expect("delete diary-2 -y", 0, "done");
    script.expect("drain nest-2 --wait --timeout 0s", 6, "error");
    script.expect("drain nest-2 --wait", 0, "drained");
    for action in ["undrain nest-2", "drain nest-2", "rebalance"] {
        script.expect(action, 0, "done");
    }
    fail(&mut script, &folder);
    flock.kill(2).await;
    script.wait_for("forget nest-2 --yes", 0, "", "done");
    work_without_a_nest(&mut script, &folder);
    assert_eq!(script.shapes.unseen().next(), None);
}

fn fail(script: &mut Script, folder: &TempDir) {
    let wrong = format!("--token-file {}", file(folder, "wrong", 0o600, "fedcba9876543210"));
    for (arguments, code) in [
        ("forget nest-2 --yes", 1),
        ("birds --state sad", 2),
        ("bird nobody", 3),
        ("nests --url 127.0.0.1:0", 4),
        (&format!("events --follow {wrong}"), 5),
        (&format!("events -f {wrong}"), 5),
        ("delete user-0", 8),
    ] {
        script.expect(arguments, code, "error");
    }
}

fn work_without_a_nest(script: &mut Script, folder: &TempDir) {
    script.expect("key", 0, "key");
    for shell in ["bash", "zsh", "fish", "elvish", "powershell"] {
        script.expect(&format!("completions {shell}"), 0, "completions");
    }
    let old =
        file(folder, "old.db", 0o600, include_bytes!("../../stores/fixtures/format-2.sqlite"));
    script.expect(
        &format!("store export {old}.jsonl --store sqlite:{old} --flock hotel"),
        0,
        "copied",
    );
    script.ctl = script.ctl.with("FLOCK_STORE", format!("sqlite:{old}.new"));
    script.expect(&format!("store import {old}.jsonl"), 0, "copied");
    script.expect(&format!("store import {old}.jsonl --store sqlite:{old}"), 1, "error");
}
