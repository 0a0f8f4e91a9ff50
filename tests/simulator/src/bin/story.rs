//! Runs one random scenario for real nests on simulated hosts. `story SEED` prints its trace. With
//! `--json` it prints the results and a digest of the trace as one line of JSON. With `--keyed` the
//! nests have a key, so their links are encrypted. The exit status is 1 if an invariant was
//! violated.

use std::io::Write as _;
use std::process::ExitCode;

use flock_simulator::{ScenarioResult, replay, replay_keyed, run_scenario, run_with_key};
use serde_json::json;

fn main() -> ExitCode {
    let words: Vec<String> = std::env::args().skip(1).collect();
    let (options, seeds): (Vec<_>, Vec<_>) = words.iter().partition(|word| word.starts_with("--"));
    let given = |option: &str| options.iter().any(|it| *it == option);
    let (in_json, keyed) = (given("--json"), given("--keyed"));
    let known = options.iter().all(|it| ["--json", "--keyed"].contains(&it.as_str()));
    let Some(seed) =
        seeds.first().and_then(|seed| seed.parse().ok()).filter(|_| known && seeds.len() == 1)
    else {
        eprintln!("usage: story SEED [--json] [--keyed]");
        return ExitCode::from(2);
    };
    let told = if keyed { run_with_key(seed) } else { run_scenario(seed) };
    if in_json {
        let ScenarioResult { did, broken, millis, .. } = &told;
        let trace = format!("{:016x}", told.digest());
        println!("{}", json!({ "did": did, "broken": broken, "millis": millis, "trace": trace }));
    } else {
        // Ignore write errors: a reader such as `head` may have closed the pipe.
        let _ = std::io::stdout().write_all(told.trace.as_bytes());
    }
    match told.broken {
        None => ExitCode::SUCCESS,
        Some(broken) => {
            let again = if keyed { replay_keyed(seed) } else { replay(seed) };
            eprintln!("seed {seed}: {broken}\n  {again}");
            ExitCode::FAILURE
        }
    }
}
