//! The table of the bench `calls`, and its targets.

use super::meter::{CROWDED, Latencies};
use super::{All, Figures, MAIN, Parts, Report, thousands};

/// Targets with 256 calls in flight. `OF_CHAN` and `OF_LOOP` are the minimum call rates relative to
/// the TCP baselines `chan` and `loop`. `CPU` is the maximum CPU time per call relative to `chan`.
const OF_CHAN: f64 = 0.30;
const OF_LOOP: f64 = 0.13;
const CPU: f64 = 5.5;
/// Limits for p50 and p99 latency with one call in flight, relative to a plain TCP round trip.
const RTT: (f64, f64) = (2.0, 2.0);
/// The minimum cast rate, relative to the round-trip rate of a plain TCP connection.
const CASTS: f64 = 0.25;

pub(super) fn of(all: &All) -> Report {
    let (mut report, measured) = (Report::new(all), all.measured);
    if measured == Parts::ALL {
        ratios(&mut report, all);
    }
    if measured.flock {
        let failed: u64 = all.calls.values().map(|it| it.failed).sum();
        report.promise("failed calls", failed.to_string(), "0", failed == 0);
    }
    for (key, figures) in &all.calls {
        scene(&mut report, key, figures, measured);
    }
    if measured.bare {
        report.row("latency of a ping-pong: p50, p99, p99.9", micros(all.rtt.us_loop));
    }
    if measured.casts {
        report.row("casts", per_second(all.casts.flock));
        report.row("… CPU per cast", format!("{:.2} µs", all.casts.cpu_us));
        report.promise("… lost", all.casts.lost.to_string(), "0", all.casts.lost == 0);
    }
    let rss = format!("{:.0}, {:.0} MB", all.rss.nest_mb, all.rss.caller_mb);
    report.row("peak memory: called nest, calling nest", rss);
    let (others, most) = (percent(all.others), percent(CROWDED));
    report.promise("CPU used by other processes", &others, format!("≤ {most}"), !all.void);
    if all.void {
        report.note(format!("VOID: other processes or virtual machines used {others} of the CPU time, so no ratio is judged. Run the bench on an idle machine."));
    }
    if measured != Parts::ALL {
        report.note("The targets compare Flock with both baselines, so --only judges no ratio.");
    }
    report.note(format!("Medians of {} rounds, 64 bytes. loop: a task that sends frames back and forth. chan: callers that share one connection.", all.rounds));
    report
}

/// Adds the ratios that have targets. A void run shows them without their targets.
fn ratios(report: &mut Report, all: &All) {
    let main = all.calls.get(MAIN.key).cloned().unwrap_or_default();
    let mut judge = |what: &str, found: f64, must: f64, at_least: bool| {
        if all.void {
            report.row(what, times(found));
            return;
        }
        let sign = if at_least { "≥" } else { "≤" };
        // A ratio that is 0, infinite or NaN means that one side made no progress.
        let kept = found.is_normal() && if at_least { found >= must } else { found <= must };
        report.promise(what, times(found), format!("{sign} {must:.2} ×"), kept);
    };
    judge("calls/s of flock ÷ chan, 256 in flight", main.ratio_chan, OF_CHAN, true);
    judge("calls/s of flock ÷ loop, 256 in flight", main.ratio_loop, OF_LOOP, true);
    judge("CPU per call of flock ÷ chan, 256 in flight", main.cpu_ratio_chan, CPU, false);
    judge("p50 latency of flock ÷ ping-pong, 1 in flight", all.rtt.p50_ratio, RTT.0, false);
    judge("p99 latency of flock ÷ ping-pong, 1 in flight", all.rtt.p99_ratio, RTT.1, false);
    judge("casts/s ÷ round trips/s of loop", all.casts.ratio_loop, CASTS, true);
    report.row("calls/s of chan ÷ loop, 256 in flight", times(main.chan_of_loop));
}

/// Adds the rows of one scene, with a column for each part that was measured.
fn scene(report: &mut Report, key: &str, it: &Figures, measured: Parts) {
    let (mut names, mut rates, mut cpu) = (Vec::new(), Vec::new(), Vec::new());
    for (is_measured, name, rate, cpu_us) in [
        (measured.flock, "flock", it.flock, it.cpu_us),
        (measured.chan, "chan", it.chan, it.cpu_us_chan),
        (measured.bare, "loop", it.bare, it.cpu_us_loop),
    ] {
        if is_measured {
            names.push(name);
            rates.push(per_second(rate));
            cpu.push(format!("{cpu_us:.2}"));
        }
    }
    let names = names.join(", ");
    report.row(format!("{key} in flight: {names}"), rates.join(", "));
    report.row(format!("… CPU per call: {names}"), format!("{} µs", cpu.join(", ")));
    if measured.flock {
        report.row("… latency of flock: p50, p99, p99.9", micros(it.us));
    }
    if measured == Parts::ALL {
        let ratios = [it.ratio_chan, it.ratio_loop].map(times).join(", ");
        report.row("… calls/s of flock ÷ chan, ÷ loop", ratios);
    }
}

fn times(ratio: f64) -> String {
    format!("{ratio:.2} ×")
}

fn percent(share: f64) -> String {
    format!("{:.0} %", share * 100.0)
}

fn per_second(rate: f64) -> String {
    format!("{}/s", thousands(rate as u64))
}

fn micros(Latencies { p50, p99, p999 }: Latencies) -> String {
    format!("{p50:.1}, {p99:.1}, {p999:.1} µs")
}

#[cfg(test)]
mod tests {
    use super::super::{Casts, Measured, Round, Rtt, SCENES, summed};
    use super::*;

    fn good() -> All {
        let main = Figures {
            ratio_chan: 0.61,
            ratio_loop: 0.36,
            chan_of_loop: 0.55,
            cpu_ratio_chan: 2.9,
            ..Figures::default()
        };
        All {
            measured: Parts::ALL,
            calls: [(MAIN.key, main)].into(),
            rtt: Rtt { p50_ratio: 1.3, p99_ratio: 1.5, ..Rtt::default() },
            casts: Casts { ratio_loop: 0.95, ..Casts::default() },
            ..All::default()
        }
    }

    fn with(change: impl FnOnce(&mut All)) -> All {
        let mut all = good();
        change(&mut all);
        all
    }

    fn main_of(all: &mut All) -> &mut Figures {
        all.calls.get_mut(MAIN.key).expect("the main scene is measured")
    }

    #[test]
    fn each_figure_that_is_missed_breaks_a_promise() {
        assert!(of(&good()).is_as_promised());
        let bad: [fn(&mut All); 8] = [
            |all| main_of(all).ratio_chan = OF_CHAN - 0.01,
            |all| main_of(all).ratio_loop = OF_LOOP - 0.01,
            |all| main_of(all).cpu_ratio_chan = CPU + 0.1,
            |all| main_of(all).failed = 1,
            |all| all.rtt.p50_ratio = RTT.0 + 0.01,
            |all| all.rtt.p99_ratio = RTT.1 + 0.01,
            |all| all.casts.ratio_loop = f64::NAN,
            |all| all.casts.lost = 1,
        ];
        for bad in bad {
            assert!(!of(&with(bad)).is_as_promised());
        }
    }

    #[test]
    fn a_slow_baseline_neither_fails_a_run_nor_hides_a_miss() {
        let mut all = with(|all| main_of(all).chan_of_loop = 0.1);
        assert!(of(&all).is_as_promised());
        main_of(&mut all).ratio_loop = 0.1;
        let table = of(&all).table("calls");
        assert!(table.contains("≥ 0.13 ×  MISSED") && !table.contains("VOID"), "{table}");
    }

    #[test]
    fn a_void_run_fails_and_names_its_cause() {
        let report = of(&with(|all| (all.void, all.others) = (true, 0.42)));
        assert!(!report.is_as_promised());
        assert!(report.table("calls").contains("virtual machines used 42 % of the CPU time"));
    }

    #[test]
    fn a_partial_run_shows_only_what_it_measured() {
        for only in ["flock", "loop", "chan", "refs", "casts"] {
            let measured = Parts::named(only).expect("the part exists");
            let part = |is_measured| {
                let rate = if is_measured { 5.0 } else { 0.0 };
                Measured { rate, cpu_us: rate, ..Measured::default() }
            };
            let [flock, bare, chan] = [measured.flock, measured.bare, measured.chan].map(part);
            let found = [(); 2].map(|()| vec![Round { flock, bare, chan }]);
            let scenes = if measured.casts { &[][..] } else { &SCENES };
            let report =
                of(&All { measured, ..summed(1, scenes, &found, &[part(measured.casts)]) });
            let table = report.table("calls");
            assert!(table.contains(" 5/s") && report.is_as_promised(), "{table}");
            assert!(!["NaN", "inf", " 0/s"].iter().any(|it| table.contains(it)), "{table}");
        }
    }
}
