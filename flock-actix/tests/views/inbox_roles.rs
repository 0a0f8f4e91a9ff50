//! Who may use the inbox on PostgreSQL, and what an upgrade leaves of that.

use flock_actix::Flock;

use crate::inbox::{INSERT, until_booked};
use crate::inbox_orms::{INSERT_CALL, booking, create_inbox};
use crate::migrations::refusal;
use crate::postgres::{hold, url};
use crate::site::{Site, until_reported};
use crate::waiting::wait_until;
use crate::wallets::*;

/// What hosted services set up for the role of their API.
const HOSTED: &str = "CREATE ROLE guest; ALTER DEFAULT PRIVILEGES GRANT ALL ON TABLES TO guest;
    ALTER DEFAULT PRIVILEGES GRANT ALL ON FUNCTIONS TO guest";

/// In such a schema, Flock leaves default privileges alone.
const OWN_SCHEMA: &str = "CREATE SCHEMA flock; GRANT USAGE ON SCHEMA flock TO PUBLIC;
    ALTER DATABASE postgres SET search_path = flock";

const ROW_SECURITY: &str = "ALTER TABLE flock_inbox ENABLE ROW LEVEL SECURITY";

/// Has wallet 1 with the items 140 and 141, and a row that books 7.
const RELEASED: &str = include_str!("fixtures/format-6-postgres.sql");

fn book_as(site: &Site, role: &str, insert: &str, cents: i64) -> Result<String, String> {
    site.sql(&format!("SET ROLE {role}; {insert} VALUES {}", booking(cents)))
}

/// It came with PostgreSQL 15.
fn has_security_invoker(site: &Site) -> bool {
    site.sql("SELECT current_setting('server_version_num')::integer >= 150000").unwrap() == "t"
}

async fn until_healthy(nest: &Flock) {
    wait_until("the nest is healthy", async || nest.health().problems.is_empty()).await;
}

on!(postgres: security_invoker_on_either_view_applies_the_rights_and_policies_of_the_user);
async fn security_invoker_on_either_view_applies_the_rights_and_policies_of_the_user(site: &Site) {
    if !has_security_invoker(site) {
        return;
    }
    site.sql(&format!("{OWN_SCHEMA}; {HOSTED}")).unwrap();
    let nest = site.nest(wallets).await;
    site.sql(&format!(
        "{ROW_SECURITY}; CREATE ROLE billing; GRANT INSERT ON flock_inbox_shop, flock_calls_shop TO guest, billing;
         CREATE ROLE tipper IN ROLE guest;
         CREATE POLICY small ON flock_inbox FOR INSERT TO tipper WITH CHECK ((args::json->>'cents')::integer < 5)"
    ))
    .unwrap();
    for view in ["flock_inbox_shop", "flock_calls_shop"] {
        site.sql(&format!("ALTER VIEW {view} SET (security_invoker = on)")).unwrap();
        for insert in [INSERT, INSERT_CALL] {
            assert!(book_as(site, "guest", insert, 1).unwrap_err().contains("row-level security"));
            assert!(book_as(site, "billing", insert, 1).unwrap_err().contains("permission denied"));
            assert!(book_as(site, "tipper", insert, 9).unwrap_err().contains("row-level security"));
            book_as(site, "tipper", insert, 2).unwrap();
        }
        site.sql(&format!("ALTER VIEW {view} SET (security_invoker = off)")).unwrap();
    }
    book_as(site, "billing", INSERT, 3).unwrap();
    until_booked(&nest, 1, &[2, 2, 2, 2, 3]).await;
}

on!(postgres, sql_ascii: the_lock_holds_however_the_flock_is_spelled);
async fn the_lock_holds_however_the_flock_is_spelled(site: &Site) {
    if !has_security_invoker(site) {
        return;
    }
    site.sql(&format!("{OWN_SCHEMA}; {HOSTED}")).unwrap();
    let _nest = wallets(Flock::builder("Zoë's Café").store(site.source())).local().await.unwrap();
    let view = "flock_inbox_zo__s_caf_";
    site.sql(&format!("{ROW_SECURITY}; ALTER VIEW {view} SET (security_invoker)")).unwrap();
    let refusal = book_as(site, "guest", &format!("INSERT INTO {view}"), 1);
    assert!(refusal.unwrap_err().contains("row-level security"));
}

on!(postgres: health_names_a_role_that_is_locked_out_only_of_the_table);
async fn health_names_a_role_that_is_locked_out_only_of_the_table(site: &Site) {
    site.sql(&format!("{OWN_SCHEMA}; {HOSTED}")).unwrap();
    let nest = site.nest(wallets).await;
    site.sql("CREATE ROLE billing; GRANT INSERT ON flock_calls_shop TO billing").unwrap();
    site.sql("REVOKE ALL ON flock_inbox FROM guest").unwrap();
    until_reported(&nest, &["through flock_inbox_shop: guest."]).await;
    site.sql(ROW_SECURITY).unwrap();
    until_reported(&nest, &["through flock_calls_shop and flock_inbox_shop: billing, guest."])
        .await;
    site.sql(
        "REVOKE ALL ON flock_inbox_shop FROM guest;
         CREATE POLICY billing ON flock_inbox FOR INSERT TO billing WITH CHECK (true)",
    )
    .unwrap();
    until_healthy(&nest).await;
    book_as(site, "billing", INSERT_CALL, 1).unwrap();
    until_booked(&nest, 1, &[1]).await;
}

on!(postgres: the_grant_for_an_orm_shows_only_ids);
async fn the_grant_for_an_orm_shows_only_ids(site: &Site) {
    site.sql("ALTER DEFAULT PRIVILEGES REVOKE EXECUTE ON FUNCTIONS FROM PUBLIC").unwrap();
    create_inbox(site).await;
    site.sql("CREATE ROLE billing; GRANT INSERT, SELECT (id) ON flock_calls_shop TO billing")
        .unwrap();
    let as_billing = |sql: &str| site.sql(&format!("SET ROLE billing; {sql}"));
    as_billing(&format!("{INSERT_CALL} VALUES {} RETURNING id", booking(1))).unwrap();
    for sql in ["SELECT args FROM flock_calls_shop", "DELETE FROM flock_calls_shop"] {
        assert!(as_billing(sql).unwrap_err().contains("permission denied"), "{sql}");
    }
}

on!(postgres: the_inboxs_trigger_lends_no_rights_to_another_view);
async fn the_inboxs_trigger_lends_no_rights_to_another_view(site: &Site) {
    create_inbox(site).await;
    site.sql(&format!(
        "{ROW_SECURITY}; CREATE ROLE guest; GRANT CREATE ON SCHEMA public TO guest;
         GRANT ALL ON ALL TABLES IN SCHEMA public TO guest; GRANT ALL ON ALL FUNCTIONS IN SCHEMA public TO guest"
    ))
    .unwrap();
    for schema in ["public", "pg_temp"] {
        let error = site.sql(&format!(
            "SET ROLE guest; CREATE TABLE pg_temp.flock_inbox (LIKE public.flock_inbox);
             CREATE VIEW {schema}.flock_calls_mine AS SELECT id, bird, method, args, inserted_at FROM public.flock_inbox;
             CREATE TRIGGER mine INSTEAD OF INSERT ON flock_calls_mine FOR EACH ROW EXECUTE FUNCTION flock_calls_insert('shop');
             INSERT INTO flock_calls_mine (bird, method, args) VALUES {}",
            booking(1)
        ));
        assert!(error.unwrap_err().contains("permission denied for table flock_inbox through"));
    }
}

on!(postgres: an_upgrade_keeps_grants_and_dependent_views_and_opens_nothing);
async fn an_upgrade_keeps_grants_and_dependent_views_and_opens_nothing(site: &Site) {
    site.sql(RELEASED).unwrap();
    site.sql(&format!(
        "{HOSTED}; CREATE ROLE billing; GRANT INSERT ON flock_inbox_shop TO billing;
         CREATE VIEW waiting AS SELECT * FROM flock_inbox_shop"
    ))
    .unwrap();
    let nest = site.nest(with_view).await;
    book_as(site, "billing", INSERT, 8).unwrap();
    assert!(book_as(site, "guest", INSERT_CALL, 1).unwrap_err().contains("permission denied"));
    book_as(site, "postgres", INSERT_CALL, 9).unwrap();
    until_booked(&nest, 1, &[140, 141, 7, 8, 9]).await;
    assert_eq!(site.sql("SELECT count(*) FROM waiting").unwrap(), "0");
}

on!(postgres: a_start_names_the_open_transaction_that_holds_up_the_upgrade);
async fn a_start_names_the_open_transaction_that_holds_up_the_upgrade(site: &Site) {
    site.sql(RELEASED).unwrap();
    let report = hold(site, "LOCK flock_inbox_shop IN ACCESS SHARE MODE").await;
    let error = refusal(with_view(site.builder())).await;
    assert!(error.contains("lacks the guards of flock_inbox_shop"), "{error}");
    assert!(error.contains("the session"), "{error}");
    report.batch_execute("COMMIT").await.unwrap();
    let nest = site.nest(with_view).await;
    until_booked(&nest, 1, &[140, 141, 7]).await;
    site.sql(&format!("{INSERT} VALUES {} RETURNING bird", booking(8))).unwrap();
}

on!(postgres: a_nest_that_may_not_upgrade_the_inbox_says_so_and_does_not_start);
async fn a_nest_that_may_not_upgrade_the_inbox_says_so_and_does_not_start(site: &Site) {
    site.sql(RELEASED).unwrap();
    let owner = || wallets(Flock::builder("other").store(site.source()));
    owner().local().await.unwrap().leave().await.unwrap();
    site.sql("CREATE ROLE clerk LOGIN; GRANT ALL ON ALL TABLES IN SCHEMA public TO clerk").unwrap();
    let clerk = site.builder().store(url(site).replace("//postgres@", "//clerk@"));
    let error = refusal(wallets(clerk)).await;
    for words in ["lacks the view flock_calls_shop", "may not create", "`Builder::pending_ddl`"] {
        assert!(error.contains(words), "{error}");
    }
}
