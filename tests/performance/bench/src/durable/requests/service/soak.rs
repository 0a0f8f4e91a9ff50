//! Checkouts at half the capacity, whose keys expire and whose orders delete themselves after a minute.

use std::collections::BTreeMap;
use std::rc::Rc;

use anyhow::{Context as _, Result};

use super::{Scene, Service, Side};
use crate::Progress;
use crate::durable::requests::meters::resident_mib;
use crate::figures::{Figures, median};

const TABLES: &str = "
    SELECT 'MiB of ' || name, pg_total_relation_size(name)::float8 / 2 ^ 20
    FROM unnest('{flock_birds,flock_receipts,flock_view_rows}'::text[]) AS name
    UNION ALL SELECT 'orders', count(*) FROM flock_birds WHERE wake_at IS NOT NULL
    UNION ALL SELECT 'expired receipts', count(*) FROM flock_receipts
        WHERE flock = 'service' AND expires_at > '-infinity' AND expires_at < now()";

/// These figures must level off. The other tables do so only when deletion markers and their receipts expire.
const LEVEL: [&str; 4] = ["median ms", "MiB of memory", "orders", "MiB of flock_view_rows"];

/// The figures of one minute, by their titles.
type Minute = BTreeMap<String, f64>;

pub(super) async fn measure(
    service: &Rc<Service>,
    progress: &Progress,
    figures: &mut Figures,
) -> Result<()> {
    let rate = service.capacity(Side::Flock, Scene::NewOrder).await / 2.0;
    figures.show("per second", rate);
    let mut minutes = Vec::new();
    for number in 1..=service.plan.minutes {
        let minute = run_minute(service, rate as u32).await?;
        progress.note(format_args!("minute {number}: {minute:.1?}"));
        figures.heading = format!("soak, minute {number:02}: ");
        minute.iter().for_each(|(title, figure)| figures.show(title, *figure));
        minutes.push(minute);
    }
    figures.heading = "soak: ".into();
    figures.at_most("failed", minutes.iter().map(|minute| minute["failed"]).sum(), 0.0);
    let mut thirds = minutes.rchunks((minutes.len() / 3).max(1));
    let Some((last, middle)) = thirds.next().zip(thirds.next()) else { return Ok(()) };
    for title in LEVEL {
        // What grows steadily from nothing gets 5/3.
        let growth = median(last, |minute| minute[title]) / median(middle, |minute| minute[title]);
        figures.at_most(&format!("{title}, last third ÷ middle third"), growth, 1.3);
    }
    Ok(())
}

async fn run_minute(service: &Rc<Service>, rate: u32) -> Result<Minute> {
    let seconds = service.arrivals(Side::Flock, Scene::BriefOrder, &[rate; 60]).await;
    let mut latencies: Vec<_> = seconds.iter().flat_map(|second| &second.latencies).collect();
    latencies.sort_unstable();
    let millis = |percent: usize| {
        let latency = latencies.get(latencies.len() * percent / 100);
        latency.map(|latency| latency.as_secs_f64() * 1e3).context("no checkout was answered")
    };
    let own = [
        ("median ms", millis(50)?),
        ("p99 ms", millis(99)?),
        ("refused", seconds.iter().map(|second| f64::from(second.refused)).sum()),
        ("failed", seconds.iter().map(|second| f64::from(second.failed)).sum()),
        ("MiB of memory", resident_mib()?),
    ];
    let mut minute = Minute::from(own.map(|(title, figure)| (title.to_owned(), figure)));
    minute.extend(
        service.admin.query(TABLES, &[]).await?.iter().map(|second| (second.get(0), second.get(1))),
    );
    Ok(minute)
}
