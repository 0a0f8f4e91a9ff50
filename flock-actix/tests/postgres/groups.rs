//! Groups of writes: their statements, locks and rights. The conformance checks cover which are accepted.

use flock_actix::store::StoreErrorKind::{Misconfigured, Unavailable};
use flock_actix::store::Write;

use crate::faults::{CAN_HOLD, hold, release};
use crate::helpers::{
    FLOCK, assert_fails, assert_refused, in_group, name, open, postgres, put, stamp, write,
};

/// A rollback doesn't reset a sequence, so this counts all statements that insert birds.
const COUNT_STATEMENTS: &str = "
    CREATE SEQUENCE statements;
    CREATE FUNCTION count_it() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN PERFORM nextval('statements'); RETURN NULL; END $$;
    CREATE TRIGGER count_it BEFORE INSERT ON flock_birds EXECUTE FUNCTION count_it()";

fn first_writes(group: u64, birds: [&str; 2], stamp: i64) -> [Write; 2] {
    birds.map(|bird| in_group(group, write(bird, None, stamp)))
}

#[tokio::test]
async fn only_partly_accepted_groups_cost_a_second_statement_and_no_connection() {
    let Some(server) = postgres("") else { return };
    let store = open(&server.url()).await;
    server.query(COUNT_STATEMENTS).unwrap();
    let batches = [
        ([["a", "b"], ["c", "d"], ["e", "f"]], [true, true, true], "1"),
        ([["a", "b"], ["g", "h"], ["e", "f"]], [false, true, false], "1"),
        ([["a", "x"], ["i", "j"], ["e", "y"]], [false, true, false], "2"),
        ([["a", "x"], ["c", "z"], ["e", "y"]], [false, false, false], "1"),
    ];
    for (stamp, (groups, verdicts, statements)) in (1..).zip(batches) {
        server.query("ALTER SEQUENCE statements RESTART").unwrap();
        let batch: Vec<_> =
            (0..).zip(groups).flat_map(|(id, birds)| first_writes(id, birds, stamp)).collect();
        assert_eq!(
            store.commit(FLOCK, &batch).await,
            Ok(verdicts.map(|verdict| [verdict; 2]).concat())
        );
        assert_eq!(server.query("SELECT last_value FROM statements").unwrap(), statements);
    }
    assert_eq!(store.reconnects(), 0);
}

#[tokio::test]
async fn a_locked_row_holds_up_its_whole_group_and_is_named() {
    let Some(server) = postgres(CAN_HOLD) else { return };
    let store = open(&server.url()).await;
    put(&store, "b", None, 1).await.unwrap();
    hold(&server, "SELECT FROM flock_birds FOR UPDATE");
    let group = [write("a", None, 2), write("b", Some(1), 2)].map(|member| in_group(1, member));
    let error = store.commit(FLOCK, &group).await.unwrap_err();
    assert_eq!((error.kind(), error.culprits()), (Unavailable, Some(&[name("b")][..])));
    assert_eq!(stamp(&store, "a").await, Ok(None));
    release(&server);
    assert_eq!(store.commit(FLOCK, &group).await, Ok(vec![true; 2]));
}

#[tokio::test]
async fn a_user_who_may_commit_gets_groups_with_their_migration() {
    let Some(server) = postgres("") else { return };
    open(&server.url()).await;
    let before_the_migration = "
        DROP FUNCTION flock_check_groups;
        CREATE USER ada;
        GRANT ALL ON ALL TABLES IN SCHEMA public TO ada;
        GRANT EXECUTE ON FUNCTION flock_write TO ada;
        REVOKE EXECUTE ON FUNCTION flock_write FROM PUBLIC;
        REVOKE CREATE ON SCHEMA public FROM PUBLIC;
        ALTER DEFAULT PRIVILEGES REVOKE EXECUTE ON FUNCTIONS FROM PUBLIC";
    server.query(before_the_migration).unwrap();
    let url = server.url().replace("//postgres@", "//ada@");
    assert_refused(&url, "the store lacks the migrations 14-groups, and").await;

    open(&server.url()).await;
    let store = open(&url).await;
    let group = first_writes(1, ["a", "b"], 1);
    assert_eq!(store.commit(FLOCK, &group).await, Ok(vec![true; 2]));

    server.query("REVOKE EXECUTE ON FUNCTION flock_check_groups FROM ada").unwrap();
    let right = "EXECUTE ON FUNCTION flock_check_groups";
    assert_fails(store.commit(FLOCK, &group).await, Misconfigured, right);
    assert_refused(&url, right).await;
}
