//! The bird that is called, and the process that runs it.

use std::io::{BufRead as _, Write as _};
use std::process::Command;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use actix::{Actor, Context, Handler, Message, MessageResult, Recipient};
use anyhow::Context as _;
use flock_actix::{Bird, Hatching};
use harness::Process;
use serde::{Deserialize, Serialize};

/// A call that the bird answers with the same data.
#[derive(Clone, Debug, Message, Serialize, Deserialize)]
#[rtype(result = "Pong")]
pub(crate) struct Ping {
    pub(crate) n: u64,
    #[serde(with = "serde_bytes")]
    pub(crate) data: Vec<u8>,
}

/// The answer to a [`Ping`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Pong {
    pub(crate) n: u64,
    #[serde(with = "serde_bytes")]
    pub(crate) data: Vec<u8>,
}

/// A cast, which the bird only counts.
#[derive(Debug, Message, Serialize, Deserialize)]
#[rtype(result = "()")]
pub(crate) struct Note {
    pub(crate) n: u64,
    #[serde(with = "serde_bytes")]
    pub(crate) data: Vec<u8>,
}

/// Asks how many [`Note`]s all birds of the process have handled.
#[derive(Clone, Copy, Debug, Message, Serialize, Deserialize)]
#[rtype(result = "u64")]
pub(crate) struct Arrived;

static NOTES: AtomicU64 = AtomicU64::new(0);

/// Asks the bird to start an [`Echo`] on its thread, as a plain actix actor.
#[derive(Clone, Copy, Debug, Message, Serialize, Deserialize)]
#[rtype(result = "PlainActor")]
pub(crate) struct StartPlainActor;

/// The answer to [`StartPlainActor`].
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct PlainActor {
    #[serde(with = "flock_actix::recipient")]
    pub(crate) recipient: Recipient<Ping>,
}

/// A call that takes CPU time in proportion to its number of steps.
#[derive(Clone, Copy, Debug, Message, Serialize, Deserialize)]
#[rtype(result = "u64")]
pub(crate) struct Work(pub(crate) u32);

impl Work {
    pub(crate) fn run(self) -> u64 {
        let step = |state: u64, _| (state ^ state >> 29).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        (0..self.0).fold(std::hint::black_box(1), step)
    }
}

/// Answers each [`Ping`] with the same data.
#[derive(Debug)]
pub(crate) struct Echo;

impl Actor for Echo {
    type Context = Context<Self>;
}

impl Bird for Echo {
    type Args = ();

    async fn hatch((): (), _: &Hatching) -> anyhow::Result<Self> {
        Ok(Self)
    }
}

impl Handler<Ping> for Echo {
    type Result = MessageResult<Ping>;

    fn handle(&mut self, Ping { n, data }: Ping, _: &mut Context<Self>) -> Self::Result {
        MessageResult(Pong { n, data })
    }
}

impl Handler<Note> for Echo {
    type Result = ();

    fn handle(&mut self, _: Note, _: &mut Context<Self>) {
        NOTES.fetch_add(1, Ordering::Relaxed);
    }
}

impl Handler<Arrived> for Echo {
    type Result = u64;

    fn handle(&mut self, _: Arrived, _: &mut Context<Self>) -> u64 {
        NOTES.load(Ordering::Relaxed)
    }
}

impl Handler<Work> for Echo {
    type Result = u64;

    fn handle(&mut self, work: Work, _: &mut Context<Self>) -> u64 {
        work.run()
    }
}

impl Handler<StartPlainActor> for Echo {
    type Result = MessageResult<StartPlainActor>;

    fn handle(&mut self, _: StartPlainActor, _: &mut Context<Self>) -> Self::Result {
        MessageResult(PlainActor { recipient: Self.start().recipient() })
    }
}

flock_actix::bird!(Echo as "echo" { Ping, Note, Arrived, Work, StartPlainActor });

pub(crate) const FLOCK: &str = "flock-bench";

/// Time-out for a child to start listening.
const PATIENCE: Duration = Duration::from_secs(60);

/// The environment variable with the address at which other nests dial the callee.
pub(crate) const ADVERTISE: &str = "FLOCK_BENCH_ADVERTISE";

/// Runs a nest that can hatch [`Echo`] birds, until the process ends.
pub(crate) fn serve() -> anyhow::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        let mut nest = flock_tests::builder(FLOCK)?.workers(1).name("callee").species::<Echo>();
        if let Ok(address) = std::env::var(ADVERTISE) {
            nest = nest.advertise(address);
        }
        let flock = nest.join().await?;
        println!("{}", flock.address().context("the nest has no address")?);
        std::io::stdout().flush()?;
        std::future::pending().await
    })
}

/// A child process that runs this same program in another role, for instance as the called nest.
/// Dropping this value kills the child. The child also exits by itself if its parent ends.
#[derive(Debug)]
pub(crate) struct Child {
    process: Process,
    /// The first line that the child printed: the address on which it listens.
    pub(crate) says: String,
}

impl Child {
    pub(crate) fn start(role: &str) -> anyhow::Result<Self> {
        Self::start_with(role, &[])
    }

    pub(crate) fn start_with(role: &str, vars: &[(&str, &str)]) -> anyhow::Result<Self> {
        let program = std::env::current_exe().context("cannot find this program's file")?;
        let mut process = Command::new(program);
        process.envs(vars.iter().copied());
        Self::spawn(process, role)
    }

    /// Starts a command that runs this program.
    pub(crate) fn spawn(mut process: Command, role: &str) -> anyhow::Result<Self> {
        let mut process = Process::start(process.arg(role))?;
        let says = process.next_line(PATIENCE).with_context(|| format!("cannot start {role}"))?;
        Ok(Self { process, says })
    }

    pub(crate) fn pid(&self) -> u32 {
        self.process.pid()
    }
}

/// Starts a thread that exits this process when its standard input closes, which happens when the
/// parent process ends.
pub(crate) fn end_with_the_parent() -> anyhow::Result<()> {
    let wait = || {
        for _ in std::io::stdin().lock().lines().map_while(Result::ok) {}
        std::process::exit(0);
    };
    std::thread::Builder::new().name("parent".into()).spawn(wait)?;
    Ok(())
}
