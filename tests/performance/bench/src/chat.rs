//! Sends one line to the sessions of a chat on three nests, beside the same actors in one process.
//!
//! Each nest is a process, and has a third of the sessions on a thread of their own. The single process has three such
//! threads. The sessions have no sockets, so the figures are only for the way to their handlers.

mod actors;

use std::io::Write as _;
use std::time::{Duration, Instant};

use actix::{Actor as _, Arbiter, System};
use anyhow::{Context as _, Result};
use flock_actix::Builder;
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};
use tokio::time::timeout;

use self::actors::{GROUP, Host, Line, Listener, Open, Server};
use super::calls::echo::{Child, FLOCK, end_with_the_parent};
use super::calls::meter::{self, cpu_of};
use super::figures::{Figures, median};
use super::{Bench, Misuse, Options, Progress, Report};

pub(super) const BENCH: Bench = Bench {
    name: "chat",
    what: "one line to all sessions of a chat on three nests, beside the same server in one process",
    options: &[("--sessions", "3000"), ("--lines", "500"), ("--rounds", "7")],
    run,
};

const AS_NEST: &str = "chat-nest";
const NAME_VARIABLE: &str = "FLOCK_BENCH_NEST";
const SEED_VARIABLE: &str = "FLOCK_BENCH_SEED";

/// The first one is the bench's own process, and has the server.
const NESTS: [&str; 3] = ["first", "second", "third"];

const PATIENCE: Duration = Duration::from_secs(30);

/// The costs of one line.
struct Costs {
    /// The median time until the last session has it.
    time: f64,
    /// In all processes.
    cpu: f64,
}

struct Meter {
    delivered: UnboundedReceiver<()>,
    pids: Vec<u32>,
    lines: usize,
}

pub(super) fn play(word: &str) -> Option<Result<()>> {
    let serve = async {
        let name = std::env::var(NAME_VARIABLE)?;
        let seed = std::env::var(SEED_VARIABLE)?;
        let flock = nest(&name)?.seeds([seed]).join().await?;
        println!("{}", flock.address().context("the nest has no address")?);
        std::io::stdout().flush()?;
        std::future::pending().await
    };
    (word == AS_NEST).then(|| end_with_the_parent().and_then(|()| System::new().block_on(serve)))
}

fn nest(name: &str) -> Result<Builder> {
    let nest = flock_tests::builder(FLOCK)?.name(name).label(name).workers(1);
    Ok(nest.species::<Host>().species::<Server>())
}

fn run(options: &Options, progress: &Progress) -> Result<Report> {
    let sessions = options.get::<usize>("--sessions")? / NESTS.len();
    let (lines, rounds): (usize, usize) = (options.get("--lines")?, options.get("--rounds")?);
    if sessions == 0 || lines == 0 || rounds == 0 {
        return Err(Misuse("it takes three sessions, a line and a round".into()).into());
    }
    let rounds = System::new().block_on(measure(sessions, lines, rounds, progress))?;
    let mut figures = Figures::default();
    let ways = ["one process", "three nests, a list of recipients", "three nests, a group"];
    for (way, name) in ways.into_iter().enumerate() {
        figures.heading = format!("{name}: ");
        figures.show("ms until the last session has a line", median(&rounds, |it| it[way].time));
        figures.show("ms of CPU for a line", median(&rounds, |it| it[way].cpu));
        if way > 0 {
            figures.show("time ÷ one process", median(&rounds, |it| it[way].time / it[0].time));
            figures.show("CPU ÷ one process", median(&rounds, |it| it[way].cpu / it[0].cpu));
        }
    }
    Ok(figures.into_report())
}

/// `sessions` is the number on each nest.
async fn measure(
    sessions: usize,
    lines: usize,
    rounds: usize,
    progress: &Progress,
) -> Result<Vec<[Costs; 3]>> {
    progress.now("starting the nests");
    let flock = nest(NESTS[0])?.join().await?;
    let seed = flock.address().context("the nest has no address")?.to_string();
    let start = |name| Child::start_with(AS_NEST, &[(NAME_VARIABLE, name), (SEED_VARIABLE, &seed)]);
    let others = [start(NESTS[1])?, start(NESTS[2])?];
    flock.ready(NESTS.len(), PATIENCE).await?;

    let (tell, delivered) = unbounded_channel();
    let listener = Listener(tell).start().recipient();
    let open = || Open { sessions, listener: listener.clone() };
    let plain = Server::start_in_arbiter(&Arbiter::new().handle(), |_| Server::default());
    let bird = flock.start::<Server>("server", ()).on(NESTS[0]).await?;
    for name in NESTS {
        plain.send(open().run().await.context("the sessions didn't start")?).await?;
        let host = flock.start::<Host>(name, ()).on(name).await?;
        bird.send(host.send(open()).await?.context("the sessions didn't start")?).await?;
    }
    let group = flock.group::<Line>(GROUP)?;

    let pids = others.iter().map(Child::pid).chain([std::process::id()]).collect();
    let mut meter = Meter { delivered, pids, lines };
    let mut all = Vec::new();
    for round in 1..=rounds {
        progress.now(format_args!("round {round} of {rounds}"));
        all.push([
            meter.measure(|line| plain.do_send(line)).await?,
            meter.measure(|line| bird.do_send(line)).await?,
            meter.measure(|line| group.broadcast(line)).await?,
        ]);
    }
    Ok(all)
}

impl Meter {
    /// Sends one line after the other.
    async fn measure(&mut self, say: impl Fn(Line)) -> Result<Costs> {
        let cpu_before = self.cpu()?;
        let mut times = Vec::new();
        for _ in 0..self.lines {
            let begun = Instant::now();
            say(Line("x".repeat(64)));
            for _ in NESTS {
                let delivered = timeout(PATIENCE, self.delivered.recv()).await;
                delivered.ok().flatten().context("a session has missed a line")?;
            }
            times.push(begun.elapsed().as_secs_f64() * 1000.0);
        }
        let cpu = self.cpu()?.saturating_sub(cpu_before).as_secs_f64() * 1000.0;
        Ok(Costs { time: meter::median(times.into_iter()), cpu: cpu / self.lines as f64 })
    }

    fn cpu(&self) -> Result<Duration> {
        self.pids.iter().map(|&pid| cpu_of(pid)).sum()
    }
}
