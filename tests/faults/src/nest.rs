//! One nest, as a child process that takes orders from several threads.

use std::collections::HashMap;
use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use anyhow::{Context as _, Result, ensure};
use harness::{PATIENCE, retry};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::Plan;
use crate::protocol::{Order, Settings};

/// Dropping this value kills the process.
pub(crate) struct Nest {
    pub(crate) name: String,
    process: Mutex<Child>,
    input: Mutex<ChildStdin>,
    waiting: Arc<Waiting>,
    next: AtomicU64,
}

/// Where the result of each open order goes. `None` once the process has ended.
type Waiting = Mutex<Option<HashMap<u64, Sender<Value>>>>;

/// An order that was sent.
pub(crate) struct Pending(Receiver<Value>);

impl Nest {
    /// Starts the process. Orders wait until its nest has joined.
    pub(crate) fn start(plan: &Plan, settings: &Settings) -> Result<Self> {
        let (program, arguments) = &plan.program;
        let mut command = Command::new(program);
        command.args(arguments).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut process =
            command.spawn().with_context(|| format!("cannot run {}", program.display()))?;
        let (input, output) =
            process.stdin.take().zip(process.stdout.take()).context("no pipes")?;
        let waiting = Arc::new(Mutex::new(Some(HashMap::new())));
        let nest = Self {
            name: settings.name.clone(),
            process: process.into(),
            input: input.into(),
            waiting: waiting.clone(),
            next: AtomicU64::new(0),
        };
        std::thread::spawn(move || pass_results_on(output, &waiting));
        nest.write(settings)?;
        Ok(nest)
    }

    pub(crate) fn ask<T: DeserializeOwned>(&self, order: &Order) -> Result<T> {
        let result = self.begin(order).and_then(Pending::wait);
        result.with_context(|| format!("{} didn't execute {order:?}", self.name))
    }

    /// Fails if the process has ended. It hasn't got the order then.
    pub(crate) fn begin(&self, order: &Order) -> Result<Pending> {
        let (id, (sender, result)) = (self.next.fetch_add(1, Ordering::Relaxed), channel());
        lock(&self.waiting).as_mut().context("the process has ended")?.insert(id, sender);
        self.write(&(id, order))?;
        Ok(Pending(result))
    }

    fn write(&self, message: &impl Serialize) -> Result<()> {
        let line = serde_json::to_string(message)? + "\n";
        Ok(lock(&self.input).write_all(line.as_bytes())?)
    }

    /// Stops the process as `kill -STOP` does, and waits until none of its threads runs.
    pub(crate) fn freeze(&self) -> Result<()> {
        self.signal("STOP")?;
        retry(|| {
            for thread in fs::read_dir(format!("/proc/{}/task", self.pid()))? {
                let status = fs::read_to_string(thread?.path().join("status"))?;
                ensure!(status.contains("State:\tT"), "{} doesn't stop", self.name);
            }
            Ok(())
        })
    }

    pub(crate) fn thaw(&self) -> Result<()> {
        self.signal("CONT")
    }

    /// Whether the process has the file lock that a nest holds while it commits to SQLite.
    pub(crate) fn is_locking_sqlite(&self) -> Result<bool> {
        let (locks, pid) = (fs::read_to_string("/proc/locks")?, self.pid());
        let held = ["FLOCK", "ADVISORY", "WRITE", &pid].map(String::from);
        Ok(locks.lines().any(|line| line.split_whitespace().skip(1).take(4).eq(&held)))
    }

    fn pid(&self) -> String {
        lock(&self.process).id().to_string()
    }

    fn signal(&self, signal: &str) -> Result<()> {
        let words = [format!("-{signal}"), self.pid()];
        let status = Command::new("kill").args(words).status().context("cannot run `kill`")?;
        ensure!(status.success(), "kill -{signal}: {status}");
        Ok(())
    }

    /// Ends the process as `kill -9` does.
    pub(crate) fn kill(&self) {
        let mut process = lock(&self.process);
        let _ = process.kill();
        let _ = process.wait();
    }
}

impl Drop for Nest {
    fn drop(&mut self) {
        self.kill();
    }
}

impl Pending {
    pub(crate) fn wait<T: DeserializeOwned>(self) -> Result<T> {
        let result = self.0.recv_timeout(PATIENCE).context("the process has ended or hangs")?;
        Ok(serde_json::from_value(result)?)
    }
}

fn pass_results_on(output: ChildStdout, waiting: &Waiting) {
    // A kill can cut the last line short.
    let lines = BufReader::new(output).lines().map_while(Result::ok);
    for (id, result) in lines.map_while(|line| serde_json::from_str::<(u64, Value)>(&line).ok()) {
        if let Some(sender) = lock(waiting).as_mut().and_then(|open| open.remove(&id)) {
            let _ = sender.send(result);
        }
    }
    *lock(waiting) = None;
}

pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
