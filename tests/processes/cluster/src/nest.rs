//! Runs a nest as a child process of a test: starts it, sends it commands, and stops it.

use std::marker::PhantomData;
use std::time::Duration;

use anyhow::Context as _;
use harness::Process;
use serde::de::DeserializeOwned;

use crate::protocol::{Command, Hello, Orders, Question};

/// How long to wait for a nest to start or reply. Only a hung nest takes this long.
const PATIENCE: Duration = Duration::from_secs(40);

/// A nest that runs as a child process. Dropping this value kills the process, even if the test
/// panics. If the test process itself is killed, the nest's standard input closes, and the nest
/// exits.
#[derive(Debug)]
pub struct Nest {
    name: String,
    address: String,
    listens_at: String,
    process: Process,
}

impl Nest {
    /// Starts a nest and waits until it has joined the flock. `program` is the command line to run.
    /// It may begin with a wrapper such as `ip netns exec`.
    ///
    /// # Panics
    /// If the nest doesn't start in time.
    #[track_caller]
    pub fn start(program: &[&str], orders: &Orders) -> Self {
        Self::start_with(program, orders, None)
    }

    /// Like [`Self::start`], but with this flock key in the nest's environment.
    ///
    /// # Panics
    /// If the nest doesn't start in time.
    #[track_caller]
    pub fn start_with(program: &[&str], orders: &Orders, key: Option<&str>) -> Self {
        let name = orders.name.clone();
        let (first, rest) = program.split_first().expect("no program was given");
        let mut command = std::process::Command::new(first);
        command.args(rest).arg(serde_json::to_string(orders).expect("cannot encode the orders"));
        command.envs(key.map(|key| (crate::KEY, key)));
        let mut process = Process::start(&mut command).unwrap_or_else(|e| panic!("{e:#}"));
        let listens_at = match process.next_json(PATIENCE) {
            Ok(Hello { address }) => address,
            Err(e) => panic!("{name} didn't start: {e:#}"),
        };
        let address = orders.advertise.clone().unwrap_or_else(|| listens_at.clone());
        Self { name, address, listens_at, process }
    }

    /// The nest's name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The address to which other nests connect, as `host:port`.
    pub fn address(&self) -> &str {
        &self.address
    }

    /// The address on which the nest listens, as `host:port`. It differs from [`Self::address`] if
    /// a proxy is in front of the nest.
    pub fn listens_at(&self) -> &str {
        &self.listens_at
    }

    /// The process id.
    pub fn pid(&self) -> u32 {
        self.process.pid()
    }

    /// Whether the process has ended.
    pub fn is_gone(&self) -> bool {
        self.process.is_gone()
    }

    /// Sends a command and waits for the answer.
    ///
    /// # Panics
    /// If the nest has ended or doesn't answer in time.
    #[track_caller]
    pub fn ask<T: DeserializeOwned>(&self, command: Command) -> T {
        self.begin(command).wait()
    }

    /// Sends a command without waiting for the answer.
    ///
    /// # Panics
    /// If the nest has ended.
    #[track_caller]
    pub fn begin<T>(&self, command: Command) -> Pending<T> {
        let asked = format!("{} was asked to {command:.200?}", self.name);
        match self.process.request(|id| Question { id, command }, PATIENCE) {
            Ok(answer) => Pending { asked, answer, kind: PhantomData },
            Err(e) => panic!("{asked}, but {e:#}"),
        }
    }

    /// Sends a signal to the process. `signal` is a name for the `kill` command, such as `STOP` or
    /// `CONT`.
    ///
    /// # Panics
    /// If the signal can't be sent.
    #[track_caller]
    pub fn signal(&self, signal: &str) {
        if let Err(e) = self.process.signal(signal) {
            panic!("{}: {e:#}", self.name);
        }
    }

    /// Sends SIGTERM to the process, and waits for it to exit successfully.
    ///
    /// # Errors
    /// If the process fails, or still runs after `within`.
    pub fn terminate(self, within: Duration) -> anyhow::Result<()> {
        self.signal("TERM");
        self.ends(within)
    }

    /// Waits for the process to exit successfully.
    ///
    /// # Errors
    /// If the process fails, or still runs after `within`.
    pub fn ends(self, within: Duration) -> anyhow::Result<()> {
        self.process.ends(within)
    }

    /// Kills the process with SIGKILL, like `kill -9`: the nest can't hand its birds over.
    pub fn kill(self) {
        drop(self);
    }

    /// When a test fails, prints the events that the nest has recorded. Prints nothing if the nest
    /// hangs.
    fn print_events(&self) {
        let question = |id| Question { id, command: Command::Events };
        let events = self.process.request(question, Duration::from_secs(2));
        for event in events.and_then(harness::Pending::wait::<Vec<String>>).unwrap_or_default() {
            eprintln!("{}: {event}", self.name);
        }
    }
}

impl Drop for Nest {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.print_events();
        }
        self.process.kill();
        harness::retire_address(&self.listens_at);
    }
}

/// The answer to a command, which may not have arrived yet.
#[derive(Debug)]
#[must_use = "the answer may be an error"]
pub struct Pending<T> {
    asked: String,
    answer: harness::Pending,
    kind: PhantomData<fn() -> T>,
}

impl<T: DeserializeOwned> Pending<T> {
    /// Waits for the answer.
    ///
    /// # Panics
    /// If the nest has ended or doesn't answer in time.
    #[track_caller]
    pub fn wait(self) -> T {
        self.try_wait().unwrap_or_else(|e| panic!("{e:#}"))
    }

    /// Like [`Self::wait`], but returns an error instead of panicking. Use it if the nest may exit
    /// before it answers.
    ///
    /// # Errors
    /// If the nest has exited, doesn't answer in time, or sent an answer of the wrong type.
    pub fn try_wait(self) -> anyhow::Result<T> {
        self.answer.wait().with_context(|| format!("{}, but", self.asked))
    }
}
