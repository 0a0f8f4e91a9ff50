//! A nest in a child process that takes orders of the type `O`. They run on a thread that isn't the nest's.

use std::io;
use std::marker::PhantomData;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use flock_actix::{Builder, Flock};
use harness::Process;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::durable::database::Database;

pub(super) const FLOCK: &str = "bench";
pub(super) const PATIENCE: Duration = Duration::from_secs(3600);

pub(super) struct Child<O>(Process, PhantomData<O>);

impl<O: Serialize + DeserializeOwned> Child<O> {
    /// Starts this program with the word that makes it call [`Self::serve`].
    pub(super) fn in_role(role: &str, database: &Database) -> Result<Self> {
        let mut process = Process::start(Command::new(std::env::current_exe()?).arg(role))?;
        process.tell(&database.url())?;
        process.next_line(PATIENCE).context("the nest didn't start")?;
        Ok(Self(process, PhantomData))
    }

    pub(super) fn pid(&self) -> u32 {
        self.0.pid()
    }

    pub(super) fn ask<T: DeserializeOwned>(&mut self, order: &O) -> Result<T> {
        self.0.ask(order, PATIENCE)
    }

    pub(super) fn serve(
        describe: impl FnOnce(Builder) -> Builder,
        execute: impl AsyncFn(&Flock, O) -> Result<Value>,
    ) -> Result<()> {
        let (system, mut lines) = (actix::System::new(), io::stdin().lines());
        let url: String = serde_json::from_str(&lines.next().context("no URL")??)?;
        let flock =
            system.block_on(describe(Flock::builder(FLOCK).kill_on_drop().store(url)).join())?;
        println!("joined");
        for line in lines {
            println!("{}", system.block_on(execute(&flock, serde_json::from_str(&line?)?))?);
        }
        Ok(())
    }
}

/// Makes one call after the other, a millisecond apart. Returns the p99 of their times in milliseconds.
pub(super) async fn p99_ms(
    goes_on: impl Fn() -> bool,
    call: impl AsyncFn() -> Result<()>,
) -> Result<f64> {
    let mut times = Vec::new();
    while times.is_empty() || goes_on() {
        let sent = Instant::now();
        call().await?;
        times.push(sent.elapsed().as_secs_f64() * 1e3);
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    times.sort_unstable_by(f64::total_cmp);
    Ok(times[times.len() * 99 / 100])
}
