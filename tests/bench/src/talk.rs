//! A child process, controlled by a line-based protocol over its standard input and output.

use std::ffi::OsStr;
use std::io::{BufRead as _, BufReader, Write as _};
use std::path::Path;
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::time::Duration;

use anyhow::{Context as _, anyhow, bail};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// A child process that is killed when this value is dropped. If this program itself is killed, the
/// child ends because its standard input closes.
#[derive(Debug)]
pub(super) struct Talk {
    process: Child,
    orders: ChildStdin,
    lines: Receiver<String>,
}

impl Talk {
    pub(super) fn start(
        program: &Path,
        words: impl IntoIterator<Item = impl AsRef<OsStr>>,
    ) -> anyhow::Result<Self> {
        Self::spawn(Command::new(program).args(words))
    }

    pub(super) fn spawn(command: &mut Command) -> anyhow::Result<Self> {
        let process = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
        let mut process =
            process.with_context(|| format!("cannot run {}", command.get_program().display()))?;
        let pipes = process.stdin.take().zip(process.stdout.take());
        let (tell, lines) = channel();
        let Some((orders, says)) = pipes else {
            bail!("the process has no standard input or output")
        };
        std::thread::spawn(move || {
            for line in BufReader::new(says).lines().map_while(Result::ok) {
                if tell.send(line).is_err() {
                    return;
                }
            }
        });
        Ok(Self { process, orders, lines })
    }

    pub(super) fn pid(&self) -> u32 {
        self.process.id()
    }

    pub(super) fn tell(&mut self, order: &impl Serialize) -> anyhow::Result<()> {
        let line = serde_json::to_string(order)?;
        writeln!(self.orders, "{line}").context("the process has ended")
    }

    /// Returns the next line that the process prints. Fails if no line arrives in time, or the
    /// process has ended.
    pub(super) fn next_line(&mut self, patience: Duration) -> anyhow::Result<String> {
        self.lines.recv_timeout(patience).map_err(|e| match e {
            RecvTimeoutError::Timeout => anyhow!("the process sent nothing for {patience:?}"),
            RecvTimeoutError::Disconnected => match self.process.wait() {
                Ok(status) => anyhow!("the process ended with {status}"),
                Err(e) => e.into(),
            },
        })
    }

    pub(super) fn next_json<T: DeserializeOwned>(
        &mut self,
        patience: Duration,
    ) -> anyhow::Result<T> {
        let line = self.next_line(patience)?;
        serde_json::from_str(&line).with_context(|| format!("unexpected output: {}", brief(&line)))
    }
}

impl Drop for Talk {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Maximum number of words that [`brief`] keeps.
const WORDS: usize = 40;

/// Shortens a text to one line of limited length.
pub(super) fn brief(text: &str) -> String {
    text.split_whitespace().take(WORDS).collect::<Vec<_>>().join(" ")
}
