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

    /// Whether the process has the file lock that a nest holds while it commits to SQLite.
    pub(crate) fn is_locking_sqlite(&self) -> Result<bool> {
        let locks = fs::read_to_string("/proc/locks")?;
        let held =
            ["FLOCK", "ADVISORY", "WRITE", &self.process.pid().to_string()].map(String::from);
        Ok(locks.lines().any(|line| line.split_whitespace().skip(1).take(4).eq(&held)))
    }

    pub(crate) fn kill(&self) {
        self.process.kill();
    }
}

pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
