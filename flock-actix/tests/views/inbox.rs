//! The rows of the inbox: their order, their failures, and their end. Also keyed calls with a request id.

use flock_actix::Flock;
use flock_actix::calls::CallError;
use harness::PATIENCE;

use crate::postgres::hold;
use crate::site::{Site, filled, until_reported};
use crate::waiting::wait_until;
use crate::wallets::*;

pub(crate) const INSERT: &str = "INSERT INTO flock_inbox_shop (bird, method, args)";

/// Inserts these rows with one statement.
pub(crate) fn insert(site: &Site, rows: &[[&str; 3]]) {
    if let Site::Memory(store) = site {
        for [bird, method, args] in rows {
            store.insert_into_inbox("shop", bird, method, args).commit();
        }
    } else {
        let values: Vec<_> = rows.iter().map(|row| format!("('{}')", row.join("', '"))).collect();
        site.sql(&format!("{INSERT} VALUES {}", values.join(", "))).unwrap();
    }
}

pub(crate) async fn until_booked(nest: &Flock, id: u32, amounts: &[i64]) {
    wait_until(&format!("wallet {id} has {amounts:?}"), async || {
        items(nest, id).await.len() >= amounts.len()
    })
    .await;
    assert_eq!(items(nest, id).await, amounts);
}

on!(memory, sqlite, postgres, repeatable_read: rows_wait_for_a_nest_and_keep_their_order);
async fn rows_wait_for_a_nest_and_keep_their_order(site: &Site) {
    site.nest(wallets).await.leave().await.unwrap();
    let texts: Vec<_> =
        (0..60).map(|n| (format!("wallet-{}", n % 2), format!(r#"{{"cents": {n}}}"#))).collect();
    insert(site, &texts.iter().map(|(bird, args)| [bird, "book", args]).collect::<Vec<_>>());

    let nest = site.nest(wallets).await;
    if let Site::Memory(store) = site {
        store.lose_answers(5);
    }
    for id in [0, 1] {
        until_booked(&nest, id, &(id.into()..60).step_by(2).collect::<Vec<_>>()).await;
    }
    if !matches!(site, Site::Memory(_)) {
        assert_eq!(site.sql("SELECT count(*) FROM flock_inbox").unwrap(), "0");
    }
}

on!(sqlite, postgres: one_statement_changes_each_bird_of_a_view);
async fn one_statement_changes_each_bird_of_a_view(site: &Site) {
    let nest = site.nest(with_view).await;
    filled::<Entry>(&nest).await;
    // More birds than one read of the inbox picks.
    let numbers =
        "WITH RECURSIVE n (id) AS (SELECT 0 UNION ALL SELECT id + 1 FROM n WHERE id < 399)";
    let rows = r#"SELECT 'wallet-' || id, 'book', '{"cents": ' || id || '}' FROM n"#;
    site.sql(&format!("{INSERT} {numbers} {rows}")).unwrap();
    site.until_sql("SELECT count(*) FROM shop_ledger", "400").await;

    let rise = r#"SELECT bird, 'book', '{"cents": 1000}' FROM shop_ledger WHERE cents >= 100"#;
    site.sql(&format!("{INSERT} {rise}")).unwrap();
    site.until_sql("SELECT count(*) FROM flock_inbox", "0").await;
    let risen = "SELECT count(*), count(DISTINCT id), min(id) FROM shop_ledger WHERE cents = 1000";
    assert_eq!(site.sql(risen).unwrap(), "300|300|100");
}

on!(postgres: a_row_takes_effect_when_its_transaction_commits_however_late);
async fn a_row_takes_effect_when_its_transaction_commits_however_late(site: &Site) {
    let nest = site.nest(wallets).await;
    let row = |cents| format!(r#"{INSERT} VALUES ('wallet-1', 'book', '{{"cents": {cents}}}')"#);
    let late = hold(site, &row(1)).await;
    let never = hold(site, &row(2)).await;
    site.sql(&row(3)).unwrap();
    until_booked(&nest, 1, &[3]).await;
    never.batch_execute("ROLLBACK").await.unwrap();
    late.batch_execute("COMMIT").await.unwrap();
    site.sql(&row(4)).unwrap();
    until_booked(&nest, 1, &[3, 1, 4]).await;
}

on!(memory, sqlite, postgres: a_bad_row_is_reported_and_holds_up_only_its_own_bird);
async fn a_bad_row_is_reported_and_holds_up_only_its_own_bird(site: &Site) {
    let nest = site.nest(wallets).await;
    let good = r#"{"cents": 1}"#;
    let overdraft = ["wallet-1", "book", r#"{"cents": -5}"#];
    insert(site, &[overdraft, ["wallet-1", "book", good], ["wallet-2", "book", good]]);
    until_reported(&nest, &["book to wallet-1", "overdrawn"]).await;
    until_booked(&nest, 2, &[1]).await;
    assert_eq!(items(&nest, 1).await, [0; 0]);

    // An erasure takes the waiting rows along, so they don't bring the bird back.
    book_all(&nest, 1, 9..10).await;
    nest.erase("wallet-1").deadline(PATIENCE).await.unwrap();
    insert(site, &[["wallet-1", "book", r#"{"cents": 2}"#]]);
    until_booked(&nest, 1, &[2]).await;
}

on!(memory: each_kind_of_bad_row_names_its_cause);
async fn each_kind_of_bad_row_names_its_cause(site: &Site) {
    let Site::Memory(store) = site else { unreachable!() };
    for (number, (row, cause)) in [
        (["wallet-1", "cents", "{}"], r#"no method "cents" with `#[message(inbox)]`"#),
        (["wallet-1", "book", "{"], "EOF while parsing"),
        (["wallet-1", "book", r#"{"cents": 5.5}"#], "expected i64"),
        (["wallet-1", "book", r#"{"cents": 5, "note": 1}"#], "unknown field `note`"),
        (["wallet-x", "book", r#"{"cents": 5}"#], "no bird has this name"),
        (["wallet\n", "book", r#"{"cents": 5}"#], "no bird can have this name"),
    ]
    .into_iter()
    .enumerate()
    {
        let flock = format!("shop-{number}");
        let nest = wallets(Flock::builder(&flock).store(store.clone())).local().await.unwrap();
        store.insert_into_inbox(&flock, row[0], row[1], row[2]).commit();
        until_reported(&nest, &[cause]).await;
    }
}

on!(memory, sqlite, postgres: a_retry_may_have_another_request_id);
async fn a_retry_may_have_another_request_id(site: &Site) {
    let nest = site.nest(wallets).await;
    let tip = |cents, request: &str| wallet(&nest, 1).tip(cents, request.into()).once("key");
    assert_eq!(tip(5, "first").await.unwrap(), "first");
    assert_eq!(tip(5, "second").await.unwrap(), "first");
    assert_eq!(tip(6, "first").await, Err(CallError::KeyReused));
    assert_eq!(wallet(&nest, 1).cents().await, Ok(5));
}

mod earlier {
    use flock_actix::{Hatch, Stored, species};

    /// A build that compares the whole of `tip`.
    #[derive(Hatch)]
    pub(super) struct WithId(Stored<i64>);

    #[species("wallet", id = u32)]
    impl WithId {
        pub(super) fn tip(&mut self, cents: i64, request_id: String) -> String {
            *self.0.write() += cents;
            request_id
        }
    }

    /// A build before the request id.
    #[derive(Hatch)]
    pub(super) struct WithoutId(Stored<i64>);

    #[species("wallet", id = u32)]
    impl WithoutId {
        pub(super) fn tip(&mut self, cents: i64) -> String {
            *self.0.write() += cents;
            "none".into()
        }
    }
}

on!(memory: keys_from_before_an_argument_was_left_out_still_match);
async fn keys_from_before_an_argument_was_left_out_still_match(site: &Site) {
    use earlier::{WithId, WithIdCalls as _, WithoutId, WithoutIdCalls as _};

    let nest = site.builder().species::<WithId>().local().await.unwrap();
    nest.by_id::<WithId>(1).unwrap().tip(5, "first".into()).once("key").await.unwrap();
    nest.leave().await.unwrap();
    let nest = site.builder().species::<WithoutId>().local().await.unwrap();
    nest.by_id::<WithoutId>(2).unwrap().tip(5).once("key").await.unwrap();
    nest.leave().await.unwrap();

    let nest = site.nest(wallets).await;
    for (id, answer) in [(1, "first"), (2, "none")] {
        let tip = |cents| wallet(&nest, id).tip(cents, "first".into()).once("key");
        assert_eq!(tip(5).await.unwrap(), answer);
        assert_eq!(tip(6).await, Err(CallError::KeyReused));
        assert_eq!(wallet(&nest, id).cents().await, Ok(5));
    }
}
