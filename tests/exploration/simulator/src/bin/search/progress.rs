//! Chooses the next scenario, and counts the results.

use std::time::{Duration, Instant};

use crate::kinds::Kind;
use crate::options::Options;
use crate::scenario::{Failure, Scenario};

/// How often a running search prints its totals.
const REPORT_EVERY: Duration = Duration::from_secs(60);

#[derive(Debug)]
pub(crate) struct Progress<'a> {
    options: &'a Options,
    begun: Instant,
    reported: Instant,
    counts: Vec<Count>,
    ended: u64,
    failed: Vec<Scenario>,
}

/// The scenarios of one kind.
#[derive(Debug)]
struct Count {
    kind: Kind,
    begun: u64,
    took: Duration,
}

impl<'a> Progress<'a> {
    pub(crate) fn new(options: &'a Options) -> Self {
        let now = Instant::now();
        let count = |&kind| Count { kind, begun: 0, took: Duration::ZERO };
        let counts = options.kinds.iter().map(count).collect();
        Self { options, begun: now, reported: now, counts, ended: 0, failed: Vec::new() }
    }

    /// Chooses the kind that has had the least time, so that slow kinds don't crowd out fast ones.
    /// Each kind runs at least once.
    pub(crate) fn begin_next(&mut self) -> Option<Scenario> {
        let &Options { time, seeds, first, .. } = self.options;
        let has_time = time.is_none_or(|time| self.begun.elapsed() < time);
        let goes_on =
            |count: &&mut Count| count.begun == 0 || (has_time && Some(count.begun) != seeds);
        let count =
            self.counts.iter_mut().filter(goes_on).min_by_key(|count| (count.took, count.begun))?;
        let seed = first.wrapping_add(count.begun);
        count.begun += 1;
        Some(Scenario { kind: count.kind, seed })
    }

    /// Prints a failure at once, because the search may be interrupted.
    pub(crate) fn record(&mut self, scenario: Scenario, took: Duration, failure: Option<Failure>) {
        let Scenario { kind, seed } = scenario;
        self.ended += 1;
        if let Some(count) = self.counts.iter_mut().find(|count| count.kind.name == kind.name) {
            count.took += took;
        }
        if let Some(failure) = failure {
            println!("FAILED: {}, seed {seed}: {failure}", kind.name);
            println!("  {}", scenario.replay(&self.options.story));
            self.failed.push(scenario);
        }
        if self.reported.elapsed() >= REPORT_EVERY {
            self.reported = Instant::now();
            self.print_totals();
        }
    }

    pub(crate) fn has_failures(&self) -> bool {
        !self.failed.is_empty()
    }

    pub(crate) fn print_summary(&self) {
        println!("\nkind         scenarios  failed  seconds");
        for Count { kind, begun, took } in &self.counts {
            let failed =
                self.failed.iter().filter(|failure| failure.kind.name == kind.name).count();
            println!("{:<12} {begun:>9} {failed:>7} {:>8}", kind.name, took.as_secs());
        }
        self.print_totals();
        for scenario in &self.failed {
            println!("to replay: {}", scenario.replay(&self.options.story));
        }
    }

    fn print_totals(&self) {
        let seconds = self.begun.elapsed().as_secs();
        println!("{} of {} scenarios have failed in {seconds} s", self.failed.len(), self.ended);
    }
}
