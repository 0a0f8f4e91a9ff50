//! Sends requests to the [`server`](super::server) with `wrk`.

use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};

use super::server::{AS_SERVER, SEED};
use super::{BYTES, Run};
use crate::calls::echo::{Child, Work};
use crate::calls::{AS_CALLEE, AS_ECHO, BIRDS, raw};
use crate::figures::{Figures, median};

const CONNECTIONS: usize = 64;

/// The CPU time of a handler in the part `cores`.
const HANDLER: Duration = Duration::from_micros(100);

#[derive(Debug, PartialEq)]
struct Load {
    per_second: f64,
    p50_us: f64,
}

struct Round {
    free: Load,
    local: Load,
    remote: Load,
    more_birds: Load,
    /// What a remote call adds to a single request, in µs.
    added_us: f64,
    ping_pong_us: f64,
}

pub(super) async fn requests(run: &Run<'_>, figures: &mut Figures) -> Result<()> {
    let (nest, echo) = (Child::start(AS_CALLEE)?, Child::start(AS_ECHO)?);
    let (alone, server) =
        (Child::start(AS_SERVER)?, Child::start_with(AS_SERVER, &[(SEED, &nest.says)])?);
    let load = |server: &Child, route, birds: usize, connections| {
        wrk(Command::new("wrk"), &format!("{}/{route}/{birds}", server.says), connections)
    };
    let round = async || {
        Ok(Round {
            free: load(&server, "free", BIRDS, CONNECTIONS)?,
            local: load(&alone, "echo", BIRDS, CONNECTIONS)?,
            remote: load(&server, "echo", BIRDS, CONNECTIONS)?,
            more_birds: load(&server, "echo", 10 * BIRDS, CONNECTIONS)?,
            added_us: load(&server, "echo", BIRDS, 1)?.p50_us
                - load(&server, "free", BIRDS, 1)?.p50_us,
            ping_pong_us: raw::bare(&run.meter(&echo), &echo.says, 1, BYTES).await?.us.p50,
        })
    };
    let rounds = run.repeat("http", round).await?;
    let of = |figure: fn(&Round) -> f64| median(&rounds, figure);
    figures.show("requests/s that call a remote bird", of(|round| round.remote.per_second));
    figures.show(
        "… ÷ requests that call no bird",
        of(|round| round.remote.per_second / round.free.per_second),
    );
    figures.show(
        "… the same for a local bird",
        of(|round| round.local.per_second / round.free.per_second),
    );
    figures.show(
        "requests/s with 10,240 birds ÷ with 1,024",
        of(|round| round.more_birds.per_second / round.remote.per_second),
    );
    figures
        .show("what a remote call adds to a single request, p50, µs", of(|round| round.added_us));
    figures.at_most("… ÷ ping-pong", of(|round| round.added_us / round.ping_pong_us), 2.6);
    Ok(())
}

/// `wrk` gets the same cores as the server, so that it has none to itself in either case.
pub(super) async fn cores(run: &Run<'_>, figures: &mut Figures) -> Result<()> {
    const CORES: [&str; 2] = ["0", "0,1"];
    let on = |cores, program: &std::ffi::OsStr| {
        let mut command = Command::new("taskset");
        command.args(["-c", cores]).arg(program);
        command
    };
    let (this, steps) = (std::env::current_exe()?, steps_in(HANDLER));
    let start = |cores| Child::spawn(on(cores, this.as_os_str()), AS_SERVER);
    let servers = [start(CORES[0])?, start(CORES[1])?];
    let rate = |at: usize| {
        let url = format!("{}/work/{steps}", servers[at].says);
        wrk(on(CORES[at], "wrk".as_ref()), &url, CONNECTIONS).map(|load| load.per_second)
    };
    let rounds = run.repeat("cores", async || Ok((rate(0)?, rate(1)?))).await?;
    figures
        .show("requests/s to handlers of 100 µs, on two cores", median(&rounds, |round| round.1));
    figures.at_least("… ÷ on one core", median(&rounds, |(one, two)| two / one), 1.8);
    Ok(())
}

/// How many steps of [`Work`] take this long.
fn steps_in(time: Duration) -> u32 {
    const STEPS: u32 = 1_000_000;
    let timed = |_| {
        let begun = Instant::now();
        std::hint::black_box(Work(STEPS).run());
        begun.elapsed()
    };
    let fastest = (0..20).map(timed).min().unwrap_or(time);
    (f64::from(STEPS) * time.div_duration_f64(fastest)) as u32
}

/// Runs `wrk` for a second. `url` has no scheme.
fn wrk(mut command: Command, url: &str, connections: usize) -> Result<Load> {
    command.args([
        "--latency",
        "-t1",
        "-d1s",
        &format!("-c{connections}"),
        &format!("http://{url}"),
    ]);
    let done = command.output().context("cannot run `wrk`")?;
    let text = String::from_utf8_lossy(&done.stdout);
    ensure!(done.status.success(), "wrk: {text}{}", String::from_utf8_lossy(&done.stderr));
    parse(&text)
        .with_context(|| format!("requests have failed, or wrk is of another version: {text}"))
}

fn parse(text: &str) -> Option<Load> {
    let after = |label| text.lines().find_map(|line| Some(line.trim().strip_prefix(label)?.trim()));
    if after("Non-2xx").or(after("Socket errors")).is_some() {
        return None;
    }
    let p50 = after("50%")?;
    let (number, micros) = [("us", 1.0), ("ms", 1e3), ("s", 1e6)]
        .into_iter()
        .find_map(|(unit, micros)| Some((p50.strip_suffix(unit)?, micros)))?;
    let p50_us = number.parse::<f64>().ok()? * micros;
    Some(Load { per_second: after("Requests/sec:")?.parse().ok()?, p50_us })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_output_of_wrk_counts_only_if_no_request_has_failed() {
        let text = "  Latency Distribution\n     50%    1.25ms\nRequests/sec:  812.50\n";
        assert_eq!(parse(text), Some(Load { per_second: 812.5, p50_us: 1250.0 }));
        assert_eq!(parse(&format!("{text}  Non-2xx or 3xx responses: 3\n")), None);
    }
}
