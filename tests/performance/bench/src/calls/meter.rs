//! Measures rates, latencies, CPU time and memory.

use std::cell::{Cell, RefCell};
use std::fs;
use std::rc::Rc;
use std::time::{Duration, Instant};

use anyhow::Context as _;

/// When many calls are in flight, only every 16th latency is recorded.
pub(crate) const SAMPLE: u64 = 16;

/// If other processes use more than this share of the CPU time, the figures are unreliable.
pub(crate) const CROWDED: f64 = 0.1;

/// Counters that the measured tasks update. All these tasks run on one thread.
#[derive(Debug, Default)]
pub(crate) struct CallCounts {
    done: Cell<u64>,
    failed: Cell<u64>,
    nanos: RefCell<Vec<u32>>,
    over: Cell<bool>,
}

impl CallCounts {
    pub(crate) fn add(&self, done: u64) {
        self.done.set(self.done.get() + done);
    }

    pub(crate) fn fail(&self, failed: u64) {
        self.failed.set(self.failed.get() + failed);
    }

    pub(crate) fn took(&self, since: Instant) {
        let nanos = u32::try_from(since.elapsed().as_nanos()).unwrap_or(u32::MAX);
        self.nanos.borrow_mut().push(nanos);
    }

    /// True once the measurement is over, so the measured tasks must end.
    pub(crate) fn is_over(&self) -> bool {
        self.over.get()
    }
}

/// How long to measure, and whose CPU time to include.
#[derive(Clone, Debug)]
pub(crate) struct Meter {
    warm: Duration,
    span: Duration,
    /// The id of the process at the other end. Its CPU time is included.
    other: u32,
}

impl Meter {
    pub(crate) const fn new(warm: Duration, span: Duration, other: u32) -> Self {
        Self { warm, span, other }
    }

    /// The time of a measurement, including its warm-up.
    pub(crate) fn total(&self) -> Duration {
        self.warm + self.span
    }

    /// Measures the calls that already running tasks record in `counts`. Then tells those tasks to
    /// stop.
    pub(crate) async fn measure(&self, counts: &Rc<CallCounts>) -> anyhow::Result<Measured> {
        tokio::time::sleep(self.warm).await;
        counts.nanos.borrow_mut().clear();
        let (done, cpu, begun) = (counts.done.get(), self.cpu()?, Instant::now());
        tokio::time::sleep(self.span).await;
        let (took, cpu) = (begun.elapsed(), self.cpu()?.saturating_sub(cpu));
        let done = counts.done.get() - done;
        counts.over.set(true);
        Ok(Measured {
            rate: done as f64 / took.as_secs_f64(),
            cpu_us: cpu.as_secs_f64() * 1e6 / done as f64,
            us: Latencies::of(&mut counts.nanos.borrow_mut()),
            failed: counts.failed.get(),
        })
    }

    /// CPU time used by both processes so far.
    fn cpu(&self) -> anyhow::Result<Duration> {
        Ok(cpu_of(std::process::id())? + cpu_of(self.other)?)
    }
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Measured {
    /// Completed calls per second.
    pub(crate) rate: f64,
    /// CPU time of both processes per call, in microseconds.
    pub(crate) cpu_us: f64,
    pub(crate) us: Latencies,
    /// Number of failed calls, including those during the warm-up.
    pub(crate) failed: u64,
}

/// Percentiles of the recorded latencies, in microseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Latencies {
    pub(crate) p50: f64,
    pub(crate) p99: f64,
    pub(crate) p999: f64,
}

impl Latencies {
    fn of(nanos: &mut [u32]) -> Self {
        nanos.sort_unstable();
        let at = |part: f64| {
            let last = nanos.len().saturating_sub(1);
            let nanos = nanos.get((last as f64 * part).round() as usize).copied();
            round(f64::from(nanos.unwrap_or_default()) / 1000.0)
        };
        Self { p50: at(0.5), p99: at(0.99), p999: at(0.999) }
    }
}

/// A snapshot of the total CPU time that the machine has used so far.
#[derive(Debug)]
pub(crate) struct Machine {
    busy: Duration,
    at: Instant,
}

impl Machine {
    pub(crate) fn now() -> anyhow::Result<Self> {
        Ok(Self { busy: busy()?, at: Instant::now() })
    }

    /// The fraction of the machine's CPU capacity that other processes have used since this
    /// snapshot. `own` lists the bench's own processes. They must have started at about the time of
    /// the snapshot, because all CPU time that they have ever used is subtracted.
    pub(crate) fn others(&self, own: &[u32]) -> anyhow::Result<f64> {
        self.others_but(own.iter().map(|&pid| cpu_of(pid)).sum::<anyhow::Result<Duration>>()?)
    }

    /// The fraction of the machine's CPU capacity that other processes have used since this
    /// snapshot. `own` is the CPU time that the bench itself used in that period.
    pub(crate) fn others_but(&self, own: Duration) -> anyhow::Result<f64> {
        let passed = self.at.elapsed().as_secs_f64();
        let cores = std::thread::available_parallelism().map_or(1, usize::from) as f64;
        let busy = busy()?.saturating_sub(self.busy).saturating_sub(own);
        Ok(busy.as_secs_f64() / (passed * cores))
    }
}

/// CPU time of all processes on all cores since the system started.
fn busy() -> anyhow::Result<Duration> {
    let stat = fs::read_to_string("/proc/stat")?;
    let line = stat.lines().next().context("/proc/stat is empty")?;
    let ticks: Vec<u64> = line.split_whitespace().skip(1).map_while(|n| n.parse().ok()).collect();
    // The columns are user, nice, system, idle, iowait, irq, softirq and steal. Sum all of them
    // except idle and iowait.
    let busy = [0, 1, 2, 5, 6, 7].iter().filter_map(|&at| ticks.get(at)).sum::<u64>();
    Ok(Duration::from_millis(busy * 10))
}

/// CPU time used by a process's current threads. Threads that have ended aren't included.
pub(crate) fn cpu_of(pid: u32) -> anyhow::Result<Duration> {
    let mut nanos = 0;
    for thread in fs::read_dir(format!("/proc/{pid}/task"))? {
        // The thread may have ended since the directory was listed.
        let Ok(stat) = fs::read_to_string(thread?.path().join("schedstat")) else { continue };
        let ran = stat.split_whitespace().next().context("an empty schedstat")?;
        nanos += ran.parse::<u64>()?;
    }
    Ok(Duration::from_nanos(nanos))
}

/// Peak memory of a process, in megabytes.
pub(crate) fn peak_mb(pid: u32) -> anyhow::Result<f64> {
    Ok(status_kb(pid, "VmHWM:")? as f64 / 1024.0)
}

/// A value in kB from `/proc/PID/status`.
pub(crate) fn status_kb(pid: u32, line: &str) -> anyhow::Result<u64> {
    let status = fs::read_to_string(format!("/proc/{pid}/status"))?;
    let found = status.lines().find_map(|row| row.strip_prefix(line));
    let kb = found.and_then(|rest| rest.split_whitespace().next());
    Ok(kb.with_context(|| format!("no {line} of {pid}"))?.parse()?)
}

pub(crate) fn median(of: impl Iterator<Item = f64>) -> f64 {
    let mut of: Vec<f64> = of.collect();
    of.sort_by(f64::total_cmp);
    of.get(of.len() / 2).copied().unwrap_or_default()
}

/// Rounds to three decimal places.
pub(crate) fn round(figure: f64) -> f64 {
    (figure * 1000.0).round() / 1000.0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantiles_are_those_of_the_sorted_times() {
        let mut nanos: Vec<u32> = (0..=1000).rev().map(|n| n * 1000).collect();
        assert_eq!(Latencies::of(&mut nanos), Latencies { p50: 500.0, p99: 990.0, p999: 999.0 });
        assert_eq!(Latencies::of(&mut []), Latencies::default());
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn a_process_that_works_uses_the_cpu() {
        let before = cpu_of(std::process::id()).expect("cannot read this process's CPU time");
        let begun = Instant::now();
        while begun.elapsed() < Duration::from_millis(30) {
            std::hint::black_box(begun);
        }
        let used = cpu_of(std::process::id())
            .expect("cannot read this process's CPU time")
            .saturating_sub(before);
        assert!(used > Duration::from_millis(1), "{used:?}");
        assert!(peak_mb(std::process::id()).is_ok_and(|mb| mb > 0.5));
    }
}
