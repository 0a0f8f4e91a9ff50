//! Stores that were restored from a dump of PostgreSQL.

use flock_actix::store::transfer::Session;

use crate::postgres::hold;
use crate::shop::*;
use crate::site::{Site, filled, missing};

/// Replaces the store by a dump of it, which lacks the rows of these tables.
fn restore_without(site: &Site, tables: &str) {
    let Site::Postgres(server) = site else { unreachable!() };
    let run = |program, arguments: &[&str]| {
        let mut command = server.postgres_command(program).unwrap();
        let output = command.args(arguments).args(["--dbname", &server.url()]).output().unwrap();
        assert!(output.status.success(), "{output:?}");
    };
    run("pg_dump", &["--format=custom", "--file=dump", "--exclude-table-data", tables]);
    site.sql("DROP SCHEMA public CASCADE; CREATE SCHEMA public").unwrap();
    run("pg_restore", &["dump"]);
}

async fn open_shop(site: &Site) {
    let nest = site.nest(all_views).await;
    place_all(&nest, 0..3).await;
    nest.leave().await.unwrap();
}

fn assert_incomplete(site: &Site) {
    for source in ["shop_orders", "flock_birds LEFT JOIN shop_orders ON name = bird"] {
        let count = site.sql(&format!("SELECT count(*) FROM {source}"));
        assert!(count.as_ref().is_err_and(|error| error.contains("is incomplete")), "{count:?}");
    }
    assert_eq!(site.sql("SELECT min(missing) > 0 FROM flock_view_status").unwrap(), "t");
}

on!(postgres: a_dump_without_the_rows_of_views_is_incomplete_until_they_are_filled);
async fn a_dump_without_the_rows_of_views_is_incomplete_until_they_are_filled(site: &Site) {
    open_shop(site).await;
    restore_without(site, "no_table");
    assert_eq!(site.sql("SELECT count(*) FROM shop_orders").unwrap(), "3");

    for tables in ["*.flock_view_rows", "flock_view_gaps"] {
        restore_without(site, tables);
        assert_incomplete(site);
        let front = site.builder().local().await.unwrap();
        assert!(missing::<ByCustomer>(&front).await > 0);
        front.leave().await.unwrap();
        let export = Session::for_reading(&site.source()).await.unwrap();
        assert_eq!(export.flocks().await.unwrap()["shop"].views, 0);
        assert!(export.warnings().concat().contains("has lost their rows"));
        drop(export);

        let nest = site.nest(all_views).await;
        assert_eq!(ids(&filled(&nest).await), [0, 1, 2]);
        site.until_sql("SELECT max(missing) FROM flock_view_status", "0").await;
        nest.leave().await.unwrap();
    }
}

on!(postgres: a_dump_without_the_format_of_views_is_refused_with_the_remedy);
async fn a_dump_without_the_format_of_views_is_refused_with_the_remedy(site: &Site) {
    open_shop(site).await;
    restore_without(site, "flock_view*");
    assert!(site.sql("SELECT * FROM shop_orders").is_err());
    let refusal = all_views(site.builder()).local().await.unwrap_err();
    let refusal = format!("{:#}", anyhow::Error::from(refusal));
    site.sql(refusal.split('`').nth(1).expect(&refusal)).unwrap();
    assert_eq!(ids(&filled(&site.nest(all_views).await).await), [0, 1, 2]);
}

on!(postgres: a_store_of_the_released_version_is_guarded_from_the_first_start_that_can);
async fn a_store_of_the_released_version_is_guarded_from_the_first_start_that_can(site: &Site) {
    site.sql(include_str!("fixtures/format-1-postgres.sql")).unwrap();
    site.sql("ALTER VIEW flock_view_missing SET (security_barrier = true)").unwrap();
    let report = hold(site, "SELECT * FROM shop_orders").await;
    let refusal = all_views(site.builder()).local().await.unwrap_err();
    assert!(format!("{:#}", anyhow::Error::from(refusal)).contains("lacks the migration"));
    report.batch_execute("COMMIT").await.unwrap();
    site.nest(all_views).await.leave().await.unwrap();
    let options = site.sql("SELECT reloptions FROM pg_class WHERE relname = 'flock_view_missing'");
    assert_eq!(options.unwrap(), "{security_barrier=true}");
    restore_without(site, "flock_view_rows");
    assert_incomplete(site);
}
