//! What a request costs at a moderate rate, how long one takes, the rate of many, and the connections of idle nests.

use std::rc::Rc;
use std::time::Instant;

use anyhow::{Result, bail, ensure};
use tokio::time::sleep;

use super::{Outcome, SECOND, Scene, Service, Side};
use crate::durable::requests::meters::Meters;
use crate::durable::requests::sides::{compare, in_turns};
use crate::figures::Figures;

const RATES: [u32; 6] = [300; 6];
const SINGLES: usize = 300;

pub(super) async fn measure(service: &Rc<Service>, figures: &mut Figures) -> Result<()> {
    let rounds = service.plan.rounds;
    for scene in [Scene::NewOrder, Scene::Transfer] {
        let title = |what| format!("{scene:?}, {what}");
        let costs = in_turns(rounds, async |side| cost(service, side, scene).await).await?;
        compare(figures, &title("server's µs"), &costs, |cost| cost.server_micros);
        compare(figures, &title("service's µs"), &costs, |cost| cost.own_micros);
        compare(figures, &title("bytes of WAL"), &costs, |cost| cost.wal_bytes);
        let times =
            in_turns(SINGLES, async |side| millis_of_one(service, side, scene).await).await?;
        compare(figures, &title("ms for one"), &times, |time| *time);
        let rates = in_turns(rounds, async |side| Ok(service.capacity(side, scene).await)).await?;
        compare(figures, &title("per second"), &rates, |rate| *rate);
    }
    let sql = "SELECT count(*)::float8 FROM pg_stat_activity WHERE application_name = 'flock'";
    let connections: f64 = service.admin.query_one(sql, &[]).await?.get(0);
    figures.at_most("connections of an idle nest", connections / service.plan.nests as f64, 2.0);
    Ok(())
}

async fn cost(service: &Rc<Service>, side: Side, scene: Scene) -> Result<Meters> {
    let before = Meters::read(&service.admin).await?;
    let seconds = service.arrivals(side, scene, &RATES).await;
    ensure!(
        seconds.iter().all(|second| second.refused + second.failed == 0),
        "{side:?} has lost requests"
    );
    service.finish().await;
    // Includes what a bird costs until it sleeps.
    sleep(3 * SECOND).await;
    Ok(Meters::read(&service.admin)
        .await?
        .for_each_since(&before, RATES.iter().sum::<u32>().into()))
}

async fn millis_of_one(service: &Service, side: Side, scene: Scene) -> Result<f64> {
    let begun = Instant::now();
    let Outcome::Answered(at) = service.request(side, scene).await else {
        bail!("{side:?} has lost a request");
    };
    // Leaves time for its job or message.
    sleep(SECOND / 50).await;
    Ok((at - begun).as_secs_f64() * 1e3)
}
