//! Migrations of which a store has only a part.

use flock_actix::Flock;
use flock_actix::requests::RequestError;
use harness::{PATIENCE, Postgres};

use crate::helpers::{FLOCK, assert_refused, open, postgres};
use crate::shelf::*;

/// All that the migrations create, one object a line.
const OBJECTS: &str = "
    SELECT concat_ws(' ', proname, md5(prosrc), proconfig, coalesce(proacl, acldefault('f', proowner)))
        FROM pg_proc WHERE proname LIKE 'flock%'
    UNION SELECT concat_ws(' ', relname, md5(pg_get_viewdef(oid))) FROM pg_class
        WHERE relname LIKE 'flock%' AND relname NOT LIKE '%hotel'
    UNION SELECT concat_ws(' ', tgname, tgenabled) FROM pg_trigger WHERE tgrelid::regclass::text NOT LIKE '%hotel'
    ORDER BY 1";

const DROP_TRIGGERS: &str = "
    DROP TRIGGER flock_remove_copies ON flock_birds; DROP TRIGGER flock_view_notice ON flock_birds;
    DROP TRIGGER flock_view_delete ON flock_birds; DROP TRIGGER flock_view_truncate ON flock_birds";

const ADD_COPIES: &str = "
    INSERT INTO flock_receipts SELECT flock, name, 'cp', now() + '1 day', 'Ada' FROM flock_birds WHERE species = 'shelf'";

const WITH_COPIES: &str = "SELECT name FROM flock_receipts WHERE value = 'Ada'";

/// Runs each statement in a transaction of its own, and returns whether all have succeeded.
fn psql(server: &Postgres, script: &str) -> bool {
    let file = server.write_file("script.sql", script).unwrap();
    let mut psql = server.postgres_command("psql").unwrap();
    psql.args(["-X", "-v", "ON_ERROR_STOP=1", &server.url(), "-f"]).arg(file);
    psql.output().unwrap().status.success()
}

fn files() -> Vec<String> {
    let folder = std::fs::read_dir("src/store/postgres/migrations").unwrap();
    let mut paths: Vec<_> = folder.map(|entry| entry.unwrap().path()).collect();
    paths.sort();
    paths.iter().map(|path| std::fs::read_to_string(path).unwrap()).collect()
}

/// Returns the objects of a whole store, and leaves one that has only the first lines of each file.
fn cut_files(server: &Postgres, kept_lines: fn(usize) -> usize) -> String {
    assert!(psql(server, &format!("BEGIN; {} COMMIT;", files().concat())));
    let whole = server.query(OBJECTS).unwrap();
    server.query("DROP SCHEMA public CASCADE; CREATE SCHEMA public").unwrap();
    for file in files() {
        let lines: Vec<_> = file.lines().collect();
        psql(server, &lines[..kept_lines(lines.len())].join("\n"));
    }
    whole
}

#[track_caller]
fn assert_is_whole(server: &Postgres, whole: &str) {
    let found = server.query(OBJECTS).unwrap();
    let lacks: Vec<_> = whole.lines().filter(|line| !found.contains(line.trim())).collect();
    assert_eq!(lacks, [""; 0]);
}

async fn pending(url: &str) -> String {
    Flock::builder(FLOCK).store(url).pending_ddl().await.unwrap()
}

#[actix::test]
async fn each_file_runs_to_its_end_outside_a_transaction() {
    let Some(server) = postgres("") else { return };
    assert_eq!(files().iter().position(|file| !psql(&server, file)), None);
    assert!(pending(&server.url()).await.contains("Nothing is pending"));
}

#[actix::test]
async fn the_printed_script_completes_files_that_lack_their_last_statement() {
    let Some(server) = postgres("") else { return };
    let whole = cut_files(&server, |lines| lines - 1);
    assert!(psql(&server, &pending(&server.url()).await));
    assert_is_whole(&server, &whole);
    assert!(pending(&server.url()).await.contains("Nothing is pending"));
}

#[actix::test]
async fn a_nest_completes_files_that_have_stopped_halfway() {
    let Some(server) = postgres("") else { return };
    let whole = cut_files(&server, |lines| lines * 2 / 3);
    let nest = with_view(&server.url()).local().await.unwrap();
    open(&server.url()).await.inbox().unwrap().open(FLOCK).await.unwrap();
    assert_is_whole(&server, &whole);
    assert_eq!(count(&nest, 1).await, Ok(1));
}

#[actix::test]
async fn missing_triggers_refuse_a_start_and_their_work_is_made_up_for() {
    let Some(server) = postgres("") else { return };
    open(&server.url()).await;
    server.query("CREATE USER ada; GRANT ALL ON ALL TABLES IN SCHEMA public TO ada").unwrap();
    let owner = with_view(&server.url()).local().await.unwrap();
    assert_eq!([count(&owner, 1).await, count(&owner, 2).await], [Ok(1), Ok(1)]);
    owner.leave().await.unwrap();
    server.query("REVOKE CREATE ON SCHEMA public FROM PUBLIC").unwrap();

    // This user has no rights for views, and so relies on their triggers.
    let url = server.url().replace("//postgres@", "//ada@");
    let clerk = nest(&url).await;
    server.query(&format!("{DROP_TRIGGERS}; {ADD_COPIES}")).unwrap();
    assert_eq!(count(&clerk, 1).await, Ok(2));
    clerk.delete("shelf-2").deadline(PATIENCE).await.unwrap();
    clerk.leave().await.unwrap();
    assert_refused(&url, "the migrations 05-copies (in part), 06-views (in part), and").await;
    assert!(psql(&server, &pending(&url).await));
    open(&url).await;

    assert_eq!(server.query(WITH_COPIES).unwrap(), "shelf-1");
    let owner = with_view(&server.url()).local().await.unwrap();
    owner.view::<Counts>().filled().await.unwrap();
    assert_eq!(server.query("SELECT id || ':' || count FROM hotel_counts").unwrap(), "1:2");
}

#[tokio::test]
async fn a_lost_table_is_not_replaced_by_an_empty_one() {
    let Some(server) = postgres("") else { return };
    open(&server.url()).await;
    server.query("ALTER TABLE flock_receipts RENAME TO aside").unwrap();
    assert_refused(&server.url(), "the table flock_receipts doesn't. Restore").await;
}

#[actix::test]
async fn an_erasure_removes_the_copies_that_a_deletion_has_left_or_fails() {
    let Some(server) = postgres("") else { return };
    let nest = nest(&server.url()).await;
    assert_eq!([count(&nest, 1).await, count(&nest, 2).await], [Ok(1), Ok(1)]);
    server.query(&format!("ALTER TABLE flock_birds DISABLE TRIGGER ALL; {ADD_COPIES}")).unwrap();
    assert_eq!(nest.erase("shelf-1").deadline(PATIENCE).await, Ok(()));
    assert_eq!(server.query(WITH_COPIES).unwrap(), "shelf-2");

    let ignore_updates = "
        CREATE FUNCTION keep() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN OLD; END';
        CREATE TRIGGER keep BEFORE UPDATE ON flock_receipts FOR EACH ROW EXECUTE FUNCTION keep()";
    server.query(ignore_updates).unwrap();
    let outcome = nest.erase("shelf-2").deadline(PATIENCE).await;
    assert!(matches!(outcome, Err(RequestError::Store(_))), "{outcome:?}");
}
