//! Runs the demonstration and the commands of the README, and compares their output with it.

use std::io::Write as _;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use harness::{Core, TempDir, assert_output_of, reserve_address};

use crate::database::Database;
use crate::server::RELEASE_1;

const README: &str = include_str!("../../README.md");

/// `prints` repeats a command until it has the right output, so the script needs no `sleep`.
const PRELUDE: &str = r#"
set -e
trap 'kill -9 $(jobs -pr) 2>/dev/null || true' EXIT
cargo() { :; }
sleep() { :; }
prints() {
    SECONDS=0
    until output=$(step 2>&1) && [ "$output" = "$1" ]; do
        [ $SECONDS -lt 60 ] || { printf 'README:\n%s\noutput:\n%s\n' "$1" "$output" >&2; exit 1; }
        command sleep 0.2
    done
}
"#;

on_both_stores!(every_balance_and_ledger_is_right_to_the_cent_after_a_cut_and_kills, on_sqlite, long: on_postgres);
fn every_balance_and_ledger_is_right_to_the_cent_after_a_cut_and_kills(
    database: &Database,
) -> Result<()> {
    let _core = Core::take();
    let mut demo = Command::new(RELEASE_1);
    assert_output_of(demo.env("DATABASE_URL", database.url()), README);
    assert_eq!(database.query("SELECT sum(balance) FROM bank_balances")?, ["1000000"]);
    database.ensure_ledger_agrees()?;

    let again = demo.output()?;
    assert!(String::from_utf8_lossy(&again.stderr).contains("needs an empty database"));
    Ok(())
}

on_both_stores!(the_commands_print_what_the_readme_shows);
fn the_commands_print_what_the_readme_shows(database: &Database) -> Result<()> {
    let folder = TempDir::in_memory()?;
    let mut bash = Command::new("bash");
    bash.current_dir(folder.path()).env("no_proxy", "127.0.0.1");
    let client = if let Database::Postgres(server) = database {
        bash.env("DATABASE_URL", server.url());
        "psql"
    } else {
        bash.env_remove("DATABASE_URL");
        "sqlite3"
    };
    for program in ["curl", client] {
        if Command::new(program).arg("--version").output().is_err() {
            // A passing test hides the output of `eprintln!`.
            return Ok(writeln!(std::io::stderr(), "SKIPPED a test: {program} isn't installed")?);
        }
    }
    let output = bash.args(["-c", &script(client)?]).output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}

/// The commands from "Run the servers yourself" to "A million transfers", with free ports.
fn script(client: &str) -> Result<String> {
    let (_, text) = README.split_once("## Run the servers yourself").context("no start")?;
    let (text, _) = text.split_once("## A million transfers").context("no end")?;
    let blocks = text.split("```sh\n").skip(1).filter_map(|block| Some(block.split_once("```")?.0));
    let commands: String = blocks.collect();

    // An indented line continues a command, and the comments below a command are its output.
    let mut script = PRELUDE.to_owned();
    let commands = commands.replace("\n ", " ").replace("\n# ", "\0");
    for line in commands.lines().filter(|line| !line.starts_with("sql()") || line.contains(client))
    {
        script += &match line.split_once('\0') {
            Some((command, output)) => {
                format!("step() {{ {command}; }}; prints '{}'\n", output.replace('\0', "\n"))
            }
            // The servers create their inbox after they have begun to answer.
            None if line.contains("INSERT INTO") => {
                format!("step() {{ {line} >/dev/null; }}; prints ''\n")
            }
            None => format!("{line}\n"),
        };
    }
    ensure!(script.matches("; prints '").count() > 5, "few commands were found:\n{script}");

    for port in [8081, 8082, 7101, 7102] {
        script = script.replace(&format!("127.0.0.1:{port}"), &reserve_address().to_string());
    }
    let programs = Path::new(RELEASE_1).parent().context("the program has no folder")?;
    Ok(script.replace("target/debug/", &format!("'{}'/", programs.display())))
}
