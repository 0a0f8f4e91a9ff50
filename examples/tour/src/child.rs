//! Runs a nest as a child process of the tour: starts it, sends it commands, and kills it.

use std::collections::{BTreeMap, HashMap};
use std::process::Stdio;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::Context as _;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, Lines};
use tokio::process::{ChildStdin, ChildStdout};
use tokio::sync::oneshot;

use crate::calls::{Action, Outcome};
use crate::protocol::{Command, Hello, NestSeen, Question, Reply};
use crate::serve::{Orders, SUBCOMMAND};

/// How long to wait for a nest to start or reply. Only a hung nest takes this long.
const PATIENCE: Duration = Duration::from_secs(120);

/// A nest that runs as a child process. Dropping this value kills the process.
#[derive(Debug)]
pub struct Nest {
    /// The nest's name.
    pub name: String,
    /// The address on which the nest listens.
    pub address: String,
    /// The port of the nest's live page (its web dashboard).
    pub page_port: u16,
    /// The process id.
    pub pid: u32,
    process: tokio::process::Child,
    questions: tokio::sync::Mutex<ChildStdin>,
    open: Open,
    next: AtomicU64,
}

/// The reply channel of each pending request, by id. `None` once the nest has exited.
type Open = Arc<Mutex<Option<HashMap<u64, oneshot::Sender<Value>>>>>;

impl Nest {
    /// Spawns a copy of this program as a nest, and waits until it has joined the flock.
    pub async fn start(orders: &Orders) -> anyhow::Result<Self> {
        let program = std::env::current_exe().context("cannot find this program's file")?;
        let mut process = tokio::process::Command::new(program)
            .args([SUBCOMMAND, &serde_json::to_string(orders)?])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            // Use a separate process group, so that Ctrl-C doesn't reach the nest. The tour handles
            // Ctrl-C and shuts its nests down.
            .process_group(0)
            .spawn()
            .context("cannot start a nest")?;
        let pid = process.id().context("the nest ended at once")?;
        let (stdin, stdout) = process
            .stdin
            .take()
            .zip(process.stdout.take())
            .context("the nest's standard input or output is missing")?;
        let mut lines = BufReader::new(stdout).lines();
        let hello = tokio::time::timeout(PATIENCE, lines.next_line()).await;
        let hello = hello.with_context(|| format!("{} didn't start in time", orders.name))??;
        let hello = hello.with_context(|| format!("{} ended during its start", orders.name))?;
        let Hello { address, page_port } = serde_json::from_str(&hello)?;
        let open = Open::new(Mutex::new(Some(HashMap::new())));
        tokio::spawn(read_replies(lines, Arc::clone(&open)));
        Ok(Self {
            name: orders.name.clone(),
            address,
            page_port,
            pid,
            process,
            questions: stdin.into(),
            open,
            next: AtomicU64::new(0),
        })
    }

    /// The URL of the nest's live page.
    pub fn page(&self) -> String {
        format!("http://127.0.0.1:{}/", self.page_port)
    }

    /// Kills the process with SIGKILL, like `kill -9`: the nest can't hand its birds over.
    pub async fn kill(mut self) -> anyhow::Result<()> {
        Ok(self.process.kill().await?)
    }

    /// Makes the nest start or call each of these birds (`action` says which).
    pub async fn each(&self, names: Vec<String>, action: Action) -> anyhow::Result<Vec<Outcome>> {
        self.ask(Command::Each { names, action }).await
    }

    /// The birds that run in this nest's process.
    pub async fn local(&self) -> anyhow::Result<Vec<String>> {
        self.ask(Command::Local).await
    }

    /// Looks up each bird's location in this nest's registry.
    pub async fn whereis(&self, names: Vec<String>) -> anyhow::Result<BTreeMap<String, String>> {
        self.ask(Command::Whereis(names)).await
    }

    /// All nests that this nest sees, including itself.
    pub async fn nests(&self) -> anyhow::Result<Vec<NestSeen>> {
        self.ask(Command::Nests).await
    }

    /// Sends a command that has no result, and waits until the nest has executed it.
    pub async fn done(&self, command: Command) -> anyhow::Result<()> {
        self.ask(command).await
    }

    async fn ask<T: DeserializeOwned>(&self, command: Command) -> anyhow::Result<T> {
        let gone = || format!("{} has ended", self.name);
        let id = self.next.fetch_add(1, Ordering::Relaxed);
        let (tell, answer) = oneshot::channel();
        lock(&self.open).as_mut().with_context(gone)?.insert(id, tell);
        let mut line = serde_json::to_vec(&Question { id, command })?;
        line.push(b'\n');
        self.questions.lock().await.write_all(&line).await.with_context(gone)?;
        let answer = tokio::time::timeout(PATIENCE, answer).await;
        let answer = answer.with_context(|| format!("{} didn't answer in time", self.name))?;
        Ok(serde_json::from_value(answer.with_context(gone)?)?)
    }
}

/// Dispatches each reply to the waiting task, until the nest exits.
async fn read_replies(mut lines: Lines<BufReader<ChildStdout>>, open: Open) {
    while let Ok(Some(line)) = lines.next_line().await {
        let Ok(Reply { id, answer }) = serde_json::from_str(&line) else { continue };
        if let Some(waiting) = lock(&open).as_mut().and_then(|open| open.remove(&id)) {
            let _ = waiting.send(answer);
        }
    }
    *lock(&open) = None;
}

fn lock(open: &Open) -> std::sync::MutexGuard<'_, Option<HashMap<u64, oneshot::Sender<Value>>>> {
    open.lock().unwrap_or_else(PoisonError::into_inner)
}
