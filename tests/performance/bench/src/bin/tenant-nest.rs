//! A nest for the parts of the bench `jobs` that have three. It reads a store's URL and then one order a line, and
//! answers each with a number.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

use anyhow::{Context as _, Result, bail};
use flock_actix::jobs::{Attempt, AttemptError, Done, Job, JobPolicy};
use flock_actix::{Flock, Hatch, MethodError, Stored, species};
use serde::{Deserialize, Serialize};

/// The jobs that have ended on this nest, or the events that have reached its followers.
static COUNT: AtomicU64 = AtomicU64::new(0);

/// While this is set, each job that ends starts the next, and each stream goes on.
static GOES_ON: AtomicBool = AtomicBool::new(false);

#[derive(Serialize, Deserialize)]
struct Plain;

impl Job for Plain {
    type Output = ();

    const POLICY: JobPolicy = JobPolicy::new().at_once(256);

    async fn run(self, _: Attempt) -> Result<(), AttemptError> {
        Ok(())
    }
}

#[derive(Hatch)]
struct Worker(Stored<u64>);

#[species("worker", id = u64)]
impl Worker {
    fn work(&mut self) -> Result<(), MethodError> {
        *self.0.write() += 1;
        Ok(self.0.run("work", Plain).map(drop)?)
    }

    fn worked(&mut self, _: Done<Plain>) -> Result<(), MethodError> {
        COUNT.fetch_add(1, Relaxed);
        if GOES_ON.load(Relaxed) { self.work() } else { Ok(()) }
    }
}

fn main() -> Result<()> {
    let system = actix::System::new();
    let mut lines = std::io::stdin().lines();
    let url: String = serde_json::from_str(&lines.next().context("no URL")??)?;
    let nest = Flock::builder("bench").store(url).species::<Worker>();
    let nest = limited::add_to(nest);
    let flock = system.block_on(nest.join())?;
    println!("joined");
    for line in lines {
        let (order, number): (String, u64) = serde_json::from_str(&line?)?;
        println!("{}", system.block_on(execute(&flock, &order, number))?);
    }
    Ok(())
}

async fn execute(flock: &Flock, order: &str, number: u64) -> Result<u64> {
    match order {
        "go on" => GOES_ON.store(number > 0, Relaxed),
        "count" => return Ok(COUNT.load(Relaxed)),
        "leave" => _ = flock.leave().await?,
        "plain" => {
            for id in 0..number {
                flock.by_id::<Worker>(id)?.work().await??;
            }
        }
        order if let Some(outcome) = limited::execute(flock, order, number).await.transpose() => {
            return outcome;
        }
        _ => bail!("unknown order: {order}"),
    }
    Ok(0)
}

#[path = "../durable/jobs/tenant_birds.rs"]
mod limited;
