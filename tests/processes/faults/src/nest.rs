//! One nest, as a child process that takes orders from several threads.

use std::fs;
use std::process::Command;
use std::sync::{Mutex, MutexGuard, PoisonError};

use anyhow::{Context as _, Result};
pub(crate) use harness::Pending;
use harness::{PATIENCE, Process};
use serde::de::DeserializeOwned;

use crate::Plan;
use crate::protocol::{Order, Settings};

/// Dropping this value kills the process.
pub(crate) struct Nest {
    pub(crate) name: String,
    process: Process,
}

impl Nest {
    /// Starts the process. Orders wait until its nest has joined.
    pub(crate) fn start(plan: &Plan, settings: &Settings) -> Result<Self> {
        let (program, arguments) = &plan.program;
        let process = Process::start(Command::new(program).args(arguments))?;
        process.tell(settings)?;
        Ok(Self { name: settings.name.clone(), process })
    }

    pub(crate) fn ask<T: DeserializeOwned>(&self, order: &Order) -> Result<T> {
        let result = self.begin(order).and_then(Pending::wait);
        result.with_context(|| format!("{} didn't execute {order:?}", self.name))
    }

    /// Fails if the process has ended. It hasn't got the order then.
    pub(crate) fn begin(&self, order: &Order) -> Result<Pending> {
        self.process.request(|id| (id, order), PATIENCE)
    }

    pub(crate) fn freeze(&self) -> Result<()> {
        self.process.freeze().with_context(|| format!("cannot freeze {}", self.name))
    }

    pub(crate) fn thaw(&self) -> Result<()> {
        self.process.thaw()
    }

    /// The kinds of the write locks that the frozen process holds. `FLOCK` is the lock with which a
    /// nest commits to SQLite, and `POSIX` is one of SQLite's own.
    ///
    /// Not from `/proc/locks`: that list skips lines if another process unlocks while it is read.
    pub(crate) fn write_locks(&self) -> Result<Vec<String>> {
        let mut kinds = Vec::new();
        for file in fs::read_dir(format!("/proc/{}/fdinfo", self.process.pid()))? {
            for line in fs::read_to_string(file?.path())?.lines() {
                let words: Vec<_> = line.split_whitespace().collect();
                if let ["lock:", _, kind, _, "WRITE", ..] = words[..] {
                    kinds.push(kind.to_owned());
                }
            }
        }
        Ok(kinds)
    }

    pub(crate) fn kill(&self) {
        self.process.kill();
    }
}

pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
