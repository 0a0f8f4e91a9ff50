//! A nest in a child process, which answers each command with a line of JSON.

use std::fs::File;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use anyhow::{Context as _, bail};
use flock_actix::{Flock, NestState};
use harness::Process;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::birds::{Records, Sleeper};
use super::load::{Load, Outcome};
use crate::calls::echo::{Echo, FLOCK};

const ROLE: &str = "demand-under-test";
pub(super) const NESTS: usize = 3;
pub(super) const PATIENCE: Duration = Duration::from_secs(120);

#[derive(Serialize, Deserialize)]
pub(super) struct Settings {
    pub(super) idle_after: Duration,
    /// Whether each nest has a label of its own.
    pub(super) labelled: bool,
    /// The directory in which each nest logs its reminders.
    pub(super) logs: Option<PathBuf>,
}

#[derive(Serialize, Deserialize)]
pub(super) enum Command {
    AwaitMembers,
    CountHatches,
    CountBirds,
    Run(Load),
}

/// Starts the nests, and waits until each owns a part of the hash ring.
pub(super) fn start_flock(settings: &Settings) -> anyhow::Result<Vec<Process>> {
    let (mut nests, mut seeds) = (Vec::new(), Vec::<String>::new());
    for _ in 0..NESTS {
        let program = std::env::current_exe()?;
        let mut nest = Process::start(std::process::Command::new(program).arg(ROLE))?;
        nest.tell(&(settings, &seeds))?;
        seeds.push(nest.next_line(PATIENCE)?);
        nests.push(nest);
    }
    nests.iter_mut().try_for_each(|nest| ask::<()>(nest, &Command::AwaitMembers))?;
    Ok(nests)
}

pub(super) fn ask<T: DeserializeOwned>(nest: &mut Process, command: &Command) -> anyhow::Result<T> {
    nest.ask(command, PATIENCE)
}

/// Runs `load` on `nest`, and returns the elapsed seconds. Fails if any operation fails.
pub(super) fn time(nest: &mut Process, load: Load) -> anyhow::Result<f64> {
    match ask(nest, &Command::Run(load))? {
        Outcome { failed, last_error: Some(last), .. } => bail!("{failed} errors, such as {last}"),
        Outcome { seconds, .. } => Ok(seconds),
    }
}

/// Runs this program as a nest if its first argument (`word`) equals `ROLE`.
pub(crate) fn play(word: &str) -> Option<anyhow::Result<()>> {
    (word == ROLE).then(serve)
}

fn serve() -> anyhow::Result<()> {
    let mut lines = std::io::stdin().lines();
    let (settings, seeds): (Settings, Vec<String>) =
        serde_json::from_str(&lines.next().context("no settings")??)?;
    let name = format!("nest-{}", seeds.len());
    let log = settings.logs.map(|dir| File::create(dir.join(&name))).transpose()?;
    let records = Arc::new(Records { hatches: 0.into(), log });
    let mut nest = flock_tests::builder(FLOCK)?.name(&name).seeds(seeds).data(records.clone());
    nest = nest.species::<Echo>().species::<Sleeper>().idle_after::<Sleeper>(settings.idle_after);
    if settings.labelled {
        nest = nest.label(name);
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let flock = runtime.block_on(nest.join())?;
    println!("{}", flock.address().context("the nest has no address")?);
    for line in lines {
        let command = serde_json::from_str(&line?)?;
        println!("{}", runtime.block_on(execute(&flock, &records, command))?);
    }
    Ok(())
}

async fn execute(flock: &Flock, records: &Records, command: Command) -> anyhow::Result<Value> {
    Ok(match command {
        Command::AwaitMembers => loop {
            let nests = flock.nests().await;
            if nests.iter().filter(|it| it.state == NestState::Up && it.weight > 0).count() == NESTS
            {
                break Value::Null;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        },
        Command::CountHatches => json!(records.hatches.load(Ordering::Relaxed)),
        Command::CountBirds => json!(flock.count().await),
        // Run the load on the nest's worker thread, as the bench `calls` does.
        Command::Run(load) => {
            let worker = flock.arbiters().pop().context("the nest has no worker thread")?;
            let (flock, (sender, task)) = (flock.clone(), tokio::sync::oneshot::channel());
            worker.spawn_fn(move || drop(sender.send(tokio::task::spawn_local(load.run(flock)))));
            serde_json::to_value(task.await?.await??)?
        }
    })
}
