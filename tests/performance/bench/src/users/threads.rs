//! Calls to birds in another process, from threads that don't belong to the nest.

use std::time::Duration;

use anyhow::{Result, ensure};
use flock_tests::LatencyProxy;

use super::{BYTES, Run};
use crate::calls::birds::{Caller, Face};
use crate::calls::echo::{ADVERTISE, Child};
use crate::calls::meter::Measured;
use crate::calls::{AS_CALLEE, AS_ECHO, BIRDS, raw};
use crate::figures::{Figures, median};

const IN_FLIGHT: usize = 256;

/// The time that the slow network adds in each direction.
const DELAY: Duration = Duration::from_millis(1);

struct Round {
    chan: Measured,
    nest: Measured,
    web: Measured,
    tokio: Measured,
    more_birds: Measured,
    router: Measured,
    own_router: Measured,
    ping_pong: Measured,
    single: Measured,
}

pub(super) async fn on_loopback(run: &Run<'_>, figures: &mut Figures) -> Result<()> {
    let (nest, echo) = (Child::start(AS_CALLEE)?, Child::start(AS_ECHO)?);
    let caller = Caller::join(&nest.says, 10 * BIRDS).await?;
    let (called, plain) = (run.meter(&nest), run.meter(&echo));
    let calls = async |in_flight, birds, face| {
        without_failures(caller.calls(&called, in_flight, BYTES, birds, face).await?)
    };
    let round = async || {
        Ok(Round {
            chan: raw::chan(&plain, &echo.says, IN_FLIGHT, BYTES).await?,
            web: calls(IN_FLIGHT, BIRDS, Face::Outside).await?,
            nest: calls(IN_FLIGHT, BIRDS, Face::Ref).await?,
            tokio: calls(IN_FLIGHT, BIRDS, Face::Tokio).await?,
            more_birds: calls(IN_FLIGHT, 10 * BIRDS, Face::Outside).await?,
            router: calls(IN_FLIGHT, BIRDS, Face::Router).await?,
            own_router: calls(IN_FLIGHT, BIRDS, Face::OwnRouter).await?,
            ping_pong: raw::bare(&plain, &echo.says, 1, BYTES).await?,
            single: calls(1, BIRDS, Face::Outside).await?,
        })
    };
    let rounds = run.repeat("threads", round).await?;
    let of = |figure: fn(&Round) -> f64| median(&rounds, figure);
    figures.show("calls/s from an actix-web thread", of(|round| round.web.rate));
    figures.at_least("… ÷ from a nest's thread", of(|round| round.web.rate / round.nest.rate), 0.9);
    figures.at_least("… ÷ chan", of(|round| round.web.rate / round.chan.rate), 0.22);
    figures.show("CPU time of such a call, µs", of(|round| round.web.cpu_us));
    figures.show("… ÷ that of chan", of(|round| round.web.cpu_us / round.chan.cpu_us));
    figures.show(
        "calls/s from tokio's multi-threaded runtime ÷ chan",
        of(|round| round.tokio.rate / round.chan.rate),
    );
    figures.show(
        "calls/s to 10,240 birds ÷ to 1,024",
        of(|round| round.more_birds.rate / round.web.rate),
    );
    figures.at_least(
        "calls/s through the nest's Router ÷ BirdRef",
        of(|round| round.router.rate / round.web.rate),
        0.35,
    );
    figures.show(
        "… through a Router on the caller's thread",
        of(|round| round.own_router.rate / round.web.rate),
    );
    figures
        .show("a single call from an actix-web thread, p50, µs", of(|round| round.single.us.p50));
    figures.at_most("… ÷ ping-pong", of(|round| round.single.us.p50 / round.ping_pong.us.p50), 1.8);
    Ok(())
}

pub(super) async fn with_delay(run: &Run<'_>, figures: &mut Figures) -> Result<()> {
    let (to_nest, to_echo) = (LatencyProxy::of(DELAY), LatencyProxy::of(DELAY));
    let nest = Child::start_with(AS_CALLEE, &[(ADVERTISE, to_nest.address())])?;
    let echo = Child::start(AS_ECHO)?;
    to_nest.lead_to(&nest.says);
    to_echo.lead_to(&echo.says);
    let caller = Caller::join(to_nest.address(), BIRDS).await?;
    let (called, plain) = (run.meter(&nest), run.meter(&echo));
    let both = async |in_flight| {
        let chan = raw::chan(&plain, to_echo.address(), in_flight, BYTES).await?;
        let web = caller.calls(&called, in_flight, BYTES, BIRDS, Face::Outside).await?;
        anyhow::Ok((without_failures(web)?, chan))
    };
    let rounds = run.repeat("delay", async || Ok([both(IN_FLIGHT).await?, both(1).await?])).await?;
    let rate = median(&rounds, |[(web, chan), _]| web.rate / chan.rate);
    let latency = median(&rounds, |[_, (web, chan)]| web.us.p50 / chan.us.p50);
    figures.show("calls/s with 1 ms each way", median(&rounds, |[(web, _), _]| web.rate));
    figures.show("… ÷ chan", rate);
    figures.show("a single call ÷ chan, p50", latency);
    Ok(())
}

fn without_failures(measured: Measured) -> Result<Measured> {
    ensure!(measured.failed == 0, "{} calls have failed", measured.failed);
    Ok(measured)
}
