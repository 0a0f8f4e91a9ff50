//! While no nest dies, a fleet on default settings loses no message, doubles none, and keeps their order.

use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{fs, hint, thread};

use flock_tests::LatencyProxy;
use flock_tests::fleet::nest_program::Launch;
use flock_tests::fleet::tally::{self, Faults};
use flock_tests::fleet::{Order, Report, Way};
use harness::{PATIENCE, Process, TempDir, reserve_address};

#[test]
fn a_fleet_of_2000_devices_loses_nothing() {
    run_fleet(2_000);
}

#[test]
#[ignore = "long: ten times the devices and the bursts"]
fn a_fleet_of_20000_devices_loses_nothing() {
    run_fleet(20_000);
}

fn run_fleet(devices: u32) {
    let mut fleet = Fleet::new(devices);
    (0..3).for_each(|_| fleet.add_nest());
    fleet.order(0, &Order::AwaitNests(3));
    fleet.order(0, &Order::WakeDevices);
    fleet.order_all(|| Order::Flow(Way::ALL.into()));
    let busy = keep_cores_busy();
    let burst = Order::Burst { count: devices / 10, bytes: 16 };

    fleet.step("bursts", |fleet| fleet.order(0, &burst));
    fleet.step("large messages", |fleet| {
        fleet.order(1, &Order::Burst { count: devices / 1000, bytes: 1 << 20 })
    });
    fleet.step("from three nests to four", Fleet::add_sending_nest);
    fleet.step("from four nests to two", |fleet| {
        fleet.order(2, &burst);
        (0..2).for_each(|_| fleet.retire_oldest());
    });
    fleet.step("a rolling restart", |fleet| {
        fleet.add_sending_nest();
        for _ in 0..3 {
            fleet.add_sending_nest();
            fleet.retire_oldest();
        }
    });
    fleet.step("broken connections", |fleet| {
        for nest in fleet.nests.iter().cycle().take(6) {
            nest.proxy.break_connections();
            thread::sleep(Duration::from_millis(500));
        }
    });
    for nest in 0..2 {
        fleet.step("a pause of 3 s", |fleet| {
            fleet.nests[nest].process.freeze().unwrap();
            thread::sleep(Duration::from_secs(3));
            fleet.nests[nest].process.thaw().unwrap();
        });
    }
    fleet.order_all(|| Order::Rest);
    drop(busy);
    let faults = fleet.faults_once(|faults, _| faults.lost.is_empty());
    assert_eq!(fs::read_to_string(fleet.file("warnings")).unwrap(), "");
    assert_eq!((faults, fleet.counted()), (Faults::default(), 0));
    let mut errors = fleet.reports.iter().flat_map(|report| &report.failed);
    assert_eq!(errors.find(|(.., error)| !error.contains("TimedOut")), None);

    fleet.step("a kill", |fleet| {
        (1..3).for_each(|nest| fleet.order(nest, &Order::Flow(Way::DIRECT.into())));
        fleet.order(1, &burst);
        fleet.nests.remove(0).process.kill();
        thread::sleep(Duration::from_secs(2));
    });
    fleet.order_all(|| Order::Rest);
    let lost = |faults: &Faults| faults.lost.values().sum::<u64>();
    let faults = fleet.faults_once(|faults, counted| lost(faults) <= counted);
    println!(
        "after the kill, {} casts are lost, and {} are counted",
        lost(&faults),
        fleet.counted()
    );
    assert!(lost(&faults) <= fleet.counted() && faults.doubled.is_empty(), "{faults:?}");
}

/// The threads end when the result is dropped.
fn keep_cores_busy() -> Arc<()> {
    let alive = Arc::new(());
    for _ in 0..thread::available_parallelism().map_or(1, usize::from) {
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
    /// The running nests, the oldest first.
    nests: Vec<Nest>,
    /// The last report of each process so far.
    reports: Vec<Report>,
    folder: TempDir,
}

impl Fleet {
    fn new(devices: u32) -> Self {
        Self { devices, nests: Vec::new(), reports: Vec::new(), folder: TempDir::new().unwrap() }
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
        let Nest { number, process, .. } = &mut self.nests[nest];
        self.reports[*number] = process.ask(order, PATIENCE).unwrap_or_else(|error| {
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
