//! Step 5 of the tour: all nests are killed at once and started again. Only the store survives.

use std::time::Instant;

use super::{NESTS, PATIENCE, Stage, millis};
use crate::calls::Action;
use crate::census::settle;
use crate::figures::Restart;
use crate::progress::thousands;

/// Kills and starts all nests, and compares each ticker's position with the last one that it has
/// acknowledged.
pub async fn play(stage: &mut Stage) -> anyhow::Result<Restart> {
    stage.show.act("5 restart", "kill -9 of all three nests, right after each ticker has answered");
    // Kill without a pause, so that a position that was answered before its commit would be lost.
    let last = stage.call(&NESTS, Action::Call).await?;
    let killed_at = Instant::now();
    stage.close().await?;
    stage.complain(last.complaint("before the restart"));
    for name in NESTS {
        stage.show.now(&format!("starting {name}"));
        stage.start_nest(name).await?;
    }
    // Nothing starts or calls the tickers yet. The nests must find them in the store.
    stage.show.now("waiting until the tickers are back");
    let settled = settle(&stage.all(), &stage.names, PATIENCE).await?;
    stage.complain(settled.missing);
    stage.homes = settled.homes;
    let acknowledged = stage.positions.clone();
    let first = stage.call(&NESTS, Action::Call).await?;
    stage.complain(first.complaint("after the restart"));
    let restart = Restart {
        recovered_ms: millis(killed_at),
        lost: stage.names.len() - first.positions.len(),
        doubled: settled.doubled.len(),
        resumed: first.positions.len() - first.repeated(&acknowledged).len(),
    };
    let line = format!(
        "{} of {} came back by themselves and answered after {} ms\n\
         {} continued after their last acknowledged position\n\
         {} lost, {} doubled",
        thousands(first.positions.len()),
        thousands(stage.names.len()),
        restart.recovered_ms,
        thousands(restart.resumed),
        restart.lost,
        restart.doubled,
    );
    stage.show.act("", &line);
    stage.add_traffic(&NESTS).await?;
    Ok(restart)
}
