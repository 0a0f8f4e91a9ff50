//! A fleet deploys a new field and a new message, and rolls them back, while readings flow. No reading is lost.
//!
//! Each rolling restart prints its CPU time. The long tests begin with one that changes nothing, for comparison.

use std::time::{Duration, Instant};
use std::{fs, thread};

use flock_tests::fleet::meters::Build;
use flock_tests::fleet::{Order, Report};
use harness::Postgres;

use crate::{Fleet, TURN};

const NESTS: usize = 3;

/// The rolling restarts, each with the build of the new nests. The fleet begins with the old one.
const RESTARTS: &[(&str, Build)] = &[
    ("the same build", Build::Old),
    ("a deploy of a field", Build::New { recharges: false }),
    ("its rollback", Build::Old),
    ("a deploy of a field and a message", Build::New { recharges: true }),
    ("its rollback", Build::Old),
];

/// The last deploy and its rollback.
const WITH_MESSAGE: &[(&str, Build)] = RESTARTS.split_at(3).1;

#[test]
fn a_deploy_and_a_rollback_of_2000_birds_lose_nothing() {
    let _turn = TURN.lock();
    deploy_and_roll_back(2_000, None, WITH_MESSAGE);
}

#[test]
fn a_deploy_and_a_rollback_of_2000_durable_birds_lose_nothing() {
    if Postgres::is_installed() {
        let _turn = TURN.lock();
        deploy_and_roll_back(2_000, Some(&Postgres::start_for_nests().unwrap()), WITH_MESSAGE);
    }
}

/// Only an optimised build runs these. Beside the busy loops, one step of an unoptimised nest can take longer than
/// the 500 ms after which its peers suspect it.
#[cfg(not(debug_assertions))]
mod optimised {
    use super::*;
    use crate::keep_busy;

    #[test]
    #[ignore = "long: ten times the birds, beside busy loops"]
    fn large_deploys_of_20000_birds_suspect_no_nest() {
        beside_busy_loops(20_000, None);
    }

    #[test]
    #[ignore = "long: ten times the birds, beside busy loops"]
    fn large_deploys_of_20000_durable_birds_suspect_no_nest() {
        if Postgres::is_installed() {
            beside_busy_loops(20_000, Some(&Postgres::start_for_nests().unwrap()));
        }
    }

    #[test]
    #[ignore = "long: a hundred times the birds, beside busy loops"]
    fn large_deploys_of_200000_birds_suspect_no_nest() {
        beside_busy_loops(200_000, None);
    }

    #[test]
    #[ignore = "long: a hundred times the birds, beside busy loops"]
    fn large_deploys_of_200000_durable_birds_suspect_no_nest() {
        if Postgres::is_installed() {
            beside_busy_loops(200_000, Some(&Postgres::start_for_nests().unwrap()));
        }
    }

    fn beside_busy_loops(birds: u32, store: Option<&Postgres>) {
        let _turn = TURN.lock();
        let _busy = keep_busy(4);
        assert_eq!(deploy_and_roll_back(birds, store, RESTARTS), 0, "a nest was suspected");
    }
}

/// Returns how often a nest has suspected another.
fn deploy_and_roll_back(birds: u32, store: Option<&Postgres>, restarts: &[(&str, Build)]) -> u64 {
    println!("{birds} birds {}", if store.is_some() { "with a store" } else { "in memory" });
    let mut fleet = Fleet::new(birds);
    fleet.store = store.map(Postgres::url);
    (0..NESTS).for_each(|_| fleet.add_nest());
    for &(name, build) in restarts {
        // This wakes each meter, and lets the new build set its field.
        fleet.assert_all_counted();
        fleet.restart_all(name, build);
    }
    fleet.assert_all_counted();
    assert_eq!(fs::read_to_string(fleet.file("warnings")).unwrap(), "");
    fleet.sum(|report| report.suspicions)
}

impl Fleet {
    fn sum<T: std::iter::Sum>(&self, figure: impl Fn(&Report) -> T) -> T {
        self.reports.iter().map(figure).sum()
    }

    fn restart_all(&mut self, name: &str, build: Build) {
        self.order_all(|| Order::FeedMeters);
        let begun = Instant::now();
        let cpu = self.sum(|report| report.cpu);
        let hatches = self.sum(|report| report.hatches);
        let first = self.nests[0].number;
        self.build = build;
        for _ in 0..NESTS {
            self.retire_oldest();
            self.add_nest();
            self.order(NESTS - 1, &Order::FeedMeters);
            self.await_moves();
        }
        self.order_all(|| Order::Rest);
        println!(
            "  {name}: {:.1?} of CPU in {:.0?}, {} hatches, {} suspicions so far, longest step {:.0?}",
            self.sum(|report| report.cpu) - cpu,
            begun.elapsed(),
            self.sum(|report| report.hatches) - hatches,
            self.sum(|report| report.suspicions),
            self.reports[first..].iter().map(|report| report.longest_step).max().unwrap(),
        );
    }

    /// Waits for a second in which hardly more birds hatch than the readings can wake.
    fn await_moves(&mut self) {
        loop {
            let before = self.sum(|report| report.hatches);
            thread::sleep(Duration::from_secs(1));
            self.order_all(|| Order::Report);
            if self.sum(|report| report.hatches) - before < 2_000 {
                return;
            }
        }
    }

    /// Checks that the meters have counted each reading. The last casts of other nests may still be on their way.
    fn assert_all_counted(&mut self) {
        let begun = Instant::now();
        loop {
            self.order(0, &Order::CountReadings);
            let errors: Vec<_> =
                self.reports.iter().flat_map(|it| &it.meters.errors).take(3).collect();
            let counted = self.reports[self.nests[0].number].meters.counted;
            let sent = self.sum(|report| report.meters.sent);
            if counted >= sent || !errors.is_empty() || begun.elapsed() > harness::PATIENCE / 2 {
                let warnings = fs::read_to_string(self.file("warnings")).unwrap();
                return assert_eq!((counted, errors), (sent, Vec::new()), "{warnings:.4000}");
            }
        }
    }
}
