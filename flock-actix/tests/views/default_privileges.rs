//! A store in `public`, where default privileges give every new table to the role of an API.

use std::process::Command;

use flock_actix::watching::Problem;
use flock_actix::{Builder, Flock};

use crate::inbox::{INSERT, until_booked};
use crate::inbox_orms::booking;
use crate::migrations::{everything, released_schema};
use crate::postgres::url;
use crate::shop::*;
use crate::site::{Site, until_reported};
use crate::values::WARNINGS;
use crate::waiting::eventually;

/// As on such hosts, the owner is a member of the API's role. The table and the view only look like Flock's.
const HOSTED: &str = "
    CREATE ROLE api; CREATE ROLE reports; CREATE USER keeper IN ROLE api; GRANT CREATE ON SCHEMA public TO keeper;
    SET ROLE keeper;
    ALTER DEFAULT PRIVILEGES IN SCHEMA public GRANT ALL ON TABLES TO api;
    ALTER DEFAULT PRIVILEGES IN SCHEMA public GRANT ALL ON SEQUENCES TO api;
    ALTER DEFAULT PRIVILEGES GRANT ALL ON FUNCTIONS TO api;
    ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO reports;
    CREATE TABLE flock_members (); CREATE VIEW shop_members AS SELECT FROM flock_members; RESET ROLE";

/// What a role has on [`HOSTED`] without Flock.
const OTHER_OBJECTS: &str = "flock_members shop_members";

/// The user `clerk` owns nothing, and gets its rights through default privileges of a group.
const CLERK: &str = "CREATE ROLE nests; CREATE USER clerk IN ROLE nests;
    ALTER DEFAULT PRIVILEGES FOR ROLE keeper GRANT SELECT, INSERT, UPDATE, DELETE ON TABLES TO nests";

fn url_of(site: &Site, user: &str) -> String {
    url(site).replace("//postgres@", &format!("//{user}@"))
}

fn builder(site: &Site, user: &str) -> Builder {
    everything(Flock::builder("shop").store(url_of(site, user)).species::<Order>())
}

/// A store from an earlier release, whose nests have their rights from default privileges.
fn install_for_clerk(site: &Site) {
    site.sql(&format!("{HOSTED}; {CLERK}")).unwrap();
    as_owner(site, &released_schema("0.1.6"));
    as_owner(site, include_str!("../../src/store/postgres/migrations/15-versions.sql"));
}

fn clerk(site: &Site) -> Builder {
    Flock::builder("shop").store(url_of(site, "clerk")).species::<Order>()
}

async fn place_as_clerk(site: &Site, id: u32) {
    let nest = clerk(site).local().await.unwrap();
    place(&nest, id, "ada", 700).await;
    nest.leave().await.unwrap();
}

/// Runs `flockctl store`, and returns its output.
fn flockctl(site: &Site, user: &str, arguments: &[&str]) -> String {
    let mut flockctl = Command::new(env!("CARGO_BIN_EXE_flockctl"));
    flockctl.env_clear().arg("store").args(arguments).args(["--store", &url_of(site, user)]);
    let output = flockctl.output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

async fn run_as_owner(site: &Site) {
    builder(site, "keeper").local().await.unwrap().leave().await.unwrap();
}

/// The objects on which the role has a right, apart from the functions that everybody may call.
fn open_to(site: &Site, role: &str) -> String {
    let sql = format!(
        "SELECT relname FROM pg_class WHERE relnamespace = 'public'::regnamespace AND relkind <> 'i'
            AND has_table_privilege('{role}', oid, 'SELECT, INSERT, UPDATE, DELETE, TRUNCATE, TRIGGER')
         UNION SELECT proname FROM pg_proc WHERE pronamespace = 'public'::regnamespace
            AND has_function_privilege('{role}', oid, 'EXECUTE') AND NOT has_function_privilege('public', oid, 'EXECUTE')
         ORDER BY 1"
    );
    site.sql(&sql).unwrap().replace('\n', " ")
}

fn as_owner(site: &Site, sql: &str) {
    site.sql(&format!("SET ROLE keeper; {sql}")).unwrap();
}

on!(postgres, repeatable_read: a_new_store_is_closed_and_keeps_what_is_granted_on_purpose);
async fn a_new_store_is_closed_and_keeps_what_is_granted_on_purpose(site: &Site) {
    site.sql(HOSTED).unwrap();
    run_as_owner(site).await;
    assert_eq!([open_to(site, "api"), open_to(site, "reports")], [OTHER_OBJECTS; 2]);

    as_owner(
        site,
        "GRANT SELECT ON shop_orders, flock_birds TO reports; GRANT INSERT ON flock_inbox_shop TO api",
    );
    let nest = builder(site, "keeper").local().await.unwrap();
    site.sql(&format!("SET ROLE api; {INSERT} VALUES {}", booking(5))).unwrap();
    until_booked(&nest, 1, &[5]).await;
    assert_eq!(nest.health().problems, []);
    nest.leave().await.unwrap();

    // This makes the database view anew.
    site.sql("UPDATE flock_views SET declared_at = now() - interval '1 min'").unwrap();
    let store = url(site).replace("//postgres@", "//keeper@");
    let _nest = site.nest(|nest| nest.store(store).view::<InEuros>()).await;
    site.until_sql("SELECT count(euros) FROM shop_orders", "0").await;
    assert_eq!(open_to(site, "reports"), format!("flock_birds {OTHER_OBJECTS} shop_orders"));
}

on!(postgres: an_upgrade_revokes_and_logs_only_the_grants_that_equal_the_default);
async fn an_upgrade_revokes_and_logs_only_the_grants_that_equal_the_default(site: &Site) {
    let log = &*WARNINGS;
    site.sql(HOSTED).unwrap();
    // It has views and an inbox.
    let dump = include_str!("fixtures/format-6-postgres.sql");
    as_owner(site, dump);
    as_owner(
        site,
        "COMMENT ON VIEW shop_ledger IS 'All bookings'; CREATE VIEW shop_size AS SELECT count(*) FROM flock_view_rows;
         GRANT UPDATE ON flock_nests TO reports; REVOKE DELETE ON shop_ledger_partial FROM api",
    );
    assert!(open_to(site, "api").contains("flock_birds"));
    run_as_owner(site).await;
    assert_eq!(open_to(site, "api"), "flock_members shop_ledger_partial shop_members shop_size");
    assert_eq!(open_to(site, "reports"), "flock_members flock_nests shop_members shop_size");
    for words in [
        ["REVOKE SELECT ON TABLE flock_birds", "shop_ledger", "FROM reports"],
        ["TRUNCATE", "flock_inbox_shop", "FROM api"],
    ] {
        let is_it = |line: &String| words.iter().all(|word| line.contains(word));
        assert!(log.lines().iter().any(is_it), "{words:?}");
    }
}

on!(postgres: a_restored_dump_is_closed_again);
async fn a_restored_dump_is_closed_again(site: &Site) {
    site.sql(HOSTED).unwrap();
    run_as_owner(site).await;
    let Site::Postgres(server) = site else { unreachable!() };
    let mut pg_dump = server.postgres_command("pg_dump").unwrap();
    let dump = pg_dump.args(["--clean", "--table=flock_format", "--table=flock_nests"]);
    apply(site, &String::from_utf8(dump.arg(server.url()).output().unwrap().stdout).unwrap());
    assert!(open_to(site, "api").contains("flock_nests"));
    run_as_owner(site).await;
    assert_eq!(open_to(site, "api"), OTHER_OBJECTS);
}

on!(postgres: printed_ddl_leaves_only_the_rights_of_the_nests_role);
async fn printed_ddl_leaves_only_the_rights_of_the_nests_role(site: &Site) {
    site.sql(&format!("{HOSTED}; {CLERK}")).unwrap();
    as_owner(site, "ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO PUBLIC");
    apply(site, &builder(site, "clerk").pending_ddl().await.unwrap());
    assert_eq!(open_to(site, "api"), OTHER_OBJECTS);
    let nest = builder(site, "clerk").local().await.unwrap();
    place(&nest, 1, "ada", 700).await;
    assert_eq!(nest.health().problems, []);
}

on!(postgres: a_nest_that_may_not_revoke_starts_and_its_health_has_the_sql);
async fn a_nest_that_may_not_revoke_starts_and_its_health_has_the_sql(site: &Site) {
    install_for_clerk(site);
    let nest = clerk(site).local().await.unwrap();
    until_reported(&nest, &["default privileges", "REVOKE", "flock_birds", "FROM api"]).await;
    let script = clerk(site).pending_ddl().await.unwrap();
    assert!(script.contains("-- Pending: the revocation of default privileges"), "{script}");

    let Problem::StoreNeedsAttention { advice, .. } = nest.health().problems.remove(0) else {
        panic!("{:?}", nest.health())
    };
    as_owner(site, advice.split_once("run: ").unwrap().1);
    assert_eq!([open_to(site, "api"), open_to(site, "reports")], [OTHER_OBJECTS; 2]);
    eventually(async || nest.health().problems.is_empty()).await;
    place(&nest, 1, "ada", 700).await;
    assert!(clerk(site).pending_ddl().await.unwrap().contains("Nothing is pending"));
}

on!(postgres: an_administrators_command_leaves_the_nests_their_rights);
async fn an_administrators_command_leaves_the_nests_their_rights(site: &Site) {
    install_for_clerk(site);
    place_as_clerk(site, 1).await;
    flockctl(site, "keeper", &["pause", "--yes"]);
    flockctl(site, "postgres", &["resume", "--yes"]);
    place_as_clerk(site, 2).await;
}

on!(postgres: a_script_that_another_role_has_printed_leaves_the_nests_their_rights);
async fn a_script_that_another_role_has_printed_leaves_the_nests_their_rights(site: &Site) {
    site.sql(&format!("{HOSTED}; {CLERK}; CREATE USER analyst IN ROLE reports")).unwrap();
    apply(site, &flockctl(site, "keeper", &["schema"]));
    place_as_clerk(site, 1).await;
    for (id, user) in (2..).zip(["analyst", "keeper", "postgres"]) {
        apply(site, &flockctl(site, user, &["schema"]));
        apply(site, &builder(site, user).pending_ddl().await.unwrap());
        place_as_clerk(site, id).await;
    }
}

fn apply(site: &Site, script: &str) {
    let Site::Postgres(server) = site else { unreachable!() };
    let file = server.write_file("flock.sql", script).unwrap();
    let mut psql = server.postgres_command("psql").unwrap();
    psql.args(["-X", "-v", "ON_ERROR_STOP=1", "-c", "SET ROLE keeper", "-f"]);
    let output = psql.arg(file).arg(server.url()).output().unwrap();
    assert!(output.status.success(), "{output:?}");
}
