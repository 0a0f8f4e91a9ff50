//! More checkouts than can be answered for 20 s, and then a quarter of the capacity.

use std::rc::Rc;
use std::time::Instant;

use anyhow::Result;
use tokio::time::sleep;

use super::{SECOND, Scene, Second, Service, Side};
use crate::durable::requests::meters::resident_mib;
use crate::figures::Figures;

const RUSH: usize = 20;
const CALM: usize = 6;

/// The seconds after which a rush counts as steady.
const ONSET: usize = 5;

/// The least share of the capacity that must be answered in time. A slow store varies more.
const LEAST: f64 = 0.8;
const LEAST_WITH_SLOW_STORE: f64 = 0.6;

#[derive(Clone, Copy)]
struct Rush {
    side: Side,
    capacity: f64,
    times: f64,
    least: f64,
}

pub(super) async fn measure(service: &Rc<Service>, figures: &mut Figures) -> Result<()> {
    let mut usual = 0.0;
    for side in [Side::Sql, Side::Flock] {
        usual = service.capacity(side, Scene::NewOrder).await;
        for times in [3.0, 10.0] {
            figures.heading = format!("rush, {side:?}, {times} times: ");
            Rush { side, capacity: usual, times, least: LEAST }.run(service, figures).await?;
        }
    }

    figures.heading = "rush, slow store: ".into();
    let capacity = slow_store_to(service, usual / 10.0).await?;
    let times = usual / 2.0 / capacity;
    Rush { side: Side::Flock, capacity, times, least: LEAST_WITH_SLOW_STORE }
        .run(service, figures)
        .await?;
    service.admin.batch_execute("DROP FUNCTION dawdle CASCADE").await?;

    figures.heading = "rush, all nests restart: ".into();
    let restart = async {
        sleep(SECOND).await;
        let begun = Instant::now();
        service.end_nests().await?;
        let have_left = begun.elapsed();
        service.nests.replace(service.plan.start_nests().await?);
        Ok((have_left, begun.elapsed()))
    };
    let rush = Rush { side: Side::Flock, capacity: usual, times: 3.0, least: LEAST };
    let ((), (have_left, are_back)) = tokio::try_join!(rush.run(service, figures), restart)?;
    figures.show("seconds until they have left", have_left.as_secs_f64());
    figures.show("seconds until they are back", are_back.as_secs_f64());
    Ok(())
}

/// Delays each row until the capacity is at most `wanted`, and returns the capacity.
async fn slow_store_to(service: &Service, wanted: f64) -> Result<f64> {
    // A checkout writes two rows, and a nest makes up to two commits at a time.
    let mut seconds = service.plan.nests as f64 / wanted;
    loop {
        let sql = format!(
            "DROP FUNCTION IF EXISTS dawdle CASCADE;
             CREATE FUNCTION dawdle() RETURNS trigger LANGUAGE plpgsql
                 AS $$ BEGIN PERFORM pg_sleep({seconds}); RETURN NULL; END $$;
             CREATE TRIGGER dawdle AFTER INSERT OR UPDATE ON flock_birds FOR EACH ROW EXECUTE FUNCTION dawdle()"
        );
        service.admin.batch_execute(&sql).await?;
        let capacity = service.capacity(Side::Flock, Scene::NewOrder).await;
        if capacity <= wanted {
            return Ok(capacity);
        }
        seconds *= 1.1 * capacity / wanted;
    }
}

/// Asks each nest once a second how many nests it suspects or lacks. Several seconds of suspicion precede a death.
async fn count_doubts(service: &Service) -> usize {
    let all = service.plan.nests;
    let mut doubts = 0;
    sleep(SECOND * ONSET as u32).await;
    for _ in ONSET..RUSH + CALM {
        for nest in 0..all {
            let seen = service.nest(nest as u64).nests().await;
            doubts += all.saturating_sub(seen.iter().filter(|member| !member.suspected).count());
        }
        sleep(SECOND).await;
    }
    doubts
}

impl Rush {
    async fn run(self, service: &Rc<Service>, figures: &mut Figures) -> Result<()> {
        let Self { side, capacity, times, least } = self;
        let calm = (capacity / 4.0) as u32;
        let rates = [&[(capacity * times) as u32; RUSH][..], &[calm; CALM]].concat();
        let watch = async {
            sleep(SECOND * RUSH as u32 / 2).await;
            let midway = resident_mib()?;
            sleep(SECOND * RUSH as u32 / 2).await;
            anyhow::Ok((resident_mib()? - midway, service.unfinished()))
        };
        let arrivals = service.arrivals(side, Scene::NewOrder, &rates);
        let (seconds, watched, doubts) = tokio::join!(arrivals, watch, count_doubts(service));
        let (growth, unfinished) = watched?;
        service.finish().await;
        // The speed of a shared machine and its disk can change by half within a minute, so a share refers to both capacities.
        let afterwards = service.capacity(side, Scene::NewOrder).await;
        let share = |from: usize| {
            let good: f64 = seconds[from..RUSH].iter().map(Second::good).sum();
            good / (RUSH - from) as f64 / capacity.midpoint(afterwards)
        };
        let last_bad =
            seconds[RUSH..].iter().rposition(|second| second.good() < 0.95 * f64::from(calm));
        figures.show("capacity", capacity);
        figures.show("capacity afterwards", afterwards);
        figures.show("good answers ÷ capacity, with the onset", share(0));
        if side == Side::Sql {
            figures.show("good answers ÷ capacity", share(ONSET));
            return Ok(());
        }
        figures.at_least("good answers ÷ capacity", share(ONSET), least);
        figures.at_most(
            "seconds until all is normal",
            last_bad.map_or(0, |index| index + 1) as f64,
            2.0,
        );
        figures.at_most("times that a nest was suspected or missing", doubts as f64, 0.0);
        figures.show("failed calls", seconds.iter().map(|second| f64::from(second.failed)).sum());
        figures.show("jobs left at its end", unfinished as f64);
        figures.show("MiB gained in its second half", growth);
        Ok(())
    }
}
