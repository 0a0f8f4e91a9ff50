//! Measures calls within one thread, compared with actix's own `Addr::send`.

use std::time::{Duration, Instant};

use actix::{Actor, Addr, Context, Handler, Message, MessageResult, ResponseFuture};
use anyhow::{Context as _, ensure};
use flock_actix::{Bird, BirdRef, Flock, Hatching};
use serde::{Deserialize, Serialize};

use super::calls::meter::{Machine, median, round};
use super::{Bench, Options, Progress, Report, thousands};

pub(super) const BENCH: Bench = Bench {
    name: "local",
    what: "calls within a thread, by name and by a kept reference, compared with actix's Addr::send",
    options: &[
        ("--rounds", "10"),
        ("--calls", "50000"),
        ("--names", "10000"),
        ("--many", "1000000"),
    ],
    run,
};

/// The targets apply to a nest with `NAMES` birds. A call by name may cost `BY_NAME` times as much
/// as `Addr::send`. A call through a reused `BirdRef` may cost `KEPT` times as much.
const NAMES: usize = 10_000;
const BY_NAME: f64 = 2.3;
const KEPT: f64 = 2.1;

/// After bird `n`, bird `n + STRIDE` is called. `STRIDE` is a prime, so every bird gets its turn.
const STRIDE: usize = 7919;

/// Time-out for starting all birds.
const PATIENCE: Duration = Duration::from_secs(120);

/// Adds a number to the count, and returns the sum.
#[derive(Clone, Copy, Debug, Message, Serialize, Deserialize)]
#[rtype(result = "u64")]
struct Add(u64);

/// A counter, used both as a bird and as a plain actor.
#[derive(Debug, Default)]
struct Counter(u64);

impl Actor for Counter {
    type Context = Context<Self>;
}

impl Bird for Counter {
    type Args = ();

    async fn hatch((): (), _: &Hatching) -> anyhow::Result<Self> {
        Ok(Self::default())
    }
}

impl Handler<Add> for Counter {
    type Result = MessageResult<Add>;

    fn handle(&mut self, Add(n): Add, _: &mut Context<Self>) -> Self::Result {
        self.0 += n;
        MessageResult(self.0)
    }
}

flock_actix::bird!(Counter as "counter" { Add });

/// How a call is made.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Way {
    /// The baseline: the message goes to the `Addr` of a plain actor, bypassing Flock.
    Addr,
    /// Each call uses a new reference, made from the bird's name.
    Name,
    /// All calls use a reference that was created before the measurement.
    Kept,
}

/// Makes this many calls one after the other. Returns their total time in nanoseconds.
#[derive(Clone, Copy, Debug, Message, Serialize, Deserialize)]
#[rtype(result = "Result<u64, String>")]
struct Drive(Way, usize);

/// Makes the calls. It is a bird itself, so that it runs on the same thread as the birds that it
/// calls.
#[derive(Debug)]
struct Driver {
    flock: Flock,
    names: Vec<String>,
    kept: Vec<BirdRef<Counter>>,
    actors: Vec<Addr<Counter>>,
}

impl Actor for Driver {
    type Context = Context<Self>;
}

impl Bird for Driver {
    /// Number of birds to call, and of plain actors to create.
    type Args = usize;

    async fn hatch(count: usize, bird: &Hatching) -> anyhow::Result<Self> {
        let flock = bird.flock();
        let names: Vec<String> = (0..count).map(name).collect();
        let kept = names.iter().map(|name| flock.bird(name)).collect::<Result<_, _>>()?;
        let actors = (0..count).map(|_| Counter::default().start()).collect();
        Ok(Self { flock, names, kept, actors })
    }
}

impl Handler<Drive> for Driver {
    type Result = ResponseFuture<Result<u64, String>>;

    fn handle(&mut self, Drive(way, calls): Drive, _: &mut Context<Self>) -> Self::Result {
        // All data for the calls is prepared before the time is measured.
        let flock = self.flock.clone();
        let places = (0..calls).map(|call| call * STRIDE % self.names.len());
        match way {
            Way::Addr => {
                let to: Vec<_> = places.map(|at| self.actors[at].clone()).collect();
                Box::pin(timed(to, async |to| to.send(Add(1)).await.is_ok()))
            }
            Way::Name => {
                // Pack all names into one string to keep them in the CPU cache. A real caller would
                // have the name in the cache too, because it has just built or read it.
                let names: String = places.map(|at| self.names[at].as_str()).collect();
                let to: Vec<_> = (0..calls).map(|call| call * NAME..(call + 1) * NAME).collect();
                Box::pin(timed(to, async move |at| {
                    let name = names.get(at.clone()).unwrap_or_default();
                    match flock.bird::<Counter>(name) {
                        Ok(bird) => bird.send(Add(1)).await.is_ok(),
                        Err(_) => false,
                    }
                }))
            }
            Way::Kept => {
                let to: Vec<_> = places.map(|at| self.kept[at].clone()).collect();
                Box::pin(timed(to, async |to| to.send(Add(1)).await.is_ok()))
            }
        }
    }
}

flock_actix::bird!(Driver as "driver" { Drive });

async fn timed<T>(to: Vec<T>, call: impl AsyncFn(&T) -> bool) -> Result<u64, String> {
    let begun = Instant::now();
    for to in &to {
        if !call(to).await {
            return Err("a call failed".to_owned());
        }
    }
    u64::try_from(begun.elapsed().as_nanos()).map_err(|e| e.to_string())
}

/// Length of each name in bytes.
const NAME: usize = 21;

fn name(number: usize) -> String {
    format!("bird/account/{number:08}")
}

/// Times per call in nanoseconds, and their ratios to the time of `Addr::send`. Each figure is the
/// median of all rounds.
#[derive(Clone, Copy, Debug, Default, Serialize)]
struct Figures {
    names: usize,
    addr_ns: f64,
    name_ns: f64,
    kept_ns: f64,
    name_ratio: f64,
    kept_ratio: f64,
}

#[derive(Clone, Debug, Serialize)]
struct All {
    rounds: usize,
    others: f64,
    local: Vec<Figures>,
}

fn run(options: &Options, progress: &Progress) -> anyhow::Result<Report> {
    let rounds = options.get::<usize>("--rounds")?.max(1);
    let calls = options.get("--calls")?;
    let machine = Machine::now()?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let mut local = Vec::new();
    for count in [options.get::<usize>("--names")?, options.get("--many")?] {
        if count > 0 {
            local.push(runtime.block_on(measure(count, rounds, calls, progress))?);
        }
    }
    let others = round(machine.others(&[std::process::id()])?);
    Ok(report(&All { rounds, others, local }))
}

async fn measure(
    count: usize,
    rounds: usize,
    calls: usize,
    progress: &Progress,
) -> anyhow::Result<Figures> {
    ensure!(
        !count.is_multiple_of(STRIDE),
        "the number of birds must not be a multiple of {STRIDE}"
    );
    progress.now(format_args!("starting {} birds", thousands(count as u64)));
    let flock = Flock::builder("flock-bench").species::<Counter>().species::<Driver>();
    let flock = flock.local().await?;
    let birds = (0..count).map(|number| (name(number), ()));
    drop(flock.start_many::<Counter>(birds).deadline(PATIENCE).await.into_result()?);
    let driver = flock.start::<Driver>("driver", count).deadline(PATIENCE).await?;
    let ask = async |way| {
        let took = driver.send(Drive(way, calls)).deadline(PATIENCE).await?;
        let took = took.map_err(anyhow::Error::msg).context("not all calls were answered")?;
        anyhow::Ok(took as f64 / calls as f64)
    };
    let mut found = Vec::new();
    for number in 0..=rounds {
        progress.now(format_args!("{} names, round {number}", thousands(count as u64)));
        let addr = ask(Way::Addr).await?;
        // Alternate the order each round, because the second measurement benefits from a warm CPU
        // cache.
        let (name, kept) = if number % 2 == 0 {
            let name = ask(Way::Name).await?;
            (name, ask(Way::Kept).await?)
        } else {
            let kept = ask(Way::Kept).await?;
            (ask(Way::Name).await?, kept)
        };
        let round = [addr, name, kept];
        // The first round is a warm-up.
        if number > 0 {
            found.push(round);
        }
    }
    Ok(figures(count, &found))
}

fn figures(names: usize, rounds: &[[f64; 3]]) -> Figures {
    let over = |of: fn(&[f64; 3]) -> f64| round(median(rounds.iter().map(of)));
    Figures {
        names,
        addr_ns: over(|[addr, ..]| *addr),
        name_ns: over(|[_, name, _]| *name),
        kept_ns: over(|[.., kept]| *kept),
        name_ratio: over(|[addr, name, _]| name / addr),
        kept_ratio: over(|[addr, _, kept]| kept / addr),
    }
}

fn report(all: &All) -> Report {
    let mut report = Report::new(all);
    for it in &all.local {
        let names = thousands(it.names as u64);
        report.row(format!("{names} names: Addr::send"), format!("{:.0} ns", it.addr_ns));
        for (what, ns, ratio, must) in [
            ("by name", it.name_ns, it.name_ratio, BY_NAME),
            ("by a kept reference", it.kept_ns, it.kept_ratio, KEPT),
        ] {
            report.row(format!("… {what}"), format!("{ns:.0} ns"));
            let (what, found) = (format!("… {what}, ÷ Addr::send"), format!("{ratio:.2} ×"));
            if it.names == NAMES {
                report.promise(what, found, format!("≤ {must:.1} ×"), ratio > 0.0 && ratio <= must);
            } else {
                report.row(what, found);
            }
        }
    }
    report.row("CPU used by other processes", format!("{:.0} %", all.others * 100.0));
    report.note(format!(
        "Medians of {} rounds. One call at a time, to each of the birds or actors in turn.",
        all.rounds
    ));
    report
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_call_breaks_a_promise_of_ten_thousand_names() {
        let all = |names, name, kept| {
            let local = vec![figures(names, &[[100.0, name, kept]])];
            report(&All { rounds: 1, others: 0.0, local })
        };
        assert!(all(NAMES, 229.0, 209.0).is_as_promised());
        assert!(!all(NAMES, 231.0, 209.0).is_as_promised());
        assert!(!all(NAMES, 229.0, 211.0).is_as_promised());
        assert!(all(1_000_000, 300.0, 300.0).is_as_promised());
    }
}
