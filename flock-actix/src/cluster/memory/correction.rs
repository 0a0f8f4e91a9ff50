//! Lowers the budget when the process's real memory nears what it may use.
//!
//! The estimates miss spare capacity, plain fields, and the rest of the program. But the resident size can't replace
//! them, because the allocator keeps what is freed. So only its growth counts. The budget falls while the process
//! grows beyond its target, and then rises in small steps until the process grows again.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use tokio::time::sleep;

use crate::base::error::amounts::Size;
use crate::base::runtime::{lock, process};
use crate::cluster::memory::{Budget, machine};

const MEASURE_EVERY: Duration = Duration::from_millis(50);

/// The limits, and the memory of a nest whose birds haven't changed, are read only after this many pauses.
const SLOW_PAUSES: u32 = 20;

/// Shares of what the process may use, in percent. Below the first, the budget stays as it is. Above the last,
/// it doesn't rise.
const WATCHED_FROM: u64 = 25;
const TARGET: u64 = 75;
const FULL: u64 = 92;

/// The range of real bytes that are assumed for each estimated byte of further birds.
const LEAST_FACTOR: u64 = 4;
const MOST_FACTOR: u64 = 1024;

/// The lowest budget holds a few birds, because each may be far larger than its estimate.
const LEAST_LIMIT: u64 = 32 << 10;

/// After a reduction, the birds have the time of this many measurements to go to sleep. The budget then rises at
/// most once in this many measurements.
const RISE_AFTER: u32 = 10;

/// How many measurements the budget stays `Saturated`: ten minutes. It then tries to rise again, because the last
/// growth may have come from the rest of the program.
const SATURATED_FOR: u32 = 12_000;

/// The figures of a process that is so short of memory that its budget was lowered.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Shortage {
    pub(crate) resident: usize,
    pub(crate) allowed: usize,
    pub(crate) budget: usize,
}

#[derive(Clone, Copy)]
struct Measurement {
    resident: u64,
    allowed: u64,
    /// The sum of the estimates, and the budget for them as it was set.
    used: u64,
    nominal: u64,
}

#[derive(Default)]
struct Correction {
    /// Set while the process is above its target.
    reduction: Option<Reduction>,
    /// The largest sum of the estimates that the process has held below its target.
    most_used: u64,
}

struct Reduction {
    limit: u64,
    /// The process has grown if it holds a larger share than this, in thousandths.
    peak: u64,
    /// The number of measurements since `limit` last changed.
    unchanged_for: u32,
    phase: Phase,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    Lowered,
    Rising,
    /// A rise has made the process grow, so the birds already use all the freed memory that the allocator had kept.
    Saturated,
}

impl Budget {
    /// Runs for ever. `default` computes the budget, unless the program has set one.
    pub(crate) async fn correct(self: Arc<Self>, default: Option<fn() -> usize>) {
        let mut correction = Correction::default();
        let mut allowed = 0;
        let mut last_used = 0;
        let mut is_reported = false;
        for pause in (0..SLOW_PAUSES).cycle() {
            // A large bird may have woken and slept again since the last measurement.
            let used = self.used().max(self.most_in_excess.swap(0, Relaxed));
            if std::mem::replace(&mut last_used, used) != used
                || pause == 0
                || correction.reduction.is_some()
            {
                let Some(resident) = process::unreclaimable_memory().map(|bytes| bytes as u64)
                else {
                    return;
                };
                if pause == 0 {
                    allowed = machine::allowed(resident).unwrap_or(u64::MAX).max(1);
                    default.inspect(|budget| self.set_nominal(budget()));
                }
                let nominal = self.nominal() as u64;
                let limit =
                    correction.limit(Measurement { resident, allowed, used: used as u64, nominal });
                self.set_limit(limit as usize);
                // A budget that the birds don't fill costs nothing.
                let is_short =
                    limit < nominal && used as u64 > limit / 2 && correction.reduction.is_some();
                let shortage = is_short.then_some(Shortage {
                    resident: resident as usize,
                    allowed: allowed as usize,
                    budget: limit as usize,
                });
                if let Some(shortage) = shortage.filter(|_| !is_reported) {
                    is_reported = true;
                    tracing::warn!("{}", shortage.describe());
                }
                *lock(&self.shortage) = shortage;
            }
            sleep(MEASURE_EVERY).await;
        }
    }
}

impl Correction {
    fn limit(&mut self, Measurement { resident, allowed, used, nominal }: Measurement) -> u64 {
        let share = resident.saturating_mul(1000) / allowed;
        if share >= 10 * TARGET {
            let first =
                || Reduction { limit: used, peak: share, unchanged_for: 0, phase: Phase::Lowered };
            let reduction = self.reduction.get_or_insert_with(first);
            reduction.adjust(share, used);
            reduction.limit = reduction.limit.max(LEAST_LIMIT).min(nominal);
            return reduction.limit;
        }
        self.most_used =
            self.reduction.take().map_or(self.most_used, |reduction| reduction.limit).max(used);
        if share < 10 * WATCHED_FROM {
            return nominal;
        }
        let factor = (resident / self.most_used.max(1)).clamp(LEAST_FACTOR, MOST_FACTOR);
        // Aims beyond the target, or the process would come ever closer without reaching it.
        let room = (allowed / 100 * (TARGET + 5)).saturating_sub(resident) / factor;
        (self.most_used + room).min(nominal)
    }
}

impl Reduction {
    /// `share` is what the process holds, in thousandths of what it may use.
    fn adjust(&mut self, share: u64, used: u64) {
        self.unchanged_for = self.unchanged_for.saturating_add(1);
        let may_rise = self.unchanged_for
            >= if self.phase == Phase::Saturated { SATURATED_FOR } else { RISE_AFTER };
        // The kernel slows a process down that is beyond `memory.high`, as after that was lowered.
        let stays_beyond_limit = share >= 1000 && self.unchanged_for >= RISE_AFTER;
        if share > self.peak + 5 || stays_beyond_limit {
            let phase = if self.phase == Phase::Rising { Phase::Saturated } else { Phase::Lowered };
            *self =
                Self { limit: self.limit.min(used) / 8 * 7, peak: share, unchanged_for: 0, phase };
        } else if may_rise && share < 10 * FULL && used > self.limit / 4 * 3 {
            self.limit += self.limit / 32;
            self.unchanged_for = 0;
            self.phase = Phase::Rising;
        }
    }
}

impl Shortage {
    pub(crate) fn describe(&self) -> String {
        format!(
            "this process holds {} of the {} that it may use, so its budget of memory is lowered to {}, and \
             idle birds sleep early. Give it more memory, or add nests",
            Size(self.resident),
            Size(self.allowed),
            Size(self.budget)
        )
    }
}

#[cfg(test)]
mod tests {
    use crate::cluster::memory::correction::*;

    const MIB: u64 = 1 << 20;
    const ALLOWED: u64 = 1000 * MIB;

    /// A process whose allocator gives nothing back, and whose birds take all that the budget allows.
    #[derive(Default)]
    struct Process {
        correction: Correction,
        resident: u64,
        used: u64,
    }

    impl Process {
        /// `factor` is a bird's real size over its estimate.
        fn run(&mut self, program: u64, factor: u64) {
            self.run_for(20_000, program, factor);
        }

        fn run_for(&mut self, measurements: u32, program: u64, factor: u64) {
            for _ in 0..measurements {
                self.resident = self.resident.max(program + self.used * factor);
                let Self { resident, used, .. } = *self;
                let measurement =
                    Measurement { resident, allowed: ALLOWED, used, nominal: ALLOWED / 2 };
                self.used = self.correction.limit(measurement).min(used + 40 * MIB / factor);
            }
        }
    }

    #[test]
    fn birds_fill_most_of_the_memory_and_never_all_however_wrong_their_estimates_are() {
        for factor in [2, 13, 200, 2000] {
            let mut process = Process::default();
            process.run(50 * MIB, factor);
            assert!(process.resident < 850 * MIB, "{factor}: {}", process.resident / MIB);
            assert!(process.used * factor > 550 * MIB, "{factor}: {}", process.used / MIB);
        }
    }

    #[test]
    fn birds_get_the_memory_that_a_peak_of_the_program_has_left() {
        let mut process = Process { resident: 900 * MIB, ..Process::default() };
        process.run(50 * MIB, 1);
        assert_eq!((process.used, process.resident), (ALLOWED / 2, 900 * MIB));
    }

    #[test]
    fn a_second_peak_does_not_end_that_for_good() {
        let mut process = Process { resident: 800 * MIB, ..Process::default() };
        process.run_for(100, 50 * MIB, 1);
        process.resident = 820 * MIB;
        process.run(50 * MIB, 1);
        assert_eq!(process.used, ALLOWED / 2);
    }

    #[test]
    fn birds_sleep_while_the_process_is_beyond_a_limit_that_was_lowered() {
        let mut process = Process { resident: 1300 * MIB, used: 100 * MIB, ..Process::default() };
        process.run_for(100, 0, 13);
        assert!(process.used < 50 * MIB, "{}", process.used / MIB);
    }
}
