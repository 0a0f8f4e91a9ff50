//! A fleet of nests on default settings, each in its own process. This file starts them, and gives them orders.

mod deploys;
mod messages;

use std::path::PathBuf;
use std::process::Command;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use std::{fs, hint, thread};

use flock_tests::LatencyProxy;
use flock_tests::fleet::meters::Build;
use flock_tests::fleet::nest_program::Launch;
use flock_tests::fleet::tally::{self, Faults};
use flock_tests::fleet::{Order, Report, Way};
use harness::{PATIENCE, Process, TempDir, reserve_address};

/// Each test holds this while it runs, so that its nests compete only with its own busy loops. The messages flow at a
/// fixed rate, which takes a whole core in an unoptimised build. With less CPU time, the mailboxes would grow without end.
static TURN: Mutex<()> = Mutex::new(());

/// Starts busy loops. They end when the result is dropped.
fn keep_busy(threads: usize) -> Arc<()> {
    let alive = Arc::new(());
    for _ in 0..threads {
        let alive = Arc::downgrade(&alive);
        thread::spawn(move || {
            while alive.strong_count() > 0 {
                hint::spin_loop();
            }
        });
    }
    alive
}

struct Nest {
    number: usize,
    process: Process,
    proxy: LatencyProxy,
}

struct Fleet {
    devices: u32,
    /// The build and the store of the next nest.
    build: Build,
    store: Option<String>,
    /// The running nests, the oldest first.
    nests: Vec<Nest>,
    /// The last report of each process so far.
    reports: Vec<Report>,
    folder: TempDir,
}

impl Fleet {
    fn new(devices: u32) -> Self {
        Self {
            devices,
            build: Build::Old,
            store: None,
            nests: Vec::new(),
            reports: Vec::new(),
            folder: TempDir::new().unwrap(),
        }
    }

    fn file(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    fn add_nest(&mut self) {
        let (bind, proxy) = (reserve_address().to_string(), LatencyProxy::of(Duration::ZERO));
        proxy.lead_to(&bind);
        let number = self.reports.len();
        let launch = Launch {
            number: number as u32,
            devices: self.devices,
            build: self.build,
            store: self.store.clone(),
            bind,
            advertise: proxy.address().into(),
            seeds: self.nests.iter().map(|nest| nest.proxy.address().into()).collect(),
            tally: self.file("tally"),
            warnings: self.file("warnings"),
        };
        let process = Process::start(&mut Command::new(env!("CARGO_BIN_EXE_fleet-nest"))).unwrap();
        process.tell(&launch).unwrap();
        self.reports.push(Report::default());
        self.nests.push(Nest { number, process, proxy });
        self.order(self.nests.len() - 1, &Order::AwaitNests(self.nests.len()));
    }

    fn add_sending_nest(&mut self) {
        self.add_nest();
        self.order(self.nests.len() - 1, &Order::Flow(Way::ALL.into()));
    }

    fn retire_oldest(&mut self) {
        self.order(0, &Order::Rest);
        self.order(0, &Order::Leave);
        self.nests.remove(0).process.ends(PATIENCE).unwrap();
    }

    fn order(&mut self, nest: usize, order: &Order) {
        let warnings = self.file("warnings");
        // Some orders call each bird.
        let patience = PATIENCE * (1 + self.devices / 50_000);
        let Nest { number, process, .. } = &mut self.nests[nest];
        self.reports[*number] = process.ask(order, patience).unwrap_or_else(|error| {
            panic!(
                "{order:?}: {error:#}\n{:.4000}",
                fs::read_to_string(warnings).unwrap_or_default()
            )
        });
    }

    fn order_all(&mut self, order: impl Fn() -> Order) {
        (0..self.nests.len()).for_each(|nest| self.order(nest, &order()));
    }

    /// Runs a step, and then lets the messages flow for a while.
    fn step(&mut self, name: &str, step: impl FnOnce(&mut Self)) {
        let begun = Instant::now();
        step(self);
        println!("{name}: {:.1?}", begun.elapsed());
        thread::sleep(Duration::from_secs(2));
    }

    fn counted(&self) -> u64 {
        self.reports.iter().map(|report| report.lost_casts).sum()
    }

    /// Checks the tally as soon as `is_settled` holds for the faults and the counted casts, or else after a minute.
    fn faults_once(&mut self, is_settled: impl Fn(&Faults, u64) -> bool) -> Faults {
        let begun = Instant::now();
        loop {
            self.order_all(|| Order::Flow(Vec::new()));
            let marks = tally::read(&self.file("tally")).unwrap();
            let faults = tally::check(&marks, &self.reports);
            if is_settled(&faults, self.counted()) || begun.elapsed() > PATIENCE {
                let failed: usize = self.reports.iter().map(|report| report.failed.len()).sum();
                println!(
                    "{} messages are handled, and {failed} calls have failed: {faults:?}",
                    marks.len()
                );
                return faults;
            }
            thread::sleep(Duration::from_secs(1));
        }
    }
}
