//! What ORMs and loaders do with the inbox: ids, `RETURNING`, `COPY`, `UPDATE` and `DELETE`.

use std::pin::pin;
use std::process::Command;

use futures_util::SinkExt as _;

use crate::inbox::{INSERT, insert, until_booked};
use crate::postgres::hold;
use crate::site::{Site, until_reported};
use crate::wallets::*;

pub(crate) const INSERT_CALL: &str = "INSERT INTO flock_calls_shop (bird, method, args)";

/// Creates the inbox, and leaves no nest that would take its rows.
pub(crate) async fn create_inbox(site: &Site) {
    site.nest(with_view).await.leave().await.unwrap();
}

/// The values of a row that books this amount for wallet 1.
pub(crate) fn booking(cents: i64) -> String {
    format!(r#"('wallet-1', 'book', '{{"cents": {cents}}}')"#)
}

/// Debian's packages are only for its own Python.
fn python() -> Command {
    Command::new("/usr/bin/python3")
}

async fn run_django(site: &Site, step: &str) {
    let place = match site {
        Site::Sqlite(folder, _) => folder.path().join("shop.db").display().to_string(),
        _ => site.sql("SHOW unix_socket_directories").unwrap(),
    };
    let mut django = python();
    django.args(["tests/views/programs/django_calls.py", &place, step]);
    let output = tokio::task::spawn_blocking(move || django.output().unwrap()).await.unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

on!(sqlite3, postgres: django_saves_each_call_once_with_its_default_model);
async fn django_saves_each_call_once_with_its_default_model(site: &Site) {
    let packages = "python3-django and python3-psycopg2";
    if !flock_browser::is_available(packages, python().args(["-c", "import django, psycopg2"])) {
        return;
    }
    create_inbox(site).await;
    if let Site::Postgres(_) = site {
        site.sql(
            "CREATE ROLE billing LOGIN; GRANT ALL ON flock_calls_shop, flock_inbox_shop TO billing",
        )
        .unwrap();
    }
    run_django(site, "while_no_nest_runs").await;
    let nest = site.nest(with_view).await;
    run_django(site, "beside_a_nest").await;
    until_booked(&nest, 1, &[1, 1, 2, 3].into_iter().chain(0..100).collect::<Vec<_>>()).await;
}

on!(sqlite, sqlite3, postgres: no_update_overwrites_a_waiting_call);
async fn no_update_overwrites_a_waiting_call(site: &Site) {
    create_inbox(site).await;
    site.sql(&format!("{INSERT} VALUES {}", booking(1))).unwrap();
    for relation in ["flock_inbox_shop", "flock_calls_shop"] {
        for args in ["args", r#"'{"cents": 2}'"#] {
            let update = format!("UPDATE {relation} SET args = {args} WHERE bird = 'wallet-1'");
            let error = site.sql(&update).unwrap_err();
            assert!(
                error.contains("can't be changed") || error.contains("cannot modify"),
                "{error}"
            );
        }
    }
    until_booked(&site.nest(wallets).await, 1, &[1]).await;
}

on!(sqlite, sqlite3, postgres: the_owner_corrects_a_failing_row_in_its_place);
async fn the_owner_corrects_a_failing_row_in_its_place(site: &Site) {
    create_inbox(site).await;
    insert(
        site,
        &[["wallet-1", "book", r#"{"cent": 1}"#], ["wallet-1", "book", r#"{"cents": 2}"#]],
    );
    site.sql(r#"UPDATE flock_inbox SET args = '{"cents": 1}' WHERE id = 1"#).unwrap();
    let first = site.sql("SELECT args FROM flock_calls_shop ORDER BY id LIMIT 1");
    assert_eq!(first.unwrap(), r#"{"cents": 1}"#);
    until_booked(&site.nest(wallets).await, 1, &[1, 2]).await;
}

on!(sqlite, sqlite3, postgres: both_relations_have_the_same_calls_in_one_order);
async fn both_relations_have_the_same_calls_in_one_order(site: &Site) {
    create_inbox(site).await;
    let other = flock_actix::Flock::builder("other").store(site.source());
    wallets(other).local().await.unwrap().leave().await.unwrap();
    site.sql(&format!("INSERT INTO flock_calls_other (bird, method, args) VALUES {}", booking(9)))
        .unwrap();
    site.sql(&format!("{INSERT} VALUES {}", booking(1))).unwrap();
    let ids =
        site.sql(&format!("{INSERT_CALL} VALUES {}, {} RETURNING id", booking(2), booking(3)));
    site.sql(&format!("INSERT INTO flock_inbox_shop VALUES {}", booking(4))).unwrap();
    let read = site.sql("SELECT id FROM flock_calls_shop ORDER BY id LIMIT 2 OFFSET 1").unwrap();
    assert!(ids.unwrap().starts_with(&read));
    site.sql("INSERT INTO flock_calls_shop (bird, method, args) VALUES ('wallet-2', 'book', NULL)")
        .unwrap();
    let all =
        |from| site.sql(&format!("SELECT bird, method, args FROM {from} ORDER BY 1, 3")).unwrap();
    assert_eq!(all("flock_calls_shop"), all("flock_inbox_shop"));

    // With a view, a nest on SQLite runs no triggers.
    let nest = site.nest(with_view).await;
    until_booked(&nest, 1, &[1, 2, 3, 4]).await;
    assert_eq!(all("flock_calls_shop"), "wallet-2|book|{}");
    nest.erase("wallet-2").await.unwrap();
    assert_eq!(all("flock_calls_shop"), "");
    assert_eq!(all("flock_calls_other"), r#"wallet-1|book|{"cents": 9}"#);
}

on!(sqlite, sqlite3, postgres: a_call_cannot_choose_its_id);
async fn a_call_cannot_choose_its_id(site: &Site) {
    create_inbox(site).await;
    let error =
        site.sql("INSERT INTO flock_calls_shop (id, bird, method) VALUES (7, 'wallet-1', 'book')");
    assert!(error.unwrap_err().contains("can't be saved twice"));
}

on!(postgres: copy_and_returning_work);
async fn copy_and_returning_work(site: &Site) {
    let nest = site.nest(wallets).await;
    let returned = site.sql(&format!("{INSERT} VALUES {} RETURNING *", booking(1))).unwrap();
    assert!(returned.starts_with(r#"wallet-1|book|{"cents": 1}"#), "{returned}");
    let client = hold(site, "").await;
    let copy = client.copy_in("COPY flock_calls_shop (bird, method, args) FROM STDIN");
    let mut copy = pin!(copy.await.unwrap());
    copy.send(&b"wallet-1\tbook\t{\"cents\": 2}\nwallet-1\tbook\t{\"cents\": 3}\n"[..])
        .await
        .unwrap();
    assert_eq!(copy.finish().await.unwrap(), 2);
    client.batch_execute("COMMIT").await.unwrap();
    until_booked(&nest, 1, &[1, 2, 3]).await;
}

on!(postgres: a_session_without_triggers_gets_an_error);
async fn a_session_without_triggers_gets_an_error(site: &Site) {
    create_inbox(site).await;
    for insert in [INSERT, INSERT_CALL] {
        let sql = format!("SET session_replication_role = replica; {insert} VALUES {}", booking(1));
        let error = site.sql(&sql).unwrap_err();
        assert!(error.contains("takes no call") || error.contains("not-null"), "{error}");
    }
}

on!(sqlite, sqlite3, postgres: a_delete_withdraws_the_rows_that_it_selects);
async fn a_delete_withdraws_the_rows_that_it_selects(site: &Site) {
    create_inbox(site).await;
    let rows = [1, 9, 2, 9, 9, 8, 1].map(booking).join(", ");
    site.sql(&format!("{INSERT} VALUES {rows}")).unwrap();
    site.sql("DELETE FROM flock_inbox_shop WHERE args LIKE '%9%'").unwrap();
    site.sql("DELETE FROM flock_calls_shop WHERE args LIKE '%8%'").unwrap();
    assert_eq!(site.sql("SELECT count(*) FROM flock_calls_shop").unwrap(), "3");
    until_booked(&site.nest(wallets).await, 1, &[1, 2, 1]).await;
}

on!(sqlite, postgres: a_mistaken_insert_is_withdrawn_while_it_is_delivered);
async fn a_mistaken_insert_is_withdrawn_while_it_is_delivered(site: &Site) {
    const ROWS: usize = 50_000;
    let nest = site.nest(with_view).await;
    let numbers = format!(
        "WITH RECURSIVE n (id) AS (SELECT 1 UNION ALL SELECT id + 1 FROM n WHERE id < {ROWS})"
    );
    let rows = r#"SELECT 'wallet-' || (2 + id % 100), 'book', '{"cents": 1}' FROM n"#;
    site.sql(&format!("{INSERT} {numbers} {rows}")).unwrap();
    let mistake = site.sql("SELECT min(inserted_at) FROM flock_calls_shop").unwrap();
    site.until_sql("SELECT count(*) FROM (SELECT 1 FROM shop_ledger LIMIT 1) AS one", "1").await;
    site.sql(&format!("{INSERT} VALUES {}", booking(7))).unwrap();

    let withdraw = format!(
        "DELETE FROM flock_calls_shop WHERE id IN (
             SELECT id FROM flock_calls_shop WHERE inserted_at = '{mistake}' ORDER BY id DESC LIMIT 10000)
         RETURNING bird"
    );
    let step = || site.sql(&withdraw).unwrap().matches("wallet-").count();
    let withdrawn: usize = std::iter::repeat_with(step).take_while(|count| *count > 0).sum();
    assert!(withdrawn > 0);
    until_booked(&nest, 1, &[7]).await;
    nest.leave().await.unwrap();
    let applied = site.sql("SELECT count(*) FROM shop_ledger WHERE id > 1").unwrap();
    assert_eq!(applied, (ROWS - withdrawn).to_string());
}

on!(sqlite, sql_ascii: bytes_that_are_not_utf_8_fail_only_their_own_row);
async fn bytes_that_are_not_utf_8_fail_only_their_own_row(site: &Site) {
    create_inbox(site).await;
    let bad = if let Site::Sqlite(..) = site { "CAST(x'e9' AS TEXT)" } else { "chr(233)" };
    // More such birds than one read picks, each with a second row that waits. They come before the wallets.
    let numbers =
        "WITH RECURSIVE n (id) AS (SELECT 0 UNION ALL SELECT id + 1 FROM n WHERE id < 599)";
    site.sql(&format!(
        r#"{INSERT} {numbers} SELECT 'caf' || {bad} || (id / 2), 'book', '{{}}' FROM n;
           {INSERT} VALUES ('wallet-2', 'b' || {bad}, '{{}}'), ('wallet-3', 'book', '{{"cents": "' || {bad} || '"}}')"#
    ))
    .unwrap();
    let nest = site.nest(wallets).await;
    let errors = "SELECT substr(error, 1, 27), count(*) FROM flock_inbox WHERE error <> '' GROUP BY 1 ORDER BY 1";
    let expected = "the column args isn't UTF-8|1\nthe column bird isn't UTF-8|300\nthe column method isn't UTF|1";
    site.until_sql(errors, expected).await;
    site.sql(&format!(
        "{INSERT} VALUES {}; {INSERT} {numbers} SELECT 'caf' || {bad} || 0, 'book', '{{}}' FROM n",
        booking(1)
    ))
    .unwrap();
    until_booked(&nest, 1, &[1]).await;
    until_reported(&nest, &["isn't UTF-8"]).await;
}
