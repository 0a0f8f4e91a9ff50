//! Tables and views that gain optional columns.

mod builds;
mod checks;
mod inner_fields;
mod own_store;
mod rollbacks;

use std::collections::VecDeque;
use std::time::Duration;

use flock_actix::Flock;
use flock_actix::check::ViewVerdict;

use crate::new_columns::builds::first::MeterCalls as _;
use crate::new_columns::builds::{first, second, set, third};
use crate::site::{Site, filled};
use crate::waiting::eventually;

const METERS: usize = 12;

/// The further meters sleep from the first build on.
const BUSY_METERS: usize = 8;

/// A flock whose nests are replaced. A build's number is that of its new columns in `readings`.
struct Deploy<'a> {
    site: &'a Site,
    nests: VecDeque<(usize, Flock)>,
    started: usize,
    newest_build: usize,
    counts: [u32; METERS],
}

impl<'a> Deploy<'a> {
    async fn begin(site: &'a Site) -> Self {
        let nest = first::host(site.builder()).local().await.unwrap();
        for id in 0..METERS {
            set(&nest, id as u32, 1).await;
        }
        filled::<first::StateRow>(&nest).await;
        filled::<first::ByTens>(&nest).await;
        filled::<first::Reading>(&nest).await;
        nest.leave().await.unwrap();
        let nests = VecDeque::new();
        let mut deploy = Self { site, nests, started: 0, newest_build: 0, counts: [1; METERS] };
        deploy.start(0).await;
        deploy
    }

    async fn start(&mut self, build: usize) {
        let host = [first::host, second::host, third::host][build];
        // A view is unchecked until the running nests have closed the gaps that the last writes have left.
        eventually(async || {
            let report = host(self.site.builder()).check().await.unwrap();
            let mut verdicts = report.views.iter().map(|view| view.verdict);
            let has_verdict = |verdict| verdict != ViewVerdict::Unchecked;
            let is_right = |verdict| verdict == ViewVerdict::Kept || !has_verdict(verdict);
            assert!(verdicts.clone().all(is_right), "{report}");
            verdicts.all(has_verdict)
        })
        .await;
        self.started += 1;
        self.newest_build = self.newest_build.max(build);
        let nest = host(self.site.builder()).name(format!("nest{}", self.started));
        let nest = nest.bind("127.0.0.1:0").join().await.unwrap();
        self.nests.push_back((build, nest));
        self.work().await;
    }

    async fn stop_oldest(&mut self) {
        self.nests.pop_front().unwrap().1.leave().await.unwrap();
        self.work().await;
    }

    async fn replace_by(&mut self, build: usize) {
        self.start(build).await;
        self.stop_oldest().await;
    }

    async fn until_filled(&mut self) {
        eventually(async || self.work().await).await;
    }

    /// Changes the busy meters. Returns whether the running builds have all their columns.
    async fn work(&mut self) -> bool {
        self.query().await;
        for id in 0..BUSY_METERS {
            self.counts[id] += 1;
            set(&self.nests[0].1, id as u32, self.counts[id]).await;
        }
        let is_filled = self.query().await;
        tokio::time::sleep(Duration::from_millis(700)).await;
        is_filled
    }

    async fn query(&self) -> bool {
        let mut is_filled = true;
        for (build, nest) in &self.nests {
            let views = match build {
                0 => first::query(nest).await,
                1 => second::query(nest).await,
                _ => third::query(nest).await,
            };
            let columns = &["id", "tens", "count", "twice"][..2 + self.newest_build];
            for rows in views {
                let rows = rows
                    .iter()
                    .map(|row| columns.iter().map(|column| row[column].as_u64()).collect());
                is_filled &= self.judge(*build, rows.collect());
            }
            if matches!(self.site, Site::Memory(_)) {
                continue;
            }
            for view in ["shop_meters", "shop_readings"] {
                let rows =
                    self.site.sql(&format!("SELECT {} FROM {view}", columns.join(", "))).unwrap();
                let rows =
                    rows.lines().map(|row| row.split('|').map(|cell| cell.parse().ok()).collect());
                is_filled &= self.judge(*build, rows.collect());
            }
        }
        is_filled
    }

    fn judge(&self, build: usize, rows: Vec<Vec<Option<u64>>>) -> bool {
        assert_eq!(rows.len(), METERS);
        for row in &rows {
            let count = u64::from(self.counts[row[0].unwrap() as usize]);
            assert_eq!(row[1], Some(count / 10));
            for (found, wanted) in row[2..].iter().zip([count, 2 * count]) {
                assert!(found.is_none_or(|value| value == wanted), "{row:?} is stale at {count}");
            }
        }
        rows.iter().all(|row| row[..2 + build].iter().all(Option::is_some))
    }
}

on!(memory, sqlite, postgres, repeatable_read: no_query_fails_or_is_stale_through_deploys_and_rollbacks);
async fn no_query_fails_or_is_stale_through_deploys_and_rollbacks(site: &Site) {
    let mut deploy = Deploy::begin(site).await;
    deploy.start(1).await;
    for _ in 0..3 {
        deploy.work().await;
    }
    // An old nest restarts beside the canary, which is then taken back.
    deploy.replace_by(0).await;
    deploy.stop_oldest().await;
    for build in [1, 0, 1, 2, 1, 0, 2] {
        deploy.replace_by(build).await;
        deploy.until_filled().await;
    }
    eventually(async || !format!("{:?}", deploy.nests[0].1.health().problems).contains("View"))
        .await;
}

on!(sqlite: a_rollback_is_smooth_after_hours);
async fn a_rollback_is_smooth_after_hours(site: &Site) {
    let mut deploy = Deploy::begin(site).await;
    deploy.replace_by(1).await;
    let_time_pass(site);
    // Two renewals of the lease, so that the views' maintenance has seen the old version's age.
    for _ in 0..2 {
        let renewal =
            || site.sql("SELECT max(declared_at) FROM flock_views WHERE name = 'readings'");
        let last = renewal();
        eventually(async || deploy.work().await && renewal() != last).await;
    }
    deploy.replace_by(0).await;
}

on!(sqlite: the_check_compares_with_the_version_that_a_rollback_has_kept_up);
async fn the_check_compares_with_the_version_that_a_rollback_has_kept_up(site: &Site) {
    let mut deploy = Deploy::begin(site).await;
    deploy.replace_by(1).await;
    deploy.until_filled().await;
    deploy.replace_by(0).await;
    deploy.start(2).await;
}

on!(memory: a_wait_for_a_table_ends_during_a_canary);
async fn a_wait_for_a_table_ends_during_a_canary(site: &Site) {
    let mut deploy = Deploy::begin(site).await;
    deploy.replace_by(1).await;
    deploy.start(2).await;
    filled::<second::StateRow>(&deploy.nests[0].1).await;
    filled::<third::StateRow>(&deploy.nests[1].1).await;
}

/// Ends the leases of the nests that have left.
fn let_time_pass(site: &Site) {
    let hours = match site {
        Site::Memory(_) => return,
        Site::Sqlite(..) => "7200000000",
        Site::Postgres(_) => "interval '2 hours'",
    };
    site.sql(&format!("UPDATE flock_views SET declared_at = declared_at - {hours}")).unwrap();
}

on!(memory, sqlite, postgres: a_large_map_gets_its_column_and_loses_it_when_it_is_skipped);
async fn a_large_map_gets_its_column_and_loses_it_when_it_is_skipped(site: &Site) {
    let old = first::host(site.builder()).local().await.unwrap();
    old.by_id::<first::Meter>(1).unwrap().mark(600).await.unwrap();
    set(&old, 1, 5).await;
    assert_eq!(old.view::<second::StateRow>().all().await.unwrap()[0].fee, 7);
    old.leave().await.unwrap();

    let new = second::host(site.builder()).local().await.unwrap();
    assert_eq!(new.view::<second::MarkRow>().count().await, Ok(600));
    assert!(filled::<second::MarkRow>(&new).await.iter().all(|mark| mark.note == Some(mark.key)));
    assert_eq!(new.count().await, 0, "no bird has woken");
    new.leave().await.unwrap();

    let_time_pass(site);
    let old = first::host(site.builder()).local().await.unwrap();
    eventually(async || {
        tokio::time::sleep(Duration::from_millis(200)).await;
        let marks = old.view::<second::MarkRow>().all().await.unwrap();
        marks.iter().filter(|mark| mark.note.is_none()).count() == 600
    })
    .await;
}

on!(sqlite, postgres: grants_indexes_and_dependent_views_stay);
async fn grants_indexes_and_dependent_views_stay(site: &Site) {
    let is_postgres = matches!(site, Site::Postgres(_));
    let old = first::host(site.builder()).local().await.unwrap();
    set(&old, 1, 25).await;
    old.leave().await.unwrap();
    site.sql("CREATE VIEW early AS SELECT m.tens FROM shop_meters m JOIN shop_readings USING (id)")
        .unwrap();
    if is_postgres {
        site.sql("CREATE ROLE clerk; GRANT SELECT ON shop_meters, shop_readings TO clerk").unwrap();
    }

    let new = second::host(site.builder()).local().await.unwrap();
    site.sql(
        "CREATE VIEW late AS SELECT m.count + r.count AS sum FROM shop_meters m, shop_readings r",
    )
    .unwrap();
    site.until_sql("SELECT * FROM shop_meters, early, late", "meter-1|1|2|25|7|2|50").await;
    let explain =
        if is_postgres { "SET enable_seqscan = off; EXPLAIN" } else { "EXPLAIN QUERY PLAN" };
    for (view, column) in [("meters", "tens"), ("readings", "count")] {
        let query = format!("{explain} SELECT id FROM shop_{view} WHERE {column} = 2");
        eventually(async || {
            tokio::time::sleep(Duration::from_millis(200)).await;
            site.sql(&query).unwrap().contains(&format!("flock_view_rows_by_{column}"))
        })
        .await;
    }
    new.leave().await.unwrap();

    let_time_pass(site);
    let old = first::host(site.builder()).local().await.unwrap();
    set(&old, 1, 36).await;
    assert_eq!(site.sql("SELECT * FROM late, early").unwrap(), "|3");
    let role = if is_postgres { "SET ROLE clerk;" } else { "" };
    let query =
        format!("{role} SELECT m.count, r.count, r.tens FROM shop_meters m, shop_readings r");
    assert_eq!(site.sql(&query).unwrap().lines().last(), Some("||3"));
}
