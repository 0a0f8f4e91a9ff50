//! Repeatedly kills one of three real nests with SIGKILL. Measures how long detection and recovery
//! take, and checks that each bird ends up running exactly once.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::mpsc::channel;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use flock_tests::protocol::{Answered, Bulk, Command, Voice};
use flock_tests::{Census, Nests, Pending};
use serde::Serialize;

use super::{Bench, Options, Progress, Report, median, nest, nests, thousands};

pub(super) const BENCH: Bench = Bench {
    name: "kill",
    what: "kill -9 of one of three real nests: time until it is noticed, and until all birds run again",
    options: &[("--times", "10"), ("--birds", "1000")],
    run,
};

/// Limits on the time to detect a killed nest: (worst case, median).
const NOTICED: (Duration, Duration) = (Duration::from_secs(1), Duration::from_millis(200));

/// Once a nest's death is detected, all 10,000 birds must be running again within this time.
const RECOVERED: Duration = Duration::from_millis(300);

/// Time-out for each step. A bird that doesn't run by then counts as lost.
const PATIENCE: Duration = Duration::from_secs(10);

/// Pause between two counts of running birds.
const PAUSE: Duration = Duration::from_millis(2);

/// The results of one kill.
#[derive(Clone, Debug, Default)]
struct Kill {
    /// Time from the kill until all other nests had noticed it.
    noticed: Duration,
    /// Time from the kill until the number of running birds was back to the full count.
    recovered: Duration,
    /// Birds that didn't recover from the kill: they weren't running, or a call to them failed.
    lost: BTreeSet<String>,
    /// Duplicated birds: two processes run the bird, or two callers reached different instances.
    doubled: BTreeSet<String>,
}

impl Kill {
    /// Records which birds are lost or duplicated. `answers` has the results of calling every bird
    /// from every nest. `census` lists the processes that run each bird.
    fn judge(
        &mut self,
        answers: impl IntoIterator<Item = Answered>,
        census: Census,
        names: &[String],
    ) {
        let mut voices: BTreeMap<String, Voice> = BTreeMap::new();
        for Answered { name, answer } in answers {
            match answer {
                Ok(voice) => {
                    let first = voices.entry(name.clone()).or_insert_with(|| voice.clone());
                    if *first != voice {
                        self.doubled.insert(name);
                    }
                }
                Err(_) => drop(self.lost.insert(name)),
            }
        }
        self.lost.extend(names.iter().filter(|name| !census.contains_key(*name)).cloned());
        let doubled = census.into_iter().filter(|(_, homes)| homes.len() > 1);
        self.doubled.extend(doubled.map(|(bird, _)| bird));
    }
}

#[derive(Serialize)]
struct Figures {
    times: usize,
    birds: usize,
    lost: usize,
    doubled: usize,
    noticed_ms: Spread,
    recovered_ms: Spread,
}

#[derive(Serialize)]
struct Spread {
    p50: f64,
    max: f64,
}

impl Spread {
    fn of(times: impl Iterator<Item = Duration> + Clone) -> Self {
        let max = times.clone().max().unwrap_or_default();
        Self { p50: in_ms(median(times)), max: in_ms(max) }
    }
}

fn run(options: &Options, progress: &Progress) -> anyhow::Result<Report> {
    let (times, birds): (usize, usize) = (options.get("--times")?, options.get("--birds")?);
    let names: Vec<String> = (1..=birds).map(|n| format!("bird-{n:06}")).collect();
    let mut nests = nests(3)?;
    start(&nests, &names)?;
    let mut kills = Vec::new();
    for time in 0..times {
        progress.now(format_args!(
            "{} birds, kill {} of {times}",
            thousands(birds as u64),
            time + 1
        ));
        // Each nest is killed in turn, including the one that founded the flock.
        let kill = kill(&mut nests, &format!("nest-{}", time % 3), &names)?;
        for (birds, fate) in [(&kill.lost, "lost"), (&kill.doubled, "doubled")] {
            if let Some(bird) = birds.first() {
                progress
                    .note(format_args!("kill {}: birds are {fate}, the first: {bird}", time + 1));
            }
        }
        kills.push(kill);
    }
    Ok(report(birds, &kills))
}

fn report(birds: usize, kills: &[Kill]) -> Report {
    let noticed = Spread::of(kills.iter().map(|kill| kill.noticed));
    let recovered = Spread::of(kills.iter().map(|kill| kill.recovered));
    let hatching = Spread::of(kills.iter().map(|kill| kill.recovered.saturating_sub(kill.noticed)));
    let lost: usize = kills.iter().map(|kill| kill.lost.len()).sum();
    let doubled: usize = kills.iter().map(|kill| kill.doubled.len()).sum();

    let shown = |ms: f64| format!("{ms:.1} ms");
    let most = |ms: f64, most: Duration| {
        (shown(ms), format!("≤ {}", shown(in_ms(most))), ms <= in_ms(most))
    };
    let mut rows = vec![
        ("birds lost", (lost.to_string(), "0".to_owned(), lost == 0)),
        ("birds that ran twice", (doubled.to_string(), "0".to_owned(), doubled == 0)),
        ("until both others notice, median", most(noticed.p50, NOTICED.1)),
        ("until both others notice, slowest", most(noticed.max, NOTICED.0)),
    ];
    if birds == 10_000 {
        rows.push(("from then until all birds run, slowest", most(hatching.max, RECOVERED)));
    }
    let (p50, max) = (shown(recovered.p50), shown(recovered.max));
    let figures = Figures {
        times: kills.len(),
        birds,
        lost,
        doubled,
        noticed_ms: noticed,
        recovered_ms: recovered,
    };
    let mut report = Report::new(&figures);
    report.row("birds", thousands(birds as u64));
    for (what, (found, must, kept)) in rows {
        report.promise(what, found, must, kept);
    }
    report.row("from the kill until all birds run, median", p50);
    report.row("from the kill until all birds run, slowest", max);
    report.row("from the notice until all birds run, median", shown(hatching.p50));
    let times = kills.len();
    report.note(format!(
        "{times} kills of one of three processes; every bird was called on every nest."
    ));
    report
}

fn start(nests: &Nests, names: &[String]) -> anyhow::Result<()> {
    let start = Command::StartMany { names: names.to_vec(), deadline: PATIENCE };
    let bulk: Bulk = nests.all().next().context("three nests")?.ask(start);
    ensure!(
        bulk.failed.is_empty(),
        "some birds didn't start, the first: {:?}",
        bulk.failed.first()
    );
    nests.one_life_each(names, PATIENCE);
    Ok(())
}

/// Kills the nest `victim`, measures the recovery, and starts a new nest with the same name.
fn kill(nests: &mut Nests, victim: &str, names: &[String]) -> anyhow::Result<Kill> {
    let others = nests.all().filter(|nest| nest.name() != victim);
    let notices: Vec<Pending<()>> =
        others.map(|nest| nest.begin(Command::AwaitGone(victim.to_owned()))).collect();
    let mut kill = Kill::default();
    let killed = Instant::now();
    nests.kill(victim);
    thread::scope(|scope| {
        let (tell, noticed) = channel();
        for notice in notices {
            let tell = tell.clone();
            scope.spawn(move || {
                notice.wait();
                let _ = tell.send(killed.elapsed());
            });
        }
        drop(tell);
        kill.recovered = until_all_live(nests, names.len(), killed);
        kill.noticed = noticed.iter().max().unwrap_or_default();
    });
    ask_all(nests, names, &mut kill);

    let seeds = nests.all().map(|nest| nest.address().into()).collect();
    nests.add(nest(victim.to_owned(), seeds)?);
    nests.agree();
    // Wait for the flock to settle. A time-out isn't an error here, because `ask_all` then finds
    // the lost or duplicated birds.
    let joined = Instant::now();
    while nests.homes(names).is_err() && joined.elapsed() < PATIENCE {
        thread::sleep(10 * PAUSE);
    }
    ask_all(nests, names, &mut kill);
    Ok(kill)
}

/// Waits until the nests run `birds` birds in total. Asks each nest for its count instead of
/// calling every bird, because thousands of calls would slow down the recovery.
fn until_all_live(nests: &Nests, birds: usize, since: Instant) -> Duration {
    loop {
        let lives = nests.all().map(|nest| nest.ask::<usize>(Command::Lives)).sum::<usize>();
        let passed = since.elapsed();
        if lives >= birds || passed >= PATIENCE {
            return passed;
        }
        thread::sleep(PAUSE);
    }
}

/// Makes every nest call every bird, and asks every process which birds it runs.
fn ask_all(nests: &Nests, names: &[String], kill: &mut Kill) {
    let call = Command::Call {
        names: names.to_vec(),
        deadline: Duration::from_secs(1),
        patience: Duration::from_secs(3),
    };
    let asked: Vec<Pending<Vec<Answered>>> =
        nests.all().map(|nest| nest.begin(call.clone())).collect();
    kill.judge(asked.into_iter().flat_map(Pending::wait), nests.census(), names);
}

/// Converts to milliseconds, rounded to one decimal place.
fn in_ms(time: Duration) -> f64 {
    (time.as_secs_f64() * 10_000.0).round() / 10.0
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kill(noticed: u64, recovered: u64) -> Kill {
        let ms = Duration::from_millis;
        Kill { noticed: ms(noticed), recovered: ms(recovered), ..Kill::default() }
    }

    #[test]
    fn a_bird_lost_or_doubled_or_a_slow_kill_breaks_a_promise() {
        let one = || BTreeSet::from(["robin".to_owned()]);
        let good = [kill(10, 300), kill(20, 320), kill(900, 1200)];
        assert!(report(10_000, &good).is_as_promised());
        for bad in [
            Kill { lost: one(), ..kill(10, 300) },
            Kill { doubled: one(), ..kill(10, 300) },
            kill(1001, 1001),
            kill(10, 311),
        ] {
            assert!(!report(10_000, &[good.as_slice(), &[bad]].concat()).is_as_promised());
        }
        let slow = [kill(201, 201), kill(202, 202), kill(10, 10)];
        assert!(!report(1000, &slow).is_as_promised());
    }

    #[test]
    fn a_bird_is_lost_if_a_nest_cannot_call_it_and_doubled_if_two_instances_answer() {
        let names = ["robin", "wren", "tit", "owl", "kite"].map(String::from);
        let answered = |name: &str, life: Option<&str>| {
            let voice = |life: &str| Voice { nest: "nest-0".to_owned(), life: life.to_owned() };
            Answered { name: name.into(), answer: life.map(voice).ok_or_else(|| "late".into()) }
        };
        let answers = [
            ("robin", [Some("1"), Some("1")]),
            ("wren", [Some("2"), None]),
            ("tit", [Some("3"), Some("4")]),
            ("owl", [Some("5"), Some("5")]),
            ("kite", [Some("6"), Some("6")]),
        ];
        let answers =
            answers.iter().flat_map(|(name, lives)| lives.map(|life| answered(name, life)));
        let homes = |nests: &[&str]| nests.iter().map(|nest| (*nest).to_owned()).collect();
        let census = [
            ("robin", homes(&["nest-0"])),
            ("wren", homes(&["nest-0"])),
            ("tit", homes(&["nest-0"])),
            ("owl", homes(&["nest-0", "nest-1"])),
        ];
        let census = census.map(|(name, homes)| (name.to_owned(), homes)).into();
        let mut kill = Kill::default();
        kill.judge(answers, census, &names);
        assert_eq!(kill.lost, BTreeSet::from(["kite", "wren"].map(String::from)));
        assert_eq!(kill.doubled, BTreeSet::from(["owl", "tit"].map(String::from)));
    }
}
