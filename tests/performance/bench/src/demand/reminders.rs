//! Counts lost and repeated reminders when one of three nests is killed. Each bird has one
//! reminder, and sleeps until the reminder is due.

use std::fs;
use std::num::NonZeroU32;
use std::path::Path;
use std::thread::sleep;
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, ensure};
use serde::Serialize;

use super::load::{Load, Operation};
use super::nest::{Command, Settings, ask, start_flock, time};
use crate::{Bench, Options, Progress, Report, thousands};

pub(crate) const BENCH: Bench = Bench {
    name: "reminders",
    what: "reminders of sleeping birds on three nests, with `kill -9` in the middle",
    options: &[("--reminders", "100000"), ("--seconds", "60"), ("--lead", "20")],
    run,
};

const IDLE_AFTER: Duration = Duration::from_secs(1);
/// How long the bench keeps waiting after the last reminder is due. Any reminder that hasn't fired
/// by then counts as lost.
const GRACE: Duration = Duration::from_secs(10);

#[derive(Default, Serialize)]
struct Figures {
    reminders: u32,
    set_seconds: f64,
    lost: usize,
    repeated: usize,
    /// The delay between a reminder's due time and its first delivery: p50, p99 and maximum.
    delay_ms: [u64; 3],
    /// Number of birds still registered at the end. This needn't be zero: idle birds aren't
    /// unregistered as long as the killed nest might return.
    birds_left: u64,
}

fn run(options: &Options, progress: &Progress) -> anyhow::Result<Report> {
    let logs = flock_tests::cargo::target_dir()?.join(format!("reminders-{}", std::process::id()));
    fs::create_dir(&logs)?;
    let figures = measure(options, progress, &logs);
    fs::remove_dir_all(&logs)?;
    Ok(report(&figures?))
}

fn measure(options: &Options, progress: &Progress, logs: &Path) -> anyhow::Result<Figures> {
    let count = options.get::<NonZeroU32>("--reminders")?.get();
    let seconds = |name| options.get::<u32>(name).map(|it| Duration::from_secs(it.into()));
    let (span, lead) = (seconds("--seconds")?, seconds("--lead")?);
    let mut nests = start_flock(&Settings {
        idle_after: IDLE_AFTER,
        labelled: false,
        logs: Some(logs.into()),
    })?;

    progress.now("setting the reminders");
    let first = SystemTime::now() + lead;
    let remind = Operation::Remind { first, step: span / count };
    let set_seconds = time(&mut nests[0], Load::new(remind, "bird", count, super::IN_FLIGHT))?;
    ensure!(SystemTime::now() < first, "setting took {set_seconds:.0} s; use a longer --lead");

    progress.now("reminders fire on three nests");
    sleep((first + span / 2).duration_since(SystemTime::now())?);
    drop(nests.pop()); // sends SIGKILL
    progress.now("reminders fire on two nests");
    sleep(span / 2 + GRACE);
    let birds_left = ask(&mut nests[0], &Command::CountBirds)?;
    drop(nests);
    let logs = fs::read_dir(logs)?.map(|log| fs::read_to_string(log?.path()));
    let figures = audit(count, &logs.collect::<Result<Vec<_>, _>>()?)?;
    Ok(Figures { set_seconds, birds_left, ..figures })
}

fn audit(reminders: u32, logs: &[String]) -> anyhow::Result<Figures> {
    let mut runs = vec![Vec::<u64>::new(); reminders as usize];
    // Skip a last line that has no newline, because the kill may have truncated it.
    let lines = logs.iter().flat_map(|log| log.split_inclusive('\n'));
    for line in lines.filter_map(|line| line.strip_suffix('\n')) {
        let (number, delay) = line.split_once(' ').context("invalid line in a log")?;
        runs.get_mut(number.parse::<usize>()?).context("unknown reminder")?.push(delay.parse()?);
    }
    let mut delays: Vec<_> = runs.iter().filter_map(|it| it.iter().min().copied()).collect();
    delays.sort_unstable();
    let last = delays.len().saturating_sub(1);
    Ok(Figures {
        reminders,
        lost: runs.len() - delays.len(),
        repeated: runs.iter().filter(|it| it.len() > 1).count(),
        delay_ms: [50, 99, 100].map(|p| delays.get(last * p / 100).copied().unwrap_or(0)),
        ..Figures::default()
    })
}

fn report(figures: &Figures) -> Report {
    let &Figures { reminders, set_seconds, lost, repeated, delay_ms, birds_left } = figures;
    let mut report = Report::new(figures);
    report.row("reminders set", format!("{} in {set_seconds:.1} s", thousands(reminders.into())));
    report.promise("lost", lost.to_string(), "0", lost == 0);
    let percent = 100.0 * repeated as f64 / f64::from(reminders);
    let found = format!("{repeated}, {percent:.3} %");
    report.promise("handled more than once", found, "≤ 1 %", percent <= 1.0);
    report.row("birds still registered", thousands(birds_left));
    report.row("delay: p50, p99, longest", delay_ms.map(|ms| format!("{ms} ms")).join(", "));
    report
}
