//! A child process that is controlled by lines on its standard input and output.

use std::collections::HashMap;
use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow, ensure};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::retry;

/// A child process, which shares this one's standard error. Dropping this value kills it. If this
/// process is killed instead, the child's standard input closes, and the child should exit.
#[derive(Debug)]
pub struct Process {
    child: Mutex<Child>,
    pid: u32,
    input: Mutex<ChildStdin>,
    /// The output, except for the replies to requests.
    lines: Mutex<Receiver<String>>,
    open: Arc<Open>,
    next_id: AtomicU64,
}

/// Where the answer to each open request goes. `None` once the output has ended.
type Open = Mutex<Option<HashMap<u64, Sender<Value>>>>;

impl Process {
    /// Runs the command, with pipes as its standard input and output.
    pub fn start(command: &mut Command) -> Result<Self> {
        let child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
        let mut child =
            child.with_context(|| format!("cannot run {}", command.get_program().display()))?;
        let (input, output) = child.stdin.take().zip(child.stdout.take()).context("no pipes")?;
        let (sender, lines) = channel();
        let open = Arc::new(Mutex::new(Some(HashMap::new())));
        let process = Self {
            pid: child.id(),
            child: child.into(),
            input: input.into(),
            lines: lines.into(),
            open: open.clone(),
            next_id: AtomicU64::new(0),
        };
        // A thread reads the output, because a pipe has no time-outs.
        std::thread::spawn(move || dispatch(output, &sender, &open));
        Ok(process)
    }

    /// The process id.
    pub fn pid(&self) -> u32 {
        self.pid
    }

    /// Sends a line of text.
    pub fn write_line(&self, line: &str) -> Result<()> {
        let line = format!("{line}\n");
        lock(&self.input).write_all(line.as_bytes()).context("the process has ended")
    }

    /// Waits for the next line of the output.
    pub fn next_line(&mut self, patience: Duration) -> Result<String> {
        lock(&self.lines).recv_timeout(patience).map_err(|error| match error {
            RecvTimeoutError::Timeout => anyhow!("the process sent nothing for {patience:?}"),
            RecvTimeoutError::Disconnected => match lock(&self.child).wait() {
                Ok(status) => anyhow!("the process ended with {status}"),
                Err(error) => error.into(),
            },
        })
    }

    /// Sends a line of JSON.
    pub fn tell(&self, message: &impl Serialize) -> Result<()> {
        self.write_line(&serde_json::to_string(message)?)
    }

    /// Waits for the next line of the output, and parses it as JSON.
    pub fn next_json<T: DeserializeOwned>(&mut self, patience: Duration) -> Result<T> {
        let line = self.next_line(patience)?;
        serde_json::from_str(&line).with_context(|| format!("unexpected output: {line:.300}"))
    }

    /// Sends a line of JSON, and takes the next line as the answer.
    pub fn ask<T: DeserializeOwned>(
        &mut self,
        message: &impl Serialize,
        patience: Duration,
    ) -> Result<T> {
        self.tell(message)?;
        self.next_json(patience)
    }

    /// Sends the line of JSON that `message` makes from a new id. Many requests can be open at once,
    /// and the process replies in any order, with `[ID, ANSWER]` or `{"id": ID, "answer": ANSWER}`.
    ///
    /// # Errors
    /// If the process has ended. It hasn't got the request then.
    pub fn request<M: Serialize>(
        &self,
        message: impl FnOnce(u64) -> M,
        patience: Duration,
    ) -> Result<Pending> {
        let id = self.next_id.fetch_add(1, Ordering::Relaxed);
        let (sender, answer) = channel();
        lock(&self.open).as_mut().context("the process has ended")?.insert(id, sender);
        self.tell(&message(id))?;
        Ok(Pending { answer, patience })
    }

    /// Sends a signal, given by its name for the `kill` command, such as `TERM`.
    pub fn signal(&self, signal: &str) -> Result<()> {
        let words = [format!("-{signal}"), self.pid.to_string()];
        let status = Command::new("kill").args(words).status().context("cannot run `kill`")?;
        ensure!(status.success(), "kill -{signal} {}: {status}", self.pid);
        Ok(())
    }

    /// Stops the process as `kill -STOP` does, and waits until none of its threads runs. Needs Linux.
    pub fn freeze(&self) -> Result<()> {
        self.signal("STOP")?;
        retry(|| {
            for thread in fs::read_dir(format!("/proc/{}/task", self.pid))? {
                let status = fs::read_to_string(thread?.path().join("status"))?;
                ensure!(status.contains("State:\tT"), "the process doesn't stop");
            }
            Ok(())
        })
    }

    /// Lets a frozen process go on.
    pub fn thaw(&self) -> Result<()> {
        self.signal("CONT")
    }

    /// Whether the process has ended, as far as its output shows.
    pub fn is_gone(&self) -> bool {
        lock(&self.open).is_none()
    }

    /// Waits for the process to exit successfully.
    pub fn ends(&self, within: Duration) -> Result<()> {
        let begun = Instant::now();
        loop {
            if let Some(status) = lock(&self.child).try_wait()? {
                ensure!(status.success(), "the process ended with {status}");
                return Ok(());
            }
            ensure!(begun.elapsed() < within, "the process still runs after {within:?}");
            std::thread::sleep(Duration::from_millis(5));
        }
    }

    /// Ends the process as `kill -9` does, and waits for that.
    pub fn kill(&self) {
        let mut child = lock(&self.child);
        let _ = child.kill();
        let _ = child.wait();
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
    }
}

/// The answer to a [request](Process::request), which may not have arrived yet.
#[derive(Debug)]
pub struct Pending {
    answer: Receiver<Value>,
    patience: Duration,
}

impl Pending {
    /// Waits for the answer, at most for the request's `patience`.
    pub fn wait<T: DeserializeOwned>(self) -> Result<T> {
        let answer = self.answer.recv_timeout(self.patience);
        let answer = answer.context("the process has ended or hangs")?;
        serde_json::from_value(answer).context("the answer has an unexpected type")
    }
}

/// serde reads a struct from an array, too.
#[derive(Deserialize)]
struct Reply {
    id: u64,
    answer: Value,
}

/// Passes each reply to the request that waits for it, and all other lines to `lines`.
fn dispatch(output: ChildStdout, lines: &Sender<String>, open: &Open) {
    for line in BufReader::new(output).lines().map_while(Result::ok) {
        if let Ok(Reply { id, answer }) = serde_json::from_str(&line)
            && let Some(waiting) = lock(open).as_mut().and_then(|open| open.remove(&id))
        {
            let _ = waiting.send(answer);
        } else {
            let _ = lines.send(line);
        }
    }
    // Dropping the senders ends all waits.
    *lock(open) = None;
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
