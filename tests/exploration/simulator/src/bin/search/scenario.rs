//! Runs one scenario in a process of its own, so that a crash or a hang doesn't end the search.

use std::io::{self, Read as _};
use std::path::Path;
use std::process::{Command, ExitStatus, Stdio};
use std::time::Duration;
use std::{fmt, thread};

use crate::kinds::Kind;

/// How many bytes of a scenario's error output are shown.
const MOST_OUTPUT: u64 = 4096;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Scenario {
    pub(crate) kind: Kind,
    pub(crate) seed: u64,
}

#[derive(Debug)]
pub(crate) enum Failure {
    /// An invariant was violated, or the process has crashed.
    Ended { status: ExitStatus, output: String },
    /// The process was killed after this time.
    Hung(Duration),
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Ended { status, output } => write!(f, "{} ({status})", output.trim()),
            Self::Hung(time) => write!(f, "it didn't end within {time:?}"),
        }
    }
}

impl Scenario {
    fn arguments(&self) -> Vec<String> {
        let options = self.kind.options.iter().map(ToString::to_string);
        std::iter::once(self.seed.to_string()).chain(options).collect()
    }

    /// The command that repeats this scenario.
    pub(crate) fn replay(&self, story: &Path) -> String {
        format!("{} {}", story.display(), self.arguments().join(" "))
    }

    /// Returns an error only if the program `story` can't be run.
    pub(crate) fn run(&self, story: &Path, patience: Duration) -> io::Result<Option<Failure>> {
        let mut process = Command::new(story)
            .args(self.arguments())
            .env("RUST_BACKTRACE", "0")
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .spawn()?;
        let pipe = process.stderr.take().expect("the output is piped");
        let (sender, closed) = std::sync::mpsc::channel();
        thread::spawn(move || drop(sender.send(beginning_of(pipe))));
        let Ok(output) = closed.recv_timeout(patience) else {
            process.kill()?;
            process.wait()?;
            return Ok(Some(Failure::Hung(patience)));
        };
        let status = process.wait()?;
        Ok((!status.success()).then_some(Failure::Ended { status, output: output? }))
    }
}

fn beginning_of(mut pipe: impl io::Read) -> io::Result<String> {
    let mut bytes = Vec::new();
    pipe.by_ref().take(MOST_OUTPUT).read_to_end(&mut bytes)?;
    io::copy(&mut pipe, &mut io::sink())?;
    // When a scenario ends, its nests warn of the messages that they drop.
    let is_wanted = |line: &&str| !line.starts_with("flock: ");
    Ok(String::from_utf8_lossy(&bytes).split_inclusive('\n').filter(is_wanted).collect())
}
