//! Measures calls as applications make them: from the threads of a web server.
//!
//! - `threads`: calls from the application's threads, over loopback and over a slow network.
//! - `http`: requests to actix-web, whose handlers call birds. `server`: the process that serves them.

mod http;
pub(super) mod server;
mod threads;

use std::num::NonZero;
use std::time::Duration;

use tokio::task::LocalSet;

use super::calls::WARM;
use super::calls::echo::Child;
use super::calls::meter::Meter;
use super::figures::Figures;
use super::{Bench, Misuse, Options, Progress, Report};

pub(super) const BENCH: Bench = Bench {
    name: "users",
    what: "calls from actix-web and tokio, HTTP under wrk, a slow network, and handlers that take CPU time",
    options: &[("--only", "threads,delay,http,cores"), ("--rounds", "7"), ("--span", "0.6")],
    run,
};

/// Size of each message's payload.
const BYTES: usize = 64;

/// The settings of a run.
struct Run<'a> {
    rounds: usize,
    /// How long each side of a comparison runs in a round. `wrk` runs for a second.
    span: Duration,
    progress: &'a Progress,
}

impl Run<'_> {
    fn meter(&self, other: &Child) -> Meter {
        Meter::new(WARM, self.span, other.pid())
    }

    /// Calls `measure` once for each round.
    async fn repeat<T>(
        &self,
        part: &str,
        measure: impl AsyncFn() -> anyhow::Result<T>,
    ) -> anyhow::Result<Vec<T>> {
        let mut rounds = Vec::new();
        for round in 1..=self.rounds {
            self.progress.now(format_args!("{part}, round {round} of {}", self.rounds));
            rounds.push(measure().await?);
        }
        Ok(rounds)
    }
}

fn run(options: &Options, progress: &Progress) -> anyhow::Result<Report> {
    let rounds = options.get::<NonZero<usize>>("--rounds")?.get();
    let run = Run { rounds, span: options.seconds("--span")?, progress };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    LocalSet::new().block_on(&runtime, async {
        let mut figures = Figures::default();
        for part in options.text("--only").split(',') {
            figures.heading = format!("{part}: ");
            match part {
                "threads" => threads::on_loopback(&run, &mut figures).await?,
                "delay" => threads::with_delay(&run, &mut figures).await?,
                "http" => http::requests(&run, &mut figures).await?,
                "cores" => http::cores(&run, &mut figures).await?,
                _ => return Err(Misuse(format!("--only: unknown part: {part}")).into()),
            }
        }
        Ok(figures.into_report())
    })
}
