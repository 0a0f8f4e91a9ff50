//! The ids of the inbox, when its rows move to another PostgreSQL server without their sequence.

use futures_util::future::join_all;

use crate::inbox::{INSERT, until_booked};
use crate::inbox_orms::{INSERT_CALL, booking, create_inbox};
use crate::postgres::{hold, url};
use crate::site::Site;
use crate::wallets::*;

const SERIALIZABLE: &str = "SET TRANSACTION ISOLATION LEVEL SERIALIZABLE";

fn copy_schema(from: &Site, to: &Site) {
    let Site::Postgres(server) = from else { unreachable!() };
    let run = |program, arguments: &[&str], site| {
        let mut command = server.postgres_command(program).unwrap();
        let output = command.args(arguments).args(["--dbname", &url(site)]).output().unwrap();
        assert!(output.status.success(), "{output:?}");
    };
    run("pg_dump", &["--schema-only", "--format=custom", "--file=dump"], from);
    run("pg_restore", &["dump"], to);
}

on!(publishing: calls_keep_their_order_and_get_new_ids_after_logical_replication);
async fn calls_keep_their_order_and_get_new_ids_after_logical_replication(old: &Site) {
    let new = Site::postgres().unwrap();
    create_inbox(old).await;
    old.sql(&format!("{INSERT} VALUES {}", [9, 1, 2].map(booking).join(", "))).unwrap();
    old.sql("DELETE FROM flock_calls_shop WHERE id = 1").unwrap();
    copy_schema(old, &new);
    old.sql("CREATE PUBLICATION everything FOR ALL TABLES").unwrap();
    let source = url(old);
    new.sql(&format!("CREATE SUBSCRIPTION move CONNECTION '{source}' PUBLICATION everything"))
        .unwrap();
    new.until_sql("SELECT bool_and(srsubstate IN ('s', 'r')) FROM pg_subscription_rel", "t").await;
    // The row with the highest id is gone before the move ends.
    old.sql(&format!(
        "{INSERT} VALUES {}, {}; DELETE FROM flock_calls_shop WHERE id = 5",
        booking(3),
        booking(9)
    ))
    .unwrap();
    new.until_sql("SELECT max(id) FROM flock_inbox", "4").await;
    new.sql("DROP SUBSCRIPTION move").unwrap();

    new.sql(&format!("{INSERT} VALUES {}, {}", booking(4), booking(5))).unwrap();
    assert_eq!(new.sql("SELECT id FROM flock_inbox ORDER BY id").unwrap(), "2\n3\n4\n6\n7");
    until_booked(&new.nest(wallets).await, 1, &[1, 2, 3, 4, 5]).await;
}

on!(postgres: an_insert_moves_a_sequence_that_is_behind);
async fn an_insert_moves_a_sequence_that_is_behind(site: &Site) {
    create_inbox(site).await;
    site.sql(&format!("{INSERT} VALUES {}", [0, 1, 2].map(booking).join(", "))).unwrap();
    let restart = "ALTER TABLE flock_inbox ALTER id RESTART";
    let stale = "SELECT setval('flock_inbox_id_seq', 2)";
    let ways = [(restart, "", INSERT), (stale, "", INSERT_CALL), (restart, SERIALIZABLE, INSERT)];
    for (cents, (damage, isolation, insert)) in (3..).zip(ways) {
        site.sql(damage).unwrap();
        site.sql(&format!("BEGIN; {isolation}; {insert} VALUES {}; COMMIT", booking(cents)))
            .unwrap();
    }
    // A sequence that an administrator has moved ahead stays there.
    site.sql(&format!("{restart} WITH 1000; {INSERT} VALUES {}", booking(6))).unwrap();
    assert_eq!(site.sql("SELECT max(id) FROM flock_inbox").unwrap(), "1000");
    until_booked(&site.nest(wallets).await, 1, &[0, 1, 2, 3, 4, 5, 6]).await;
}

on!(postgres: open_transactions_neither_wait_nor_conflict_over_the_ids);
async fn open_transactions_neither_wait_nor_conflict_over_the_ids(site: &Site) {
    create_inbox(site).await;
    let insert = format!("{INSERT} VALUES {}", booking(1));
    site.sql(&format!("{insert}; {insert}; ALTER TABLE flock_inbox ALTER id RESTART")).unwrap();
    for isolation in ["", SERIALIZABLE] {
        let sql = format!("{isolation}; SET LOCAL lock_timeout = '20s'; {insert}");
        let open = join_all((0..8).map(|_| hold(site, &sql))).await;
        for sql in [&insert, "COMMIT"] {
            for client in &open {
                client.batch_execute(sql).await.unwrap();
            }
        }
    }
    assert_eq!(site.sql("SELECT count(*) FROM flock_inbox").unwrap(), "34");
}
