//! Runs one random scenario. It prints the trace of real nests, or the script of the core simulator.
//! The exit status is 1 if an invariant was violated.

mod of_core;

use std::io::Write as _;
use std::process::ExitCode;

use flock_simulator::{
    BUGS, Counts, ScenarioResult, run_absence_scenario, run_addition_scenario, run_column_scenario,
    run_delivery_scenario, run_deploy_scenario, run_heal_scenario, run_ledger_scenario,
    run_recipient_scenario, run_rush_scenario, run_scenario, run_tenant_scenario,
    run_transaction_scenario, run_with_key, run_with_lingering_birds, run_work_scenario,
};
use serde_json::json;

const USAGE: &str = "\
usage: story SEED [--keyed | --awake | --work [BUG] | --deploys | --columns | --additions | --tenants | --ledgers | --heals | --absences | --recipients | --delivery | --rush | --transactions] [--json]
       story SEED --core KIND [--shrink]
  --keyed    the nests have a key, so their links are encrypted
  --awake    durable birds stay awake, through a restore, lost commits and rivals
  --work     a scenario with methods, jobs, views and deploys; the nests have the planted bug BUG
  --deploys  a scenario in which no call and no query may fail in a deploy or a rollback
  --columns  a scenario in which a table and a view gain columns
  --additions
             a scenario with a release that adds fields and a method
  --tenants  a scenario with limits, reports and waiters
  --ledgers  a scenario with logs and an inbox
  --heals    a scenario with state in memory, and sessions that watch it
  --absences a scenario with tables that expect players
  --recipients
             a scenario with recipients and groups
  --delivery a scenario in which each cast must arrive once and in order
  --rush     a scenario with more calls than the store can take
  --transactions
             a scenario with transactions across birds
  --json     prints the results and a digest of the trace as one line of JSON
  --core     a scenario of the core simulator: small, mixed, restless, thawing, demand or builds
  --shrink   reduces its script to the lines that the failure needs";

fn main() -> ExitCode {
    let words: Vec<String> = std::env::args().skip(1).collect();
    let in_json = words.iter().any(|word| word == "--json");
    let words: Vec<&str> =
        words.iter().map(String::as_str).filter(|word| *word != "--json").collect();
    let seed = words.first().and_then(|word| word.parse().ok());
    let bug_named =
        |name: &str| BUGS.iter().map(|planted| planted.bug).find(|bug| format!("{bug:?}") == name);
    match (seed, words.get(1..).unwrap_or_default()) {
        (Some(seed), []) => tell(&run_scenario(seed), in_json),
        (Some(seed), ["--keyed"]) => tell(&run_with_key(seed), in_json),
        (Some(seed), ["--awake"]) => tell(&run_with_lingering_birds(seed), in_json),
        (Some(seed), ["--deploys"]) => tell(&run_deploy_scenario(seed, None), in_json),
        (Some(seed), ["--columns"]) => tell(&run_column_scenario(seed, None), in_json),
        (Some(seed), ["--additions"]) => tell(&run_addition_scenario(seed, None), in_json),
        (Some(seed), ["--tenants"]) => tell(&run_tenant_scenario(seed, None), in_json),
        (Some(seed), ["--ledgers"]) => tell(&run_ledger_scenario(seed, None), in_json),
        (Some(seed), ["--heals"]) => tell(&run_heal_scenario(seed), in_json),
        (Some(seed), ["--absences"]) => tell(&run_absence_scenario(seed, None), in_json),
        (Some(seed), ["--recipients"]) => tell(&run_recipient_scenario(seed), in_json),
        (Some(seed), ["--delivery"]) => tell(&run_delivery_scenario(seed), in_json),
        (Some(seed), ["--rush"]) => tell(&run_rush_scenario(seed, None), in_json),
        (Some(seed), ["--transactions"]) => tell(&run_transaction_scenario(seed, None), in_json),
        (Some(seed), ["--work"]) => tell(&run_work_scenario(seed, None), in_json),
        (Some(seed), ["--work", name]) if let Some(bug) = bug_named(name) => {
            tell(&run_work_scenario(seed, Some(bug)), in_json)
        }
        (Some(seed), ["--core", kind, rest @ ..])
            if !in_json
                && matches!(rest, [] | ["--shrink"])
                && let Some(story) = of_core::story(kind, seed) =>
        {
            of_core::tell(story, !rest.is_empty())
        }
        _ => {
            eprintln!("{USAGE}\nbugs: {:?}", BUGS.map(|planted| planted.bug));
            ExitCode::from(2)
        }
    }
}

fn tell(result: &ScenarioResult<impl Counts>, in_json: bool) -> ExitCode {
    let ScenarioResult { did, broken, millis, trace } = result;
    if in_json {
        let trace = format!("{:016x}", result.digest());
        println!("{}", json!({ "did": did, "broken": broken, "millis": millis, "trace": trace }));
    } else {
        print(trace);
    }
    broken.as_ref().map_or(ExitCode::SUCCESS, |broken| {
        eprintln!("{broken}");
        ExitCode::FAILURE
    })
}

fn print(text: &str) {
    // Ignore write errors: a reader such as `head` may have closed the pipe.
    let _ = std::io::stdout().write_all(text.as_bytes());
}
