//! What a small change in a large state costs, compared with encoding and decoding that state by
//! rmp-serde. Flock does both in each turn, the decoding as a check.

use std::hint::black_box;
use std::num::NonZero;
use std::time::{Duration, Instant};

use anyhow::Result;
use flock_faults::Store;

use super::{Edit, Item, call, items, nest};
use crate::durable::database::Database;
use crate::figures::{Figures, median};
use crate::{Bench, Options, Progress, Report};

pub(crate) const BENCH: Bench = Bench {
    name: "change",
    what: "a change in a state of many structs on PostgreSQL, compared with rmp-serde",
    options: &[("--structs", "100"), ("--callers", "64"), ("--calls", "6400"), ("--rounds", "15")],
    run,
};

fn run(options: &Options, progress: &Progress) -> Result<Report> {
    let number = |name| options.get(name).map(NonZero::<u64>::get);
    let (structs, callers) = (number("--structs")?, number("--callers")?);
    let (calls, count) = (number("--calls")?, number("--rounds")?);
    let (database, state) = (Database::new(Store::Postgres)?, items(structs));
    let rounds = actix::System::new().block_on(async {
        let (flock, mut rounds) = (nest(&database).local().await?, Vec::new());
        call(&flock, (0..callers, callers), |_| 0, Edit::Fill(structs)).await?;
        for round in 1..=count {
            progress.now(format_args!("round {round} of {count}"));
            let changes = call(&flock, (0..calls, callers), |_| 0, Edit::RaisePrice).await?;
            rounds.push((changes, encode_and_decode(&state, calls)?));
        }
        flock.leave().await?;
        anyhow::Ok(rounds)
    })?;
    let micros = |time: Duration| time.as_secs_f64() * 1e6 / calls as f64;
    let mut figures = Figures::default();
    figures.show("bytes of the state", rmp_serde::to_vec_named(&state)?.len() as f64);
    figures.show("a change, µs", median(&rounds, |round| micros(round.0)));
    figures
        .show("encoding and decoding by rmp-serde, µs", median(&rounds, |round| micros(round.1)));
    figures.at_most(
        "a change ÷ that",
        median(&rounds, |round| round.0.div_duration_f64(round.1)),
        1.7,
    );
    Ok(figures.into_report())
}

fn encode_and_decode(state: &[Item], times: u64) -> Result<Duration> {
    let begun = Instant::now();
    for _ in 0..times {
        let bytes = rmp_serde::to_vec_named(black_box(state))?;
        black_box(rmp_serde::from_slice::<Vec<Item>>(&bytes)?);
    }
    Ok(begun.elapsed())
}
