//! Checkouts at half the capacity, whose keys expire and whose orders delete themselves after a minute.

use std::rc::Rc;

use anyhow::Result;

use super::meters::resident_mib;
use super::{Scene, Service, Side};
use crate::figures::{Figures, median};

const TABLES: &str = "
    SELECT 'MiB of ' || name, pg_total_relation_size(name)::float8 / 2 ^ 20
    FROM unnest('{flock_birds,flock_receipts,flock_view_rows}'::text[]) AS name
    UNION ALL SELECT 'orders', count(*) FROM flock_birds WHERE wake_at IS NOT NULL
    UNION ALL SELECT 'expired receipts', count(*) FROM flock_receipts
        WHERE flock = 'service' AND expires_at > '-infinity' AND expires_at < now()";

pub(super) async fn measure(service: &Rc<Service>, figures: &mut Figures) -> Result<()> {
    let rate = service.capacity(Side::Flock, Scene::NewOrder).await / 2.0;
    figures.show("per second", rate);
    for minute in 1..=service.plan.minutes {
        let seconds = service.arrivals(Side::Flock, Scene::BriefOrder, &[rate as u32; 60]).await;
        let latencies: Vec<_> = seconds.iter().flat_map(|it| &it.latencies).collect();
        figures.heading = format!("soak, minute {minute:02}: ");
        figures.show("median ms", median(&latencies, |it| it.as_secs_f64() * 1e3));
        figures.show("refused", seconds.iter().map(|it| f64::from(it.refused)).sum());
        figures.at_most("failed", seconds.iter().map(|it| f64::from(it.failed)).sum(), 0.0);
        figures.show("MiB of memory", resident_mib()?);
        for row in service.admin.query(TABLES, &[]).await? {
            figures.show(row.get(0), row.get(1));
        }
    }
    Ok(())
}
