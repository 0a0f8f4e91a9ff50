//! Patches, `each`, and the pause of a store.

#[path = "../../../../../tests/compatibility/released-api/src/species/stall.rs"]
mod stall;

use flock_actix::Flock;
use flock_actix::watching::Problem;
use harness::TempDir;
use serde_json::{Value, json};

use self::stall::{Stall, StallCalls as _, claim_by_id, open, rent, stall};
use crate::common::PATIENCE;
use crate::fixtures::{TOKEN, file};
use crate::flockctl::program::Ctl;
use crate::flockctl::released::{Script, Shapes};
use crate::flockctl::stores::{path, sqlite};

#[tokio::test]
async fn a_script_for_the_release_gets_its_json_and_exit_codes() {
    let folder = TempDir::new().unwrap();
    let store = sqlite(&folder, "market.db");
    let nest = market(&store).await;
    for (id, sign) in [(1, "Tea"), (2, "Jam"), (3, "Figs"), (4, "Nuts")] {
        assert_eq!(open(&nest, id, sign).await, Ok(()));
    }
    let shapes = Shapes::of(include_str!("patches.json"));
    let mut script = Script { ctl: Ctl::of(&nest), shapes };
    patch(&mut script, &nest).await;
    change_each(&mut script, &nest, &folder).await;
    remove_each(&mut script, &nest, &folder).await;

    script.expect(r#"call stall-9 raise {"cents":1} --if-exists"#, 3, "error");
    script.expect(r#"call stall-9 raise {"cents":1} --yes"#, 0, "call");
    script.expect(r#"call stall-9 raise {"cents":1} --if-exists -y"#, 0, "call");
    script.wait_for("status", 0, r#""Raise""#, "status");
    stall(&nest, 1).sweep().deadline(PATIENCE).await.unwrap();
    script.wait_for("failing", 0, "north", "failing");

    script.expect(&format!("store pause --store {store} --yes"), 1, "error");
    nest.leave().await.unwrap();
    for (command, is_paused) in [("pause -y", true), ("resume --yes", false)] {
        script.expect(&format!("store {command} --store {store}"), 0, "paused");
        let nest = market(&store).await;
        assert_eq!(nest.health().problems.contains(&Problem::WorkPaused), is_paused);
        nest.leave().await.unwrap();
    }
    assert_eq!(script.shapes.unseen().next(), None);
}

async fn market(store: &str) -> Flock {
    let nest = Flock::builder("market").store(store).species::<Stall>();
    nest.http("127.0.0.1:0").http_token(TOKEN).local().await.unwrap()
}

async fn patch(script: &mut Script, nest: &Flock) {
    let patch = r#"patch stall-1 {"rent":700} --reason T-1"#;
    script.expect(&format!("{patch} --dry-run"), 0, "patch");
    script.expect(patch, 8, "error");
    assert_eq!(rent(nest, 1).await, 500);
    script.expect(&format!("{patch} --yes"), 0, "patch");
    assert_eq!(rent(nest, 1).await, 700);
    script.expect(
        r#"patch stall-1 {"rent":800} --expect {"rent":500} --reason T-1 -y"#,
        1,
        "error",
    );
    assert_eq!(rent(nest, 1).await, 700);
    script.expect("patch stall-1 4 --map prices --entry tea --reason T-2 -y", 0, "patch");
    assert_eq!(stall(nest, 1).price("tea".into()).deadline(PATIENCE).await, Ok(Some(4)));
    script.expect(r#"patch stall-9 {"rent":700} --reason T-3 --yes"#, 3, "error");
}

async fn change_each(script: &mut Script, nest: &Flock, folder: &TempDir) {
    let progress = |name| format!("--progress {}", path(folder, name));
    let rise = r#"call raise {"cents":50} --species stall --rate 1000"#;
    script.each(&format!("{rise} --dry-run"), 0, &[], [4, 0]);
    script.each(&format!("{rise} {} --yes", progress("rise.run")), 0, &[], [4, 0]);
    assert_eq!(rent(nest, 2).await, 550);

    let list = "stall,patch\nstall-2,\"{\"\"rent\"\":600}\"\nstall-9,{}\n";
    let list = file(folder, "rents.csv", 0o600, list);
    let patch = format!("patch @patch --reason T-4 --from {list} --column stall");
    script.each(&format!("{patch} --dry-run"), 7, &["difference", "failure"], [1, 1]);
    script.each(&format!("{patch} {} -y", progress("rents.run")), 7, &["failure"], [1, 1]);
    script.each(&format!("resume {}", progress("rents.run")), 7, &["failure"], [1, 1]);
    assert_eq!(rent(nest, 2).await, 600);

    let patch = r#"patch {"rent":650} --expect {"rent":600} --reason T-5"#;
    let list = file(folder, "second", 0o600, "stall-2\n");
    script.each(&format!("{patch} --from {list} {} -y", progress("second.run")), 0, &[], [1, 0]);
    assert_eq!(rent(nest, 2).await, 650);
}

async fn remove_each(script: &mut Script, nest: &Flock, folder: &TempDir) {
    for id in [3, 4] {
        claim_by_id(nest, id).await;
    }
    for (action, id, lines) in [("delete", 2, &[][..]), ("erase", 3, &["claims"])] {
        let list = file(folder, action, 0o600, format!("stall-{id}\n"));
        script.each(&format!("{action} --from {list} --progress {list}.run -y"), 0, lines, [1, 0]);
        assert_eq!(rent(nest, id).await, 0);
    }
    script.expect("erase stall-4 --yes", 0, "erase");
}

impl Script {
    /// Runs `each`, which prints lines of these shapes, and then its totals.
    #[track_caller]
    fn each(&mut self, arguments: &str, code: i32, shapes: &[&str], [done, failed]: [u64; 2]) {
        let run = self.ctl.run(&format!("each {arguments} --json"));
        let lines: Vec<Value> =
            run.out.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
        assert_eq!((run.code, lines.len()), (code, shapes.len() + 1), "{arguments}: {run:?}");
        for (shape, line) in shapes.iter().chain(&["totals"]).zip(&lines) {
            self.shapes.check(shape, line);
        }
        let totals = &lines[shapes.len()];
        assert_eq!([&totals["done"], &totals["failed"]], [&json!(done), &json!(failed)], "{run:?}");
    }
}
