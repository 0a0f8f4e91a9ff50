//! PostgreSQL's migrations: applied by nests or by an administrator, in a new store or in that of a release.

use std::process::Command;

use flock_actix::{Builder, Flock};
use serde_json::Value;

use crate::inbox::{insert, until_booked};
use crate::indexes::{by_all, has_statistics, until_indexes};
use crate::postgres::{hold, url};
use crate::shop::*;
use crate::site::{Site, filled, until_reported};
use crate::waiting::eventually;
use crate::wallets::{Entry, with_view};

/// Each release that has changed the stored schema. Versions 0.1.7 and 0.1.8 have that of 0.1.6.
const RELEASES: [&str; 5] = ["0.1.2", "0.1.3", "0.1.4", "0.1.5", "0.1.6"];

/// `VERSION.txt` in this folder lists a release's files, in the order in which its nests run them. They never change.
const SCHEMAS: &str = "tests/views/fixtures/schemas";

/// A database with the roles and the schema that the manual gives an administrator.
struct Guarded<'a>(&'a Site);

impl<'a> Guarded<'a> {
    fn new(site: &'a Site) -> Self {
        // For the statements of the tests.
        site.sql("ALTER USER postgres SET search_path = flock").unwrap();
        site.sql("REVOKE ALL ON DATABASE postgres FROM PUBLIC; GRANT CONNECT ON DATABASE postgres TO PUBLIC").unwrap();
        let this = Self(site);
        this.set_up();
        this
    }

    fn set_up(&self) {
        self.0.sql(&recipe(0)).unwrap();
    }

    fn start_over(&self) {
        self.0.sql("DROP SCHEMA flock CASCADE; DROP ROLE flock_owner, bank").unwrap();
        self.set_up();
    }

    /// As the user who may run no DDL.
    fn url(&self) -> String {
        url(self.0).replace("//postgres@", "//bank@") + "?schema=flock"
    }

    fn builder(&self) -> Builder {
        Flock::builder("shop").store(self.url()).species::<Order>()
    }

    /// A nest that migrates by itself.
    fn as_owner(&self) -> Builder {
        self.0.sql("ALTER ROLE flock_owner LOGIN").unwrap();
        self.builder().store(self.url().replace("//bank@", "//flock_owner@"))
    }

    fn try_to_apply(&self, script: &str) -> Result<(), String> {
        let Site::Postgres(server) = self.0 else { unreachable!() };
        let file = server.write_file("flock.sql", script).unwrap();
        let mut psql = server.postgres_command("psql").unwrap();
        // The script must find the schema by itself.
        psql.args([
            "-X",
            "-v",
            "ON_ERROR_STOP=1",
            "-c",
            "SET ROLE flock_owner; SET search_path = ''",
        ]);
        let output = psql.arg("-f").arg(file).arg(server.url()).output().unwrap();
        let errors = String::from_utf8(output.stderr).unwrap();
        if output.status.success() && errors.is_empty() { Ok(()) } else { Err(errors) }
    }

    /// Applies what the program prints, after which it prints nothing.
    async fn apply(&self, program: impl Fn(Builder) -> Builder) {
        self.try_to_apply(&program(self.builder()).pending_ddl().await.unwrap()).unwrap();
        let rest = program(self.builder()).pending_ddl().await.unwrap();
        assert!(rest.lines().all(|line| line.is_empty() || line.starts_with("--")), "{rest}");
    }

    /// Creates the store as a release does, with its own SQL.
    fn install(&self, version: &str) {
        let script = released_schema(version);
        self.try_to_apply(&format!("BEGIN; SET LOCAL search_path = flock;\n{script}; COMMIT;"))
            .unwrap();
    }

    fn dump(&self) -> Vec<String> {
        let Site::Postgres(server) = self.0 else { unreachable!() };
        let mut pg_dump = server.postgres_command("pg_dump").unwrap();
        let dump = run(pg_dump.args(["--schema-only", "--schema=flock", &server.url()]));
        // Those lines have a random key.
        dump.lines().filter(|line| !line.starts_with('\\')).map(String::from).collect()
    }

    fn flockctl(&self, options: &[&str]) -> String {
        let mut flockctl = Command::new(env!("CARGO_BIN_EXE_flockctl"));
        run(flockctl.env_clear().args(options).args(["store", "schema", "--store", &self.url()]))
    }

    /// Uses maps, a log, views and the inbox as the user who may run no DDL.
    async fn assert_has_all_features(&self) {
        let nest = everything(self.builder()).local().await.unwrap();
        place(&nest, 1, "ada", 700).await;
        order(&nest, 1).tag("red".into()).await.unwrap();
        insert(self.0, &[["wallet-1", "book", r#"{"cents": 5}"#]]);
        until_booked(&nest, 1, &[5]).await;
        assert_eq!((filled::<Tag>(&nest).await.len(), filled::<Entry>(&nest).await.len()), (1, 1));
        self.0
            .until_sql("SELECT customer, l.cents FROM shop_orders, shop_ledger AS l", "ada|5")
            .await;
        self.0.until_sql("SELECT count(*), max(missing) FROM flock_view_status", "4|0").await;
        nest.erase("wallet-1").await.unwrap();
        assert_eq!(nest.health().problems, []);
        nest.leave().await.unwrap();
    }
}

/// A block of SQL from the manual's steps for an administrator, counted from 0.
fn recipe(block: usize) -> String {
    let manual =
        std::fs::read_to_string("../examples/starter/operations/postgres-roles.md").unwrap();
    let (_, section) = manual.split_once("## Applying the schema yourself").unwrap();
    let sql = section.split("```sql").nth(block + 1).unwrap();
    sql.split_once("```").unwrap().0.into()
}

pub(crate) fn everything(nest: Builder) -> Builder {
    with_view(all_views(nest))
}

pub(crate) fn released_schema(version: &str) -> String {
    let read = |file: &str| std::fs::read_to_string(format!("{SCHEMAS}/{file}")).unwrap();
    read(&format!("{version}.txt")).lines().map(read).collect()
}

fn run(command: &mut Command) -> String {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

pub(crate) async fn refusal(nest: Builder) -> String {
    format!("{:#}", anyhow::Error::from(nest.local().await.unwrap_err()))
}

#[track_caller]
fn assert_alike(found: &[String], fresh: &[String], what: &str) {
    let difference = found.iter().zip(fresh).find(|(found, fresh)| found != fresh);
    assert_eq!((difference, found.len()), (None, fresh.len()), "{what}");
}

on!(postgres: a_fresh_schema_and_one_upgraded_from_each_release_dump_alike);
async fn a_fresh_schema_and_one_upgraded_from_each_release_dump_alike(site: &Site) {
    let database = Guarded::new(site);
    let migrate = async || {
        everything(database.as_owner()).local().await.unwrap().leave().await.unwrap();
    };
    migrate().await;
    let fresh = database.dump();
    assert!(fresh.iter().filter(|line| line.starts_with("CREATE FUNCTION")).count() > 40);

    for version in RELEASES.map(Some).into_iter().chain([None]) {
        for is_by_hand in [true, false] {
            database.start_over();
            version.into_iter().for_each(|version| database.install(version));
            if is_by_hand {
                database.apply(everything).await
            } else {
                migrate().await
            }
            assert_alike(&database.dump(), &fresh, &format!("{version:?}, by hand: {is_by_hand}"));
        }
    }
}

on!(postgres: a_nest_that_may_run_no_ddl_has_all_features_after_its_printed_ddl);
async fn a_nest_that_may_run_no_ddl_has_all_features_after_its_printed_ddl(site: &Site) {
    let database = Guarded::new(site);
    let refusal = refusal(everything(database.builder())).await;
    assert!(refusal.contains("`Builder::pending_ddl`"), "{refusal}");
    let script = everything(database.builder()).pending_ddl().await.unwrap();
    assert_eq!(site.sql("SELECT to_regclass('flock_format') IS NULL").unwrap(), "t");
    database.try_to_apply(&script).unwrap();
    database.assert_has_all_features().await;

    let dump = database.dump();
    let again = database.try_to_apply(&script).unwrap_err();
    assert!(again.contains("the store already has the migration 01-birds"), "{again}");
    assert_alike(&database.dump(), &dump, "an old printout changes nothing");
}

on!(postgres: the_manuals_three_roles_have_their_rights_in_a_new_and_an_upgraded_store);
async fn the_manuals_three_roles_have_their_rights_in_a_new_and_an_upgraded_store(site: &Site) {
    let database = Guarded::new(site);
    site.sql(
        "CREATE USER web; ALTER DEFAULT PRIVILEGES IN SCHEMA public GRANT ALL ON TABLES TO web",
    )
    .unwrap();
    let grants = recipe(1).replace("bank_balances", "shop_orders").replace("bank", "shop");
    for release in [None, RELEASES.last()] {
        database.start_over();
        release.into_iter().for_each(|version| database.install(version));
        database.apply(everything).await;
        site.sql(&grants).unwrap();
        // The owner's nest could revoke any grant.
        everything(database.as_owner()).local().await.unwrap().leave().await.unwrap();
        database.assert_has_all_features().await;
        let as_web = |sql| site.sql(&format!("SET ROLE web; {sql}"));
        assert!(as_web("SELECT customer FROM shop_orders").unwrap().ends_with("ada"));
        as_web("INSERT INTO flock_inbox_shop VALUES ('wallet-2', 'book', '{}')").unwrap();
        assert!(as_web("SELECT FROM flock_birds").unwrap_err().contains("permission denied"));
    }
}

on!(postgres: a_program_prints_only_the_parts_that_it_uses);
async fn a_program_prints_only_the_parts_that_it_uses(site: &Site) {
    let database = Guarded::new(site);
    database.apply(no_views).await;
    let optional = "SELECT num_nonnulls(to_regclass('flock_views'), to_regclass('flock_inbox'))";
    assert_eq!(site.sql(optional).unwrap(), "0");
    for program in [all_views, crate::wallets::wallets] {
        let refusal = refusal(program(database.builder())).await;
        assert!(refusal.contains("`Builder::pending_ddl`"), "{refusal}");
    }
    database.apply(everything).await;
    database.assert_has_all_features().await;
}

on!(postgres: a_nest_that_may_not_migrate_starts_only_after_the_script_of_flockctl);
async fn a_nest_that_may_not_migrate_starts_only_after_the_script_of_flockctl(site: &Site) {
    let database = Guarded::new(site);
    let pending = || {
        let answer: Value = serde_json::from_str(&database.flockctl(&["--json"])).unwrap();
        answer["pending"].as_array().unwrap().clone()
    };
    database.install("0.1.2");
    assert_eq!(pending()[..2], ["the migration 03-named-maps", "the migration 04-batches"]);
    let nest = || Flock::builder("shop").store(database.url());
    let missing = "03-named-maps, 04-batches, 05-copies, 08-logs, 09-wakes, 13-writes, 14-groups";
    let error = refusal(nest()).await;
    assert!(error.contains(missing) && error.contains("`flockctl store schema`"), "{error}");

    database.try_to_apply(&database.flockctl(&[])).unwrap();
    assert_eq!(pending(), [""; 0]);
    assert!(database.flockctl(&[]).ends_with("-- Nothing is pending.\n"));
    assert_eq!(nest().local().await.unwrap().health().problems, []);
}

on!(postgres: each_file_is_a_migration_with_the_next_number_and_a_mark_of_its_own);
async fn each_file_is_a_migration_with_the_next_number_and_a_mark_of_its_own(site: &Site) {
    let database = Guarded::new(site);
    let files = std::fs::read_dir("src/store/postgres/migrations").unwrap();
    let mut files: Vec<_> =
        files.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
    files.sort();
    let script = database.flockctl(&[]);
    let steps: Vec<_> = script.split("\n-- Pending: the migration ").skip(1).collect();
    assert_eq!(steps.len(), files.len());
    for (number, (file, step)) in (1..).zip(files.iter().zip(steps)) {
        let (name, sql) = step.split_once('\n').unwrap();
        assert!(
            *file == format!("{name}.sql") && name.starts_with(&format!("{number:02}-")),
            "{file}"
        );
        assert!(!sql.contains("pg_get_functiondef"), "{file} rewrites a function by its text");
        database.try_to_apply(sql).unwrap();
        assert!(database.try_to_apply(sql).unwrap_err().contains("already has"), "{file}");
    }
}

on!(postgres: the_store_of_the_last_release_lacks_only_the_check_of_versions);
async fn the_store_of_the_last_release_lacks_only_the_check_of_versions(site: &Site) {
    let database = Guarded::new(site);
    database.install(RELEASES[RELEASES.len() - 1]);
    // The DDL of a flock isn't in the release's files.
    let script = crate::wallets::wallets(database.builder()).pending_ddl().await.unwrap();
    let pending = script.lines().filter_map(|line| line.strip_prefix("-- Pending: the migration "));
    assert!(pending.eq(["15-versions"]), "{script}");
    database.try_to_apply(&script).unwrap();
    let nest = crate::wallets::wallets(database.builder()).local().await.unwrap();
    insert(site, &[["wallet-1", "book", r#"{"cents": 5}"#]]);
    until_booked(&nest, 1, &[5]).await;
}

on!(postgres: the_migrations_keep_all_that_a_release_calls_or_looks_for);
async fn the_migrations_keep_all_that_a_release_calls_or_looks_for(site: &Site) {
    // A release that misses an object runs its own file again. It finds a function only if that isn't overloaded.
    const INTERFACE: &str = "
        SELECT concat_ws(' ', oid::regprocedure, pg_get_function_result(oid)) FROM pg_proc
            WHERE pronamespace = 'flock'::regnamespace AND to_regproc(proname::text) = oid
        UNION ALL SELECT concat_ws(' ', relname, attnum, attname, atttypid) FROM pg_class AS c JOIN pg_attribute ON attrelid = c.oid
            WHERE relnamespace = 'flock'::regnamespace AND relkind IN ('r', 'v') AND attnum > 0
        UNION ALL SELECT 'format ' || version FROM flock_format";
    let database = Guarded::new(site);
    for version in RELEASES {
        database.install(version);
        let released = site.sql(INTERFACE).unwrap();
        database.apply(everything).await;
        let migrated = site.sql(INTERFACE).unwrap();
        let lost: Vec<_> =
            released.lines().filter(|line| !migrated.lines().any(|other| other == *line)).collect();
        assert!(released.lines().count() > 30 && lost.is_empty(), "{version}: {lost:?}");
        database.start_over();
    }
}

on!(postgres: a_start_names_the_rights_on_later_migrations_that_the_user_lacks);
async fn a_start_names_the_rights_on_later_migrations_that_the_user_lacks(site: &Site) {
    let database = Guarded::new(site);
    database.apply(no_views).await;
    site.sql(
        "REVOKE DELETE ON flock_trash FROM bank; REVOKE EXECUTE ON FUNCTION flock_wake FROM PUBLIC",
    )
    .unwrap();
    let error = refusal(database.builder()).await;
    let rights = "DELETE ON flock_trash; EXECUTE ON FUNCTION flock_wake";
    assert!(error.contains(rights), "{error}");
    site.sql("GRANT DELETE ON flock_trash TO bank; GRANT EXECUTE ON FUNCTION flock_wake TO bank")
        .unwrap();
    database.builder().local().await.unwrap();
}

on!(postgres: a_start_names_the_migration_that_waits_for_a_reader_and_gives_up);
async fn a_start_names_the_migration_that_waits_for_a_reader_and_gives_up(site: &Site) {
    let database = Guarded::new(site);
    database.install("0.1.3");
    let report = hold(site, "SELECT * FROM flock_view_status").await;
    let error = refusal(all_views(database.as_owner())).await;
    for words in ["07-witnesses", "lock timeout", "the session"] {
        assert!(error.contains(words), "{error}");
    }
    report.batch_execute("COMMIT").await.unwrap();
    let nest = all_views(database.as_owner()).local().await.unwrap();
    site.until_sql("SELECT count(*) FROM flock_view_gaps WHERE view_id = 0", "1").await;
    eventually(async || nest.health().problems.is_empty()).await;
}

on!(postgres: a_changed_view_is_printed_once_a_nest_has_declared_it);
async fn a_changed_view_is_printed_once_a_nest_has_declared_it(site: &Site) {
    let database = Guarded::new(site);
    let old = |nest: Builder| nest.view::<ByCustomer>();
    let new = |nest: Builder| nest.view::<InEuros>();
    database.apply(old).await;
    let nest = old(database.builder()).local().await.unwrap();
    place(&nest, 1, "ada", 700).await;
    site.sql("CREATE ROLE reports; GRANT SELECT ON shop_orders TO reports").unwrap();
    assert!(
        new(database.builder())
            .pending_ddl()
            .await
            .unwrap()
            .contains("-- Later: the view \"orders\"")
    );
    database.apply(new).await;
    assert_eq!(site.sql("SELECT cents FROM shop_orders").unwrap(), "700");
    nest.leave().await.unwrap();

    let nest = new(database.builder()).local().await.unwrap();
    until_reported(&nest, &["orders", "`Builder::pending_ddl`"]).await;
    database.apply(new).await;
    site.until_sql("SELECT euros FROM shop_orders", "7").await;
    assert_eq!(
        site.sql("SELECT has_table_privilege('reports', 'shop_orders', 'SELECT')").unwrap(),
        "t"
    );
    eventually(async || nest.health().problems.is_empty()).await;
}

on!(postgres: names_stay_text_in_printed_ddl);
async fn names_stay_text_in_printed_ddl(site: &Site) {
    let database = Guarded::new(site);
    let schema = "a'b \"$guard$\n\\q é";
    site.sql(&format!("ALTER SCHEMA flock RENAME TO \"{}\"", schema.replace('"', "\"\""))).unwrap();
    let encoded: String = schema.bytes().map(|byte| format!("%{byte:02x}")).collect();
    let store = database.url().replace("=flock", &format!("={encoded}"));
    let program = |nest: Builder| everything(nest.store(&store));
    database.apply(program).await;
    place(&program(database.builder()).local().await.unwrap(), 1, "ada", 5).await;
}

on!(postgres: printing_refuses_a_url_that_would_lead_to_a_second_store);
async fn printing_refuses_a_url_that_would_lead_to_a_second_store(site: &Site) {
    let database = Guarded::new(site);
    database.apply(no_views).await;
    let nest = database.builder().store(database.url().replace("?schema=flock", ""));
    let error = format!("{:#}", anyhow::Error::from(nest.pending_ddl().await.unwrap_err()));
    assert!(error.contains("Add `schema=flock`"), "{error}");
}

#[actix::test]
async fn only_postgres_has_ddl_to_print() {
    for (nest, words) in [
        (Flock::builder("shop").store("sqlite:absent.db"), "only PostgreSQL"),
        (Flock::builder("shop"), "has no store"),
    ] {
        let error = format!("{:#}", anyhow::Error::from(nest.pending_ddl().await.unwrap_err()));
        assert!(error.contains(words), "{error}");
    }
}

on!(postgres: the_script_has_the_indexes_of_views_and_mends_an_invalid_one);
async fn the_script_has_the_indexes_of_views_and_mends_an_invalid_one(site: &Site) {
    let store = Guarded::new(site);
    store.apply(by_all::view).await;
    until_indexes(site, 7).await;
    let statistics = "SELECT count(*) FROM pg_statistic_ext";
    assert_eq!(site.sql(statistics).unwrap(), if has_statistics(site) { "8" } else { "0" });
    site.sql(
        "UPDATE pg_index SET indisvalid = false WHERE indexrelid::regclass::text LIKE '%by_day%'",
    )
    .unwrap();
    let nest = by_all::view(store.builder()).local().await.unwrap();
    until_reported(&nest, &["lacks an index", "ON flock.flock_view_rows"]).await;
    place(&nest, 1, "ada", 9).await;
    store.apply(by_all::view).await;
    until_indexes(site, 7).await;
    eventually(async || nest.health().problems.is_empty()).await;
}
