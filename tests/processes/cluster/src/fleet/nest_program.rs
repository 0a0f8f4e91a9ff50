//! What runs in the process of a fleet's nest. It reads a [`Launch`] and then [`Order`]s from its standard input.

use std::fs::File;
use std::path::PathBuf;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use flock_actix::calls::Chirp;
use flock_actix::{Builder, Flock};
use harness::PATIENCE;
use rustix::time::{ClockId, clock_gettime};
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc::unbounded_channel;
use tokio::time::{sleep, timeout};

use crate::fleet::biller::Biller;
use crate::fleet::device::Device;
use crate::fleet::meters::{Build, Feeder, Species};
use crate::fleet::sender::Sender;
use crate::fleet::tally::Tally;
use crate::fleet::{Order, Report, Way};

/// The pause of the steady flow, which sends one message in each way.
const PAUSE: Duration = Duration::from_millis(20);

/// How to start a nest.
#[derive(Debug, Serialize, Deserialize)]
pub struct Launch {
    /// Counts the processes of the fleet.
    pub number: u32,
    /// How many devices there are, and how many meters.
    pub devices: u32,
    /// The build of the meters.
    pub build: Build,
    /// The URL of the store, if the meters are durable.
    pub store: Option<String>,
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
    let meters = Species::of(launch.build, launch.store.is_some());
    let nest = launch.store.into_iter().fold((meters.add_to)(nest), Builder::store);
    let flock =
        nest.bind(launch.bind).advertise(launch.advertise).seeds(launch.seeds).join().await?;
    let mut sender = Sender::new(flock.clone(), launch.number, launch.devices, tally);
    let mut flowing: Vec<Way> = Vec::new();
    let mut feeder = Feeder::new(flock.clone(), meters, launch.devices, launch.number);
    let mut is_feeding = false;
    let mut report = Report::default();
    loop {
        if is_feeding {
            feeder.feed();
        }
        flowing.iter().for_each(|way| sender.send(*way, 16));
        let Ok(line) = timeout(PAUSE, lines.recv()).await else { continue };
        let order = serde_json::from_str(&line.context("the test has ended")?)?;
        match &order {
            Order::AwaitNests(count) => flock.ready(*count, PATIENCE).await?,
            Order::WakeDevices => wake_devices(&sender, launch.devices).await?,
            Order::Flow(ways) => flowing.clone_from(ways),
            Order::Burst { count, bytes } => {
                (0..*count).for_each(|_| flowing.iter().for_each(|way| sender.send(*way, *bytes)));
            }
            Order::FeedMeters => is_feeding = true,
            Order::CountReadings => feeder.count_readings().await,
            Order::Report => {}
            Order::Rest => {
                flowing.clear();
                is_feeding = false;
                let begun = Instant::now();
                // Wait until each `Recharge` call is answered or has timed out. This nest may leave next, and
                // may be the last one whose build handles that message.
                while feeder.has_open_calls()
                    || (sender.awaited() > 0 && begun.elapsed() < PATIENCE / 2)
                {
                    sleep(PAUSE).await;
                }
            }
            Order::Leave => {
                // If the nest sends to devices, what it has accepted just before its leave must arrive, too.
                let last_casts = if report.sent.is_empty() { 0 } else { 300 };
                [Way::Cast, Way::RouterCast, Way::Recipient]
                    .into_iter()
                    .cycle()
                    .take(last_casts)
                    .for_each(|way| sender.send(way, 16));
                // A nest that has left has no counters, so they are read until then.
                let mut leave = pin!(flock.leave());
                while timeout(PAUSE, &mut leave).await.ok().transpose()?.is_none() {
                    note_counters(&flock, &mut report).await;
                }
            }
        }
        note_counters(&flock, &mut report).await;
        sender.fill(&mut report);
        report.meters = feeder.totals();
        report.cpu = clock_gettime(ClockId::ProcessCPUTime).try_into()?;
        println!("{}", serde_json::to_string(&report)?);
        if matches!(order, Order::Leave) {
            return Ok(());
        }
    }
}

async fn note_counters(flock: &Flock, report: &mut Report) {
    let counters = flock.counters().await;
    report.lost_casts = report.lost_casts.max(counters.lost_casts);
    report.hatches = report.hatches.max(counters.hatches);
    report.suspicions = report.suspicions.max(counters.suspicions);
    report.longest_step = report.longest_step.max(counters.longest_step);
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
