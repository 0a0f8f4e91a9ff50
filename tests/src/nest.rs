//! Runs a nest as a child process of a test: starts it, sends it commands, and stops it.

use std::collections::HashMap;
use std::io::{BufRead as _, BufReader, Lines, Write as _};
use std::marker::PhantomData;
use std::process::{Child, ChildStdin, ChildStdout, Command as Process, Stdio};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail};
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::protocol::{Command, Hello, Orders, Question, Reply};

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
    process: Child,
    questions: Mutex<ChildStdin>,
    open: Open,
    next: AtomicU64,
}

/// The reply channel of each pending request, by id. `None` once the nest has exited.
type Open = Arc<Mutex<Option<HashMap<u64, Sender<Value>>>>>;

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
        let (name, advertise) = (orders.name.clone(), orders.advertise.clone());
        let orders = serde_json::to_string(orders).expect("cannot encode the orders");
        let (first, rest) = program.split_first().expect("no program was given");
        let mut process = Process::new(first)
            .args(rest)
            .arg(orders)
            .envs(key.map(|key| (crate::KEY, key)))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap_or_else(|e| panic!("cannot run {first}: {e}"));
        let pipes = process.stdin.take().zip(process.stdout.take());
        let (questions, stdout) = pipes.expect("standard input and output are pipes");
        let (tell, hello) = channel();
        let open = Open::new(Mutex::new(Some(HashMap::new())));
        let answers = Arc::clone(&open);
        std::thread::spawn(move || read_replies(BufReader::new(stdout).lines(), &tell, &answers));
        // From here on, a panic drops `nest`, which kills the process.
        let mut nest = Self {
            name,
            address: String::new(),
            listens_at: String::new(),
            process,
            questions: questions.into(),
            open,
            next: AtomicU64::new(0),
        };
        match hello.recv_timeout(PATIENCE) {
            Ok(Hello { address }) => {
                nest.address = advertise.unwrap_or_else(|| address.clone());
                nest.listens_at = address;
            }
            Err(e) => panic!("{} didn't start in time: {e}", nest.name),
        }
        nest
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
        self.process.id()
    }

    /// Whether the process has ended.
    pub fn is_gone(&self) -> bool {
        lock(&self.open).is_none()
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
        let id = self.next.fetch_add(1, Ordering::Relaxed);
        let (tell, answer) = channel();
        let asked = format!("{} was asked to {command:.200?}", self.name);
        match &mut *lock(&self.open) {
            Some(open) => drop(open.insert(id, tell)),
            None => panic!("{asked}, but has ended"),
        }
        let mut line =
            serde_json::to_vec(&Question { id, command }).expect("cannot encode the question");
        line.push(b'\n');
        if let Err(e) = lock(&self.questions).write_all(&line) {
            panic!("{asked}: {e}");
        }
        Pending { asked, answer, kind: PhantomData }
    }

    /// Sends a signal to the process. `signal` is a name for the `kill` command, such as `STOP` or
    /// `CONT`.
    ///
    /// # Panics
    /// If the signal can't be sent.
    #[track_caller]
    pub fn signal(&self, signal: &str) {
        let words = [format!("-{signal}"), self.pid().to_string()];
        let sent = Process::new("kill").args(words).status().expect("cannot run `kill`");
        assert!(sent.success(), "kill -{signal} {}: {sent}", self.pid());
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
    pub fn ends(mut self, within: Duration) -> anyhow::Result<()> {
        let begun = Instant::now();
        loop {
            match self.process.try_wait()? {
                Some(status) if status.success() => return Ok(()),
                Some(status) => bail!("the process ended with {status}"),
                None if begun.elapsed() >= within => {
                    bail!("the process still runs after {within:?}")
                }
                None => std::thread::sleep(Duration::from_millis(5)),
            }
        }
    }

    /// Kills the process with SIGKILL, like `kill -9`: the nest can't hand its birds over.
    pub fn kill(self) {
        drop(self);
    }

    /// When a test fails, prints the events that the nest has recorded. Prints nothing if the nest
    /// hangs.
    fn print_events(&self) {
        let id = u64::MAX;
        let (tell, answer) = channel();
        match &mut *lock(&self.open) {
            Some(open) => drop(open.insert(id, tell)),
            None => return,
        }
        let mut line = serde_json::to_vec(&Question { id, command: Command::Events });
        let Ok(line) = &mut line else { return };
        line.push(b'\n');
        let _ = lock(&self.questions).write_all(line);
        let Ok(events) = answer.recv_timeout(Duration::from_secs(2)) else { return };
        for event in events.as_array().into_iter().flatten() {
            eprintln!("{}: {}", self.name, event.as_str().unwrap_or_default());
        }
    }
}

impl Drop for Nest {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.print_events();
        }
        let _ = self.process.kill();
        let _ = self.process.wait();
        harness::retire_address(&self.listens_at);
    }
}

/// The answer to a command, which may not have arrived yet.
#[derive(Debug)]
#[must_use = "the answer may be an error"]
pub struct Pending<T> {
    asked: String,
    answer: Receiver<Value>,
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
        let answer = self.answer.recv_timeout(PATIENCE);
        let answer = answer.with_context(|| format!("{}, but", self.asked))?;
        serde_json::from_value(answer).context("the answer has an unexpected type")
    }
}

/// Dispatches each reply to the waiting thread, until the nest exits.
fn read_replies(lines: Lines<BufReader<ChildStdout>>, hello: &Sender<Hello>, open: &Open) {
    for line in lines.map_while(Result::ok) {
        if let Ok(Reply { id, answer }) = serde_json::from_str(&line) {
            if let Some(waiting) = lock(open).as_mut().and_then(|open| open.remove(&id)) {
                let _ = waiting.send(answer);
            }
        } else if let Ok(up) = serde_json::from_str(&line) {
            let _ = hello.send(up);
        }
    }
    // Drop all senders, so that any waiting threads get an error.
    *lock(open) = None;
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
