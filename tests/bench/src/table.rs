//! Runs the benches whose figures depend on the host, and makes one Markdown table of them.

use std::fmt::Write as _;
use std::process::{Command, Stdio};
use std::time::Instant;

use anyhow::{Context as _, Result, ensure};

use super::report::Row;
use super::{Bench, Options, Progress, Report};

pub(super) const BENCH: Bench = Bench {
    name: "table",
    what: "the figures of docs/internals/benchmarks.md; --into FILE replaces the table in that file",
    options: &[("--into", "none")],
    run,
};

/// The subcommand that runs a bench and prints its rows as JSON.
pub(super) const AS_ROWS: &str = "rows-of";

/// The lines between which the table stands in a file.
const MARKS: [&str; 2] =
    ["<!-- `cargo measure table` writes from here -->\n", "<!-- to here -->\n"];

/// Each command, and the rows without a target that the table shows: those that contain one of these
/// texts.
const COMMANDS: &[(&str, &[&str])] = &[
    ("users --rounds 5", &[""]),
    ("durable --only instructions --rounds 1", &["read of"]),
    ("peers --only actix-telepathy --rounds 3", &["256 in flight"]),
    ("calls --rounds 3", &["256 in flight: "]),
    ("keyed --rounds 3", &[]),
    ("local --rounds 5 --many 100000", &["10,000 names: "]),
    (
        "durable --only many,single,hot --rounds 3 --seconds 1",
        &["many: calls per", "for a call (p50)"],
    ),
    ("durable --only requests,costs --stores postgres --rounds 3 --seconds 1", &[""]),
    ("change", &["µs"]),
    ("memory", &["awake bird", "memory after"]),
    ("views", &["per second", "ms for", "peak MB"]),
    ("once --only keys,outbox --rounds 3 --seconds 1", &["keyed calls per"]),
    ("feeds --only deliveries,latency --rounds 3", &[]),
    ("demand", &[]),
    ("idle", &[]),
    ("registry", &["yardstick"]),
    ("kill --birds 10000", &["until all birds run, median"]),
];

fn run(options: &Options, progress: &Progress) -> Result<Report> {
    let mut table = format!("{}\n\n| what is measured | result |\n|---|---|\n", host()?);
    let (mut report, mut targets, mut all_missed) = (Report::default(), 0, 0);
    for (command, shown) in COMMANDS {
        progress.now(command);
        let begun = Instant::now();
        let mut rows = rows_of(command).unwrap_or_else(|error| {
            progress.note(format_args!("`{command}` has failed: {error:#}"));
            let promise = Some(("measured".into(), false));
            vec![Row { what: "all figures".into(), found: "not measured".into(), promise }]
        });
        rows.retain(|row| row.promise.is_some() || shown.iter().any(|it| row.what.contains(it)));
        let section = section(command, &rows);
        progress.note(format_args!("{section}({:.0?})", begun.elapsed()));
        table.push_str(&section);
        let missed = rows.iter().filter(|row| matches!(row.promise, Some((_, false)))).count();
        targets += rows.iter().filter(|row| row.promise.is_some()).count();
        all_missed += missed;
        report.promise(
            format!("missed targets of `{command}`"),
            missed.to_string(),
            "0",
            missed == 0,
        );
    }
    writeln!(
        table,
        "\nThis run has missed {all_missed} of the {targets} targets that the benchmarks print."
    )?;
    match options.text("--into") {
        "none" => report.note(table),
        file => {
            let page = std::fs::read_to_string(file).with_context(|| format!("reading {file}"))?;
            std::fs::write(file, replace(&page, &table)?)
                .with_context(|| format!("writing {file}"))?;
        }
    }
    Ok(report)
}

/// Each bench gets a process of its own, because some measure their process's memory.
fn rows_of(command: &str) -> Result<Vec<Row>> {
    let mut bench = Command::new(std::env::current_exe()?);
    let done = bench.arg(AS_ROWS).args(command.split(' ')).stdin(Stdio::null()).output()?;
    ensure!(!done.stdout.is_empty(), "{}", String::from_utf8_lossy(&done.stderr));
    let last = done.stdout.trim_ascii_end().rsplit(|&byte| byte == b'\n').next();
    Ok(serde_json::from_slice(last.unwrap_or_default())?)
}

fn section(command: &str, rows: &[Row]) -> String {
    let mut text = format!("| **`{command}`** | |\n");
    for Row { what, found, .. } in rows {
        // Writing to a `String` can't fail.
        let _ = writeln!(text, "| {what} | {found} |");
    }
    text
}

fn host() -> Result<String> {
    let cpus = std::fs::read_to_string("/proc/cpuinfo")?;
    let model = cpus.lines().find_map(|line| line.strip_prefix("model name")?.split(':').nth(1));
    let kernel = std::fs::read_to_string("/proc/sys/kernel/osrelease")?;
    Ok(format!(
        "**Host:** {} cores of {}, Linux {}. **Flock:** {}.",
        std::thread::available_parallelism()?,
        model.unwrap_or(std::env::consts::ARCH).trim(),
        kernel.trim().split('-').next().unwrap_or_default(),
        env!("CARGO_PKG_VERSION"),
    ))
}

fn replace(page: &str, table: &str) -> Result<String> {
    let [from, to] = MARKS;
    let parts =
        page.split_once(from).and_then(|(before, rest)| Some((before, rest.split_once(to)?.1)));
    let (before, after) = parts.with_context(|| format!("the file lacks the lines {MARKS:?}"))?;
    Ok(format!("{before}{from}\n{table}\n{to}{after}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_text_between_the_marks_is_replaced() {
        let row =
            Row { what: "a".into(), found: "3".into(), promise: Some(("≤ 2".into(), false)) };
        let [from, to] = MARKS;
        let page = replace(&format!("head\n{from}old\n{to}tail\n"), &section("idle", &[row]));
        let table = "| **`idle`** | |\n| a | 3 |\n";
        assert_eq!(page.unwrap(), format!("head\n{from}\n{table}\n{to}tail\n"));
        assert!(replace("head\n", "").is_err());
    }
}
