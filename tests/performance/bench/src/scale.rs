//! A flock of the largest size that the manual names. Measures what an idle nest costs there, and then lets nests
//! join, leave, restart, die and freeze.
//!
//! Only a violation fails this bench, and no time does: all nests share the cores of one machine.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Error, Result, ensure};
use flock_tests::protocol::{Bulk, Command, Voice};
use flock_tests::{Nest, Nests, check_census, check_members, names, single};
use harness::retry;

use super::calls::meter::{cpu_of, median, status_kb};
use super::figures::Figures;
use super::{Bench, Misuse, Options, Progress, Report, all_join, nest, nests};

pub(super) const BENCH: Bench = Bench {
    name: "scale",
    what: "a hundred real nests: what an idle one costs, and a join, a leave, restarts, a kill and a freeze",
    options: &[
        ("--nests", "100"),
        ("--birds", "100000"),
        ("--restarts", "10"),
        ("--seconds", "10"),
    ],
    run,
};

/// The nest that is the seed of all others, makes the calls, and stays.
const CALLER: &str = "nest-0";

/// Every nest records every start. Larger batches would keep all of them from the cores for too long.
const STARTS_AT_ONCE: usize = 1000;

/// Enough to reach each thread of a nest.
const SAMPLES_PER_NEST: usize = 8;

/// A nest must answer a command within 40 s.
const PATIENCE: Duration = Duration::from_secs(30);

/// The instance of each bird.
type Instances = BTreeMap<String, Voice>;

struct Run<'a> {
    nests: Nests,
    birds: Vec<String>,
    /// As of the last step.
    instances: Instances,
    figures: Figures,
    progress: &'a Progress,
}

fn run(options: &Options, progress: &Progress) -> Result<Report> {
    let (size, birds): (usize, usize) = (options.get("--nests")?, options.get("--birds")?);
    let restarts: usize = options.get("--restarts")?;
    let idle_span = options.seconds("--seconds")?;
    if restarts == 0 || size < restarts + 4 || birds < 50 * size {
        let rule = "it takes a restart, four more nests than restarts, and 50 birds for each nest";
        return Err(Misuse(rule.into()).into());
    }
    let mut run = Run::start(size, birds, progress)?;
    run.connect_all();
    run.measure_idle(idle_span)?;

    let named = |number: usize| format!("nest-{number}");
    run.join(&named(size))?;
    run.leave(&named(1))?;
    run.restart(&(4..4 + restarts).map(named).collect::<Vec<_>>())?;
    run.kill(&named(2))?;
    run.freeze(&named(3))?;

    // Only once, because each nest lists all birds for it.
    progress.now("comparing the registries");
    retry(|| run.nests.homes(&run.birds).map_err(Error::msg))?;
    Ok(run.figures.into_report())
}

impl<'a> Run<'a> {
    fn start(size: usize, birds: usize, progress: &'a Progress) -> Result<Self> {
        progress.now(format_args!("starting {size} nests"));
        let mut figures = Figures::default();
        let begun = Instant::now();
        let mut nests = nests(1)?;
        for joiner in all_join(size - 1, &seeds(&nests))? {
            nests.add(joiner);
        }
        retry(|| check_members(nests.all()).map_err(Error::msg))?;
        figures.show("nests", size as f64);
        figures.show("seconds until they are one flock", begun.elapsed().as_secs_f64());

        let birds = names(birds);
        let mut started = 0;
        for batch in birds.chunks(STARTS_AT_ONCE) {
            progress.now(format_args!("{started} birds have started"));
            let start = Command::StartMany { names: batch.to_vec(), deadline: PATIENCE };
            let bulk: Bulk = nests.nest(CALLER).ask(start);
            ensure!(bulk.failed.is_empty(), "a bird didn't start: {:?}", bulk.failed.first());
            started += batch.len();
            nests.all().for_each(|nest| nest.ask(Command::Await(started)));
        }
        figures.show("birds", birds.len() as f64);
        let mut run = Self { nests, birds, instances: Instances::new(), figures, progress };
        run.settle()?;
        run.instances = run.call_all();
        Ok(run)
    }

    /// A nest opens its connections for calls at their first use.
    fn connect_all(&self) {
        self.progress.now("each nest calls all others");
        let sample = |nest: &Nest| self.birds_on(&[nest.name()]).into_iter().take(SAMPLES_PER_NEST);
        let samples: Vec<_> = self.nests.all().flat_map(sample).collect();
        for nest in self.nests.all() {
            self.nests.answer_to([nest], &samples, PATIENCE);
        }
    }

    fn measure_idle(&mut self, span: Duration) -> Result<()> {
        self.progress.now("measuring the idle nests");
        let pids: Vec<_> = self.nests.all().map(Nest::pid).collect();
        let cpu = || pids.iter().map(|&pid| cpu_of(pid)).sum::<Result<Duration>>();
        let cpu_before = cpu()?;
        let bytes_before = loopback_bytes()?;
        let begun = Instant::now();
        std::thread::sleep(span);
        let cpu = cpu()?.saturating_sub(cpu_before);
        let bytes = loopback_bytes()? - bytes_before;
        let nest_seconds = begun.elapsed().as_secs_f64() * pids.len() as f64;

        // The median leaves out the caller, which has held all names for this bench.
        let typical = |read: fn(u32) -> Result<u64>| {
            let all = pids.iter().map(|&pid| read(pid)).collect::<Result<Vec<_>>>()?;
            anyhow::Ok(median(all.into_iter().map(|figure| figure as f64)))
        };
        let figures = &mut self.figures;
        figures.heading = "an idle nest: ".into();
        figures.show("resident MiB", typical(|pid| status_kb(pid, "VmRSS:"))? / 1024.0);
        figures.show("% of a core", 100.0 * cpu.as_secs_f64() / nest_seconds);
        figures.show("kB sent per second", bytes as f64 / 1000.0 / nest_seconds);
        figures.show("open files", typical(|pid| entries(pid, "fd"))?);
        figures.show("threads", typical(|pid| entries(pid, "task"))?);
        Ok(())
    }

    fn join(&mut self, name: &str) -> Result<()> {
        self.nests.load(&[CALLER], &self.birds);
        self.step("a join", &[name], |run| run.start_nest(name))?;
        self.end_load()
    }

    fn leave(&mut self, name: &str) -> Result<()> {
        self.nests.load(&[CALLER], &self.birds_on(&[name]));
        self.step("a leave", &[name], |run| run.nests.terminate(name, PATIENCE))?;
        self.end_load()
    }

    /// As in a deploy, the next nest stops when the last one is up, while birds still move to that.
    fn restart(&mut self, names: &[String]) -> Result<()> {
        let names: Vec<_> = names.iter().map(String::as_str).collect();
        self.nests.load(&[CALLER], &self.birds_on(&names));
        self.step("a rolling restart", &names, |run| {
            names.iter().try_for_each(|name| {
                run.nests.terminate(name, PATIENCE)?;
                run.start_nest(name)
            })
        })?;
        self.end_load()
    }

    fn kill(&mut self, name: &str) -> Result<()> {
        self.step("a kill", &[name], |run| {
            run.nests.kill(name);
            Ok(())
        })
    }

    /// The nest stays frozen until the others have declared it dead, and run its birds.
    fn freeze(&mut self, name: &str) -> Result<()> {
        let frozen = self.nests.take(name);
        self.step("a freeze", &[name], |_| {
            frozen.signal("STOP");
            Ok(())
        })?;
        self.step("a thaw", &[name], |run| {
            frozen.signal("CONT");
            run.nests.add(frozen);
            Ok(())
        })
    }

    /// Makes a change to the nests `changed`. Then each bird must run once, and all birds that neither were nor are
    /// on these nests must still have the same instance.
    fn step(
        &mut self,
        what: &str,
        changed: &[&str],
        change: impl FnOnce(&mut Self) -> Result<()>,
    ) -> Result<()> {
        self.progress.now(what);
        let begun = Instant::now();
        change(self).and_then(|()| self.settle()).with_context(|| what.to_owned())?;
        let took = begun.elapsed();
        let instances = self.call_all();
        let moved = count_moves(&self.instances, &instances, changed);
        let moved = moved.with_context(|| what.to_owned())?;
        self.instances = instances;
        self.figures.heading = format!("{what}: ");
        self.figures.show("seconds until all is checked", took.as_secs_f64());
        self.figures.at_least("birds that moved", moved as f64, 1.0);
        Ok(())
    }

    /// Waits until the nests agree on their members, and each bird runs once, where the caller expects it.
    fn settle(&self) -> Result<()> {
        retry(|| {
            check_members(self.nests.all()).map_err(Error::msg)?;
            let actors: usize =
                self.nests.all().map(|nest| nest.ask::<usize>(Command::Lives)).sum();
            let birds = self.birds.len();
            ensure!(actors == birds, "the processes have {actors} actors for {birds} birds");
            let census = self.nests.census();
            check_census(&census, &self.birds).map_err(Error::msg)?;
            let homes = single(census);
            let hosts: BTreeSet<_> = homes.values().collect();
            ensure!(hosts.len() == self.nests.all().count(), "a nest has no bird");
            let expected: BTreeMap<String, Option<String>> =
                self.nests.nest(CALLER).ask(Command::Birds);
            for (bird, home) in &homes {
                let owner = expected.get(bird).and_then(Option::as_ref);
                ensure!(owner == Some(home), "{bird} runs on {home}, but belongs on {owner:?}");
            }
            Ok(())
        })
    }

    fn call_all(&self) -> Instances {
        // In batches, because each command has a time limit.
        let call = |batch| self.nests.answer_to([self.nests.nest(CALLER)], batch, PATIENCE);
        self.birds.chunks(10_000).flat_map(call).collect()
    }

    fn start_nest(&mut self, name: &str) -> Result<()> {
        self.nests.add(nest(name.into(), seeds(&self.nests))?);
        Ok(())
    }

    fn birds_on(&self, nests: &[&str]) -> Vec<String> {
        let birds = self.instances.iter().filter(|(_, voice)| nests.contains(&&*voice.nest));
        birds.map(|(bird, _)| bird.clone()).collect()
    }

    fn end_load(&mut self) -> Result<()> {
        let load = self.nests.quiet(&[CALLER]);
        if let [first, ..] = &load.failed[..] {
            let step = &self.figures.heading;
            let failed = load.failed.len();
            anyhow::bail!("{step}{failed} calls have failed, the first: {first}");
        }
        self.figures.at_least("calls, all answered", load.answered as f64, 1.0);
        Ok(())
    }
}

fn seeds(nests: &Nests) -> Vec<String> {
    vec![nests.nest(CALLER).address().into()]
}

/// How many birds have a new instance. Fails if one of them has nothing to do with the nests `changed`.
fn count_moves(before: &Instances, after: &Instances, changed: &[&str]) -> Result<usize> {
    let mut moved = 0;
    for (bird, old) in before {
        let new = after.get(bird).with_context(|| format!("{bird} is lost"))?;
        if new != old {
            let had_to = [old, new].iter().any(|voice| changed.contains(&&*voice.nest));
            ensure!(had_to, "{bird} had no reason to move from {old:?} to {new:?}");
            moved += 1;
        }
    }
    Ok(moved)
}

/// What all processes of this machine have sent on the loopback, with the headers of the packets.
fn loopback_bytes() -> Result<u64> {
    let devices = fs::read_to_string("/proc/net/dev")?;
    let counters = devices.lines().find_map(|line| line.trim_start().strip_prefix("lo:"));
    Ok(counters.and_then(|line| line.split_whitespace().next()).context("no loopback")?.parse()?)
}

fn entries(pid: u32, folder: &str) -> Result<u64> {
    Ok(fs::read_dir(format!("/proc/{pid}/{folder}"))?.count() as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn robin(nest: &str, life: &str) -> Instances {
        [("robin".into(), Voice { nest: nest.into(), life: life.into() })].into()
    }

    #[test]
    fn a_bird_may_get_a_new_instance_only_from_or_on_a_changed_nest() {
        let moves = |after, changed| count_moves(&robin("a", "1"), &after, &[changed]).ok();
        assert_eq!(moves(robin("a", "1"), "c"), Some(0));
        assert_eq!(moves(robin("b", "2"), "a"), Some(1));
        assert_eq!(moves(robin("b", "2"), "b"), Some(1));
        assert_eq!(moves(robin("b", "2"), "c"), None);
        assert_eq!(moves(robin("a", "2"), "c"), None);
        assert_eq!(moves(Instances::new(), "a"), None);
    }
}
