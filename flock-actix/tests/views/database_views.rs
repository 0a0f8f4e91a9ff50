//! What a deploy does to a database view that administrators have set up, or that others use.

use flock_actix::Flock;
use flock_actix::views::{View, ViewRow, view};
use serde::{Deserialize, Serialize};

use crate::postgres::{hold, session, url};
use crate::shop::*;
use crate::site::{Site, until_reported};

/// [`ByCustomer`] with a new column in the middle.
#[derive(ViewRow, Serialize, Deserialize)]
struct Wider {
    customer: String,
    is_large: bool,
    cents: i64,
    id: u32,
}

#[view("orders", of = Order)]
fn wider(id: u32, order: &OrderState) -> Wider {
    Wider { customer: order.customer.clone(), is_large: order.cents > 9, cents: order.cents, id }
}

/// [`ByCustomer`] with another type of `cents`.
#[derive(ViewRow, Serialize, Deserialize)]
struct Retyped {
    customer: String,
    cents: String,
    id: u32,
}

#[view("orders", of = Order)]
fn retyped(id: u32, order: &OrderState) -> Retyped {
    Retyped { customer: order.customer.clone(), cents: format!("{} ct", order.cents), id }
}

/// [`ByCustomer`] without `id`.
#[derive(ViewRow, Serialize, Deserialize)]
struct Narrower {
    customer: String,
    cents: i64,
}

#[view("orders", of = Order)]
fn narrower(_: u32, order: &OrderState) -> Narrower {
    Narrower { customer: order.customer.clone(), cents: order.cents }
}

const SET_UP: &str = r#"
    REVOKE ALL ON shop_orders, shop_orders_partial FROM guest;
    CREATE ROLE "Owner"; CREATE ROLE lead; CREATE ROLE intern;
    GRANT SELECT ON flock_view_rows, flock_view_missing TO "Owner";
    ALTER VIEW shop_orders OWNER TO "Owner";
    REVOKE DELETE ON shop_orders FROM "Owner";
    GRANT SELECT, TRIGGER ON shop_orders TO lead WITH GRANT OPTION;
    GRANT SELECT (bird, customer) ON shop_orders TO PUBLIC;
    SET ROLE lead; GRANT TRIGGER, SELECT (cents) ON shop_orders TO intern; RESET ROLE;
    ALTER VIEW shop_orders SET (security_barrier = true);
    DO $$ BEGIN
        IF current_setting('server_version_num')::integer >= 150000 THEN
            ALTER VIEW shop_orders SET (security_invoker = true);
        END IF;
    END $$;
    COMMENT ON VIEW shop_orders IS 'All of Ada''s orders';
    COMMENT ON VIEW shop_orders_partial IS NULL;
    COMMENT ON COLUMN shop_orders.cents IS 'With tax';
    ALTER VIEW shop_orders ALTER customer SET DEFAULT 'nobody';
    CREATE FUNCTION ignore() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END';
    CREATE TRIGGER mine INSTEAD OF INSERT ON shop_orders FOR EACH ROW EXECUTE FUNCTION ignore();
    COMMENT ON TRIGGER mine ON shop_orders IS 'For the API';
    CREATE RULE mine AS ON DELETE TO shop_orders DO INSTEAD NOTHING"#;

/// All that [`SET_UP`] sets.
const SETTINGS: &str = "
    SELECT concat_ws(' ', relname, relowner::regrole, relacl, reloptions, obj_description(oid, 'pg_class'),
        ARRAY(SELECT concat_ws(' ', attname, attacl, col_description(c.oid, attnum), pg_get_expr(adbin, adrelid))
            FROM pg_attribute LEFT JOIN pg_attrdef ON adrelid = attrelid AND adnum = attnum
            WHERE attrelid = c.oid AND attname IN ('bird', 'customer', 'cents') ORDER BY attname),
        ARRAY(SELECT pg_get_triggerdef(oid) || obj_description(oid, 'pg_trigger') FROM pg_trigger WHERE tgrelid = c.oid),
        ARRAY(SELECT rulename FROM pg_rewrite WHERE ev_class = c.oid ORDER BY 1))
    FROM pg_class AS c WHERE relname LIKE 'shop_orders%' ORDER BY relname";

/// Deploys a first build, which places an order.
async fn open_shop(site: &Site) {
    let nest = site.nest(|nest| nest.view::<ByCustomer>()).await;
    place(&nest, 1, "ada", 700).await;
    nest.leave().await.unwrap();
}

/// Starts a build so long after the last that it takes SQL over at once.
async fn start<V: View>(site: &Site, user: &str) -> Flock {
    site.sql("UPDATE flock_views SET declared_at = now() - interval '1 min'").unwrap();
    let store = url(site).replace("//postgres@", &format!("//{user}@"));
    site.nest(|nest| nest.store(store).view::<V>()).await
}

/// Runs a build until SQL shows this row.
async fn deploy<V: View>(site: &Site, user: &str, row: &str) {
    let nest = start::<V>(site, user).await;
    site.until_sql("SELECT * FROM shop_orders", row).await;
    assert_eq!(site.sql("SELECT * FROM shop_orders_partial").unwrap(), row);
    nest.leave().await.unwrap();
}

on!(postgres, repeatable_read: rights_owner_options_and_comments_outlast_every_change);
async fn rights_owner_options_and_comments_outlast_every_change(site: &Site) {
    site.sql("CREATE ROLE guest; ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO guest")
        .unwrap();
    open_shop(site).await;
    site.sql(SET_UP).unwrap();
    let settings = site.sql(SETTINGS);
    assert!(settings.as_ref().is_ok_and(|text| text.contains("intern=r/lead")), "{settings:?}");

    deploy::<Wider>(site, "postgres", "order-1|ada|700|1|t").await;
    assert_eq!(site.sql(SETTINGS), settings, "a new column");
    deploy::<ByCustomer>(site, "postgres", "order-1|ada|700|1").await;
    assert_eq!(site.sql(SETTINGS), settings, "a rollback");
    deploy::<Retyped>(site, "postgres", "order-1|ada|700 ct|1").await;
    assert_eq!(site.sql(SETTINGS), settings, "another type");
    assert_eq!(
        site.sql("SELECT has_table_privilege('guest', 'shop_orders', 'SELECT')").unwrap(),
        "f"
    );
}

on!(postgres: a_commented_view_is_left_alone_while_it_is_current);
async fn a_commented_view_is_left_alone_while_it_is_current(site: &Site) {
    open_shop(site).await;
    site.sql(
        "COMMENT ON VIEW shop_orders IS 'All orders'; UPDATE flock_views SET is_shown = false",
    )
    .unwrap();
    let _report = hold(site, "SELECT * FROM shop_orders").await;
    let _nest = start::<ByCustomer>(site, "postgres").await;
    assert_eq!(site.sql("SELECT is_shown FROM flock_views").unwrap(), "t");
}

on!(postgres: a_commented_view_of_another_flock_is_never_replaced);
async fn a_commented_view_of_another_flock_is_never_replaced(site: &Site) {
    open_shop(site).await;
    site.sql(
        "COMMENT ON VIEW shop_orders IS 'Ours'; COMMENT ON VIEW shop_orders_partial IS 'Ours'",
    )
    .unwrap();
    let other = Flock::builder("Shop").store(site.source()).view::<Wider>().local().await.unwrap();
    until_reported(&other, &["shop_orders is the name of another"]).await;
}

on!(postgres: the_released_version_can_take_a_changed_view_back);
async fn the_released_version_can_take_a_changed_view_back(site: &Site) {
    open_shop(site).await;
    let comment =
        || site.sql("SELECT obj_description('shop_orders'::regclass, 'pg_class')").unwrap();
    let first = comment();
    deploy::<Wider>(site, "postgres", "order-1|ada|700|1|t").await;
    assert_ne!(comment(), first, "it would take the view for its own version");
    let mark = &first[..first.len() - 32];
    site.sql(&format!("SELECT flock_view_show('shop_orders', '{mark}', 'SELECT 7 AS bird')"))
        .unwrap();
    assert_eq!(site.sql("SELECT * FROM shop_orders").unwrap(), "7");
}

on!(postgres: a_new_column_and_its_rollback_break_no_view_of_the_user);
async fn a_new_column_and_its_rollback_break_no_view_of_the_user(site: &Site) {
    open_shop(site).await;
    site.sql("CREATE VIEW mine AS SELECT * FROM shop_orders; CREATE MATERIALIZED VIEW kept AS SELECT id FROM shop_orders_partial").unwrap();
    deploy::<Wider>(site, "postgres", "order-1|ada|700|1|t").await;
    assert_eq!(site.sql("SELECT * FROM mine").unwrap(), "order-1|ada|700|1");
    deploy::<ByCustomer>(site, "postgres", "order-1|ada|700|1|").await;
    assert_eq!(site.sql("SELECT * FROM mine").unwrap(), "order-1|ada|700|1");
    deploy::<Wider>(site, "postgres", "order-1|ada|700|1|t").await;
}

on!(postgres: the_objects_that_depend_on_a_lost_column_are_named);
async fn the_objects_that_depend_on_a_lost_column_are_named(site: &Site) {
    open_shop(site).await;
    site.sql("CREATE VIEW mine AS SELECT cents FROM shop_orders; CREATE VIEW yours AS SELECT * FROM mine").unwrap();
    let nest = start::<Narrower>(site, "postgres").await;
    until_reported(&nest, &["view mine depends on view shop_orders", "view yours", "Drop them"])
        .await;
    site.sql("DROP VIEW mine CASCADE").unwrap();
    site.until_sql("SELECT * FROM shop_orders", "order-1|ada|700").await;
}

on!(postgres: a_report_that_keeps_a_view_from_changing_is_named);
async fn a_report_that_keeps_a_view_from_changing_is_named(site: &Site) {
    open_shop(site).await;
    let report = hold(site, "SET application_name = metabase; SELECT * FROM shop_orders").await;
    let nest = start::<Wider>(site, "postgres").await;
    until_reported(&nest, &[&session(&report).await, "metabase", "idle in transaction"]).await;
    drop(report);
    site.until_sql("SELECT is_large FROM shop_orders", "t").await;
}

on!(postgres: a_user_who_cannot_keep_the_owner_and_the_rights_changes_nothing);
async fn a_user_who_cannot_keep_the_owner_and_the_rights_changes_nothing(site: &Site) {
    site.sql("CREATE ROLE app LOGIN; CREATE ROLE guest; GRANT CREATE ON SCHEMA public TO app")
        .unwrap();
    let store = url(site).replace("//postgres@", "//app@");
    let nest = site.nest(|nest| nest.store(store).view::<ByCustomer>()).await;
    place(&nest, 1, "ada", 700).await;
    nest.leave().await.unwrap();
    site.sql(SET_UP).unwrap();
    let settings = site.sql(SETTINGS);

    let nest = start::<Narrower>(site, "app").await;
    until_reported(&nest, &["must be owner", "member of the view's owner \"Owner\""]).await;
    site.sql("GRANT \"Owner\" TO app; GRANT CREATE ON SCHEMA public TO \"Owner\"").unwrap();
    until_reported(&nest, &["permission denied to set role \"lead\""]).await;
    assert_eq!(site.sql(SETTINGS), settings);
    site.sql("GRANT lead TO app").unwrap();
    site.until_sql("SELECT * FROM shop_orders", "order-1|ada|700").await;
    assert_eq!(site.sql(SETTINGS), settings);
}

on!(sqlite: a_changed_view_keeps_its_triggers_and_the_views_on_it);
async fn a_changed_view_keeps_its_triggers_and_the_views_on_it(site: &Site) {
    open_shop(site).await;
    site.sql(
        "CREATE VIEW mine AS SELECT cents FROM shop_orders; CREATE TABLE wishes (customer);
         CREATE TRIGGER wish INSTEAD OF INSERT ON Shop_Orders BEGIN INSERT INTO wishes VALUES (NEW.customer); END",
    )
    .unwrap();
    let _nest = site.nest(|nest| nest.view::<Wider>()).await;
    site.until_sql("SELECT is_large FROM shop_orders", "1").await;
    let wish = "INSERT INTO shop_orders (customer) VALUES ('bob'); SELECT * FROM wishes, mine";
    assert_eq!(site.sql(wish).unwrap(), "bob|700");
}
