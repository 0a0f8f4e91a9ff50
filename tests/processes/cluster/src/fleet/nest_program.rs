//! What runs in the process of a fleet's nest. It reads a [`Launch`] and then [`Order`]s from its standard input.

use std::fs::File;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use flock_actix::Flock;
use flock_actix::calls::Chirp;
use harness::PATIENCE;
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc::unbounded_channel;
use tokio::time::sleep;

use crate::fleet::biller::Biller;
use crate::fleet::device::Device;
use crate::fleet::sender::Sender;
use crate::fleet::tally::Tally;
use crate::fleet::{Order, Way};

/// The pause of the steady flow, which sends one message in each way.
const PAUSE: Duration = Duration::from_millis(20);

/// How to start a nest.
#[derive(Debug, Serialize, Deserialize)]
pub struct Launch {
    /// Counts the processes of the fleet.
    pub number: u32,
    /// How many devices there are.
    pub devices: u32,
    /// Where the nest listens.
    pub bind: String,
    /// The address of the proxy in front of it.
    pub advertise: String,
    /// The other nests.
    pub seeds: Vec<String>,
    /// The file of the tally.
    pub tally: PathBuf,
    /// The file to which the nest appends its warnings.
    pub warnings: PathBuf,
}

/// Runs the nest until it has left, or the standard input ends.
pub async fn run() -> Result<()> {
    let (send, mut lines) = unbounded_channel();
    std::thread::spawn(move || {
        std::io::stdin().lines().map_while(Result::ok).try_for_each(|line| send.send(line))
    });
    let launch: Launch = serde_json::from_str(&lines.recv().await.context("no launch")?)?;
    let warnings = File::options().append(true).create(true).open(&launch.warnings)?;
    tracing_subscriber::fmt()
        .with_max_level(tracing::Level::WARN)
        .with_ansi(false)
        .with_writer(Arc::new(warnings))
        .init();
    let tally = Arc::new(Tally::open(&launch.tally)?);
    let nest = Flock::builder("fleet").species::<Device>().species::<Biller>().data(tally.clone());
    let flock =
        nest.bind(launch.bind).advertise(launch.advertise).seeds(launch.seeds).join().await?;
    let mut sender = Sender::new(flock.clone(), launch.number, launch.devices, tally);
    let mut flowing: Vec<Way> = Vec::new();
    loop {
        flowing.iter().for_each(|way| sender.send(*way, 16));
        let Ok(line) = tokio::time::timeout(PAUSE, lines.recv()).await else { continue };
        let order = serde_json::from_str(&line.context("the test has ended")?)?;
        match &order {
            Order::AwaitNests(count) => flock.ready(*count, PATIENCE).await?,
            Order::WakeDevices => wake_devices(&sender, launch.devices).await?,
            Order::Flow(ways) => flowing.clone_from(ways),
            Order::Burst { count, bytes } => {
                (0..*count).for_each(|_| flowing.iter().for_each(|way| sender.send(*way, *bytes)));
            }
            Order::Rest => {
                flowing.clear();
                let begun = Instant::now();
                while sender.awaited() > 0 && begun.elapsed() < PATIENCE / 2 {
                    sleep(PAUSE).await;
                }
            }
            Order::Leave => {
                // What the nest has accepted just before its leave must arrive, too.
                [Way::Cast, Way::RouterCast, Way::Recipient]
                    .into_iter()
                    .cycle()
                    .take(300)
                    .for_each(|way| sender.send(way, 16));
                flock.leave().await?;
            }
        }
        println!("{}", serde_json::to_string(&sender.report(flock.counters().await.lost_casts))?);
        if matches!(order, Order::Leave) {
            return Ok(());
        }
    }
}

async fn wake_devices(sender: &Sender, count: u32) -> Result<()> {
    for first in (0..count).step_by(100) {
        let calls = (first..count.min(first + 100))
            .map(|id| actix::spawn(sender.device(id).send(Chirp).into_future()));
        for call in calls.collect::<Vec<_>>() {
            call.await??;
        }
    }
    Ok(())
}
