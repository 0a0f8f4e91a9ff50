//! The program `search`.

use std::process::Command;

/// Takes the place of `story`, and fails in a different way for each of the seeds 2, 3 and 4.
const FAILING: &str = "--story tests/simulator/failing-story";

/// Runs `search`, and returns its exit status and its output. Repeated spaces in the output are collapsed.
fn search(arguments: &str) -> (Option<i32>, String) {
    let output = Command::new(env!("CARGO_BIN_EXE_search"))
        .current_dir(env!("CARGO_MANIFEST_DIR"))
        .args(arguments.split(' '))
        .output()
        .expect("`search` runs");
    let text = String::from_utf8([output.stdout, output.stderr].concat()).expect("it prints text");
    let lines = text.lines().map(|line| line.split_whitespace().collect::<Vec<_>>().join(" "));
    (output.status.code(), lines.collect::<Vec<_>>().join("\n"))
}

/// The kinds that the usage text lists.
fn offered_kinds() -> Vec<String> {
    let (_, usage) = search("--help");
    let groups = usage.lines().filter_map(|line| line.split_once(" stands for: "));
    groups.flat_map(|(_, kinds)| kinds.split(' ')).map(str::to_owned).collect()
}

#[test]
#[ignore = "starts processes"]
fn even_the_shortest_search_runs_every_kind() {
    let (status, text) = search("--for 0s --first 1 --patience 1h");
    assert_eq!(status, Some(0), "{text}");
    // The last line has the final totals. Earlier progress lines have the same format.
    let totals = text.lines().last().unwrap_or_default();
    let kinds = offered_kinds();
    assert!(totals.starts_with(&format!("0 of {} scenarios", kinds.len())), "{text}");
    for kind in kinds {
        assert!(text.contains(&format!("\n{kind} 1 0 ")), "{kind} must run once: {text}");
    }
}

#[test]
#[ignore = "starts processes"]
fn a_search_goes_on_after_a_violation_and_a_crash() {
    let (status, text) = search(&format!("{FAILING} work demand --first 1 --seeds 3"));
    assert_eq!(status, Some(1), "{text}");
    for expected in [
        "FAILED: work, seed 2: I1 is violated",
        "demand 3 2",
        "work 3 2",
        "4 of 6 scenarios",
        "to replay: tests/simulator/failing-story 2 --work",
        "to replay: tests/simulator/failing-story 3 --core demand",
    ] {
        assert!(text.contains(expected), "{expected}: {text}");
    }
}

#[test]
#[ignore = "starts processes"]
fn a_scenario_that_hangs_has_failed() {
    let (status, text) = search(&format!("{FAILING} core --first 4 --seeds 1 --patience 50ms"));
    assert_eq!(status, Some(1), "{text}");
    assert_eq!(text.matches("didn't end within 50ms").count(), 6, "{text}");
}

#[test]
#[ignore = "starts processes"]
fn each_search_has_fresh_seeds() {
    let first_seed = || {
        let (_, text) = search(&format!("{FAILING} work --for 50ms"));
        text.split(' ').find_map(|word| word.parse::<u64>().ok())
    };
    assert_ne!(first_seed(), first_seed());
}

#[test]
#[ignore = "starts processes"]
fn a_search_that_cannot_run_does_not_pass() {
    for arguments in ["core", "wrok --for 1s", "--for 5", "--seeds 0", "--seeds 1 --story ./none"] {
        let (status, text) = search(arguments);
        assert_eq!(status, Some(2), "{arguments}: {text}");
    }
}
