//! Test databases: tables that a clean-up has emptied, and those of a schema-only dump.

use flock_actix::{Builder, Flock};

use crate::inbox::{insert, until_booked};
use crate::postgres::url;
use crate::site::{Site, filled, until_reported};
use crate::wallets::*;

/// Leaves a row in each table that can have one.
async fn use_the_store(site: &Site) {
    let nest = site.nest(with_view).await;
    wallet(&nest, 1).set_old_lines(2).await.unwrap();
    book_all(&nest, 1, 1..3).await;
    nest.leave().await.unwrap();
    insert(site, &[["wallet-1", "book", r#"{"cents": 99}"#]]);
}

/// As a clean-up that knows nothing of Flock does.
fn empty_all_but(site: &Site, spared: &str) {
    let (list, verb) = match site {
        Site::Postgres(_) => ("tablename FROM pg_tables WHERE schemaname = 'public'", "TRUNCATE"),
        _ => ("name FROM sqlite_schema WHERE type = 'table'", "DELETE FROM"),
    };
    let tables = site.sql(&format!("SELECT {list}")).unwrap();
    let tables = tables.lines().filter(|table| *table != spared);
    site.sql(&tables.map(|table| format!("{verb} {table};")).collect::<String>()).unwrap();
}

fn restore_only_the_schema(site: &Site) {
    if let Site::Postgres(server) = site {
        let run = |program, arguments: &[&str]| {
            let mut command = server.postgres_command(program).unwrap();
            let output =
                command.args(arguments).args(["--dbname", &server.url()]).output().unwrap();
            assert!(output.status.success(), "{output:?}");
        };
        // The options of Rails.
        run("pg_dump", &["-Fc", "--file=dump", "--schema-only", "--no-privileges", "--no-owner"]);
        site.sql("DROP SCHEMA public CASCADE; CREATE SCHEMA public").unwrap();
        return run("pg_restore", &["dump"]);
    }
    let Site::Sqlite(folder, _) = site else { unreachable!() };
    let schema =
        "SELECT sql || ';' FROM sqlite_schema WHERE sql IS NOT NULL AND name <> 'sqlite_sequence'";
    let db = rusqlite::Connection::open(folder.path().join("shop.db")).unwrap();
    let schema: String = db
        .prepare(schema)
        .unwrap()
        .query_map([], |row| row.get::<_, String>(0))
        .unwrap()
        .flatten()
        .collect();
    drop(db);
    for file in std::fs::read_dir(folder.path()).unwrap() {
        std::fs::remove_file(file.unwrap().path()).unwrap();
    }
    site.sql(&schema).unwrap();
}

/// Two nests start together, and find a call that the test has inserted.
async fn assert_is_like_new(site: &Site) {
    insert(site, &[["wallet-1", "book", r#"{"cents": 5}"#]]);
    let (nest, other) = tokio::join!(site.nest(with_view), site.builder().name("other").local());
    other.unwrap().leave().await.unwrap();
    until_booked(&nest, 1, &[5]).await;
    assert_eq!(filled::<Entry>(&nest).await, [Entry { id: 1, position: 0, cents: 5 }]);
    site.until_sql("SELECT cents FROM shop_ledger", "5").await;
    nest.leave().await.unwrap();
    let nest = site.nest(with_view).await;
    assert_eq!(items(&nest, 1).await, [5]);
    nest.leave().await.unwrap();
}

async fn refusal(nest: Builder) -> String {
    format!("{:#}", anyhow::Error::from(nest.local().await.unwrap_err()))
}

on!(sqlite, postgres, repeatable_read: a_nest_starts_on_emptied_tables);
async fn a_nest_starts_on_emptied_tables(site: &Site) {
    use_the_store(site).await;
    empty_all_but(site, "");
    assert_is_like_new(site).await;
}

on!(sqlite, postgres: a_nest_starts_on_a_schema_only_dump);
async fn a_nest_starts_on_a_schema_only_dump(site: &Site) {
    use_the_store(site).await;
    restore_only_the_schema(site);
    assert_is_like_new(site).await;
}

on!(sqlite, postgres: tables_that_were_emptied_in_part_are_refused);
async fn tables_that_were_emptied_in_part_are_refused(site: &Site) {
    for spared in ["flock_birds", "flock_entries"] {
        use_the_store(site).await;
        empty_all_but(site, spared);
        let refusal = refusal(with_view(site.builder())).await;
        assert!(refusal.contains("empty all of Flock's tables"), "{refusal}");
        assert_eq!(site.sql("SELECT count(*) FROM flock_format").unwrap(), "0");
        empty_all_but(site, "");
    }
}

on!(sqlite, postgres: emptied_tables_give_no_flock_the_inbox_of_another);
async fn emptied_tables_give_no_flock_the_inbox_of_another(site: &Site) {
    let nest = |flock| wallets(Flock::builder(flock).store(site.source()));
    nest("my-shop").local().await.unwrap().leave().await.unwrap();
    empty_all_but(site, "");
    let refusal = refusal(nest("my_shop")).await;
    assert!(refusal.contains("flock_inbox_my_shop"), "{refusal}");
    nest("my-shop").local().await.unwrap();
}

on!(sqlite, postgres: tables_without_the_rest_of_the_schema_are_refused_with_the_remedy);
async fn tables_without_the_rest_of_the_schema_are_refused_with_the_remedy(site: &Site) {
    use_the_store(site).await;
    let is_postgres = matches!(site, Site::Postgres(_));
    site.sql(if is_postgres {
        "DROP FUNCTION flock_commit"
    } else {
        "DROP VIEW flock_view_missing"
    })
    .unwrap();
    let refusal = refusal(site.builder()).await;
    assert!(refusal.contains("schema.rb"), "{refusal}");
}

on!(postgres: a_running_nest_does_not_go_on_with_emptied_tables_on_a_new_connection);
async fn a_running_nest_does_not_go_on_with_emptied_tables_on_a_new_connection(site: &Site) {
    let store = format!("{}?application_name=nest", url(site));
    let nest = site.nest(|nest| nest.store(store)).await;
    empty_all_but(site, "");
    site.sql(
        "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name = 'nest'",
    )
    .unwrap();
    until_reported(&nest, &["were emptied while this nest ran"]).await;
}
