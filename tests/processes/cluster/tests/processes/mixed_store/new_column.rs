//! A view gains a column beside a released nest. Version 0.1.5 knows nothing of `extends`.

use flock_tests::protocol::JournalCommand::{Read, Remind, Start};
use flock_tests::protocol::{Command, Journal, Orders, Viewed};
use flock_tests::{Build, Release, eventually};

use crate::mixed_store::pair::{BOTH, Pair, SOON, execute, on_each_store_with};

const OLD: &str = BOTH[0];
const NEW: &str = BOTH[1];
const NEW_SQL: &str = "SELECT lines, reminded FROM flock_tests_counts WHERE lines < 0";

#[test]
#[ignore = "long: needs version 0.1.5"]
fn no_query_fails_or_is_stale_through_a_canary_and_a_rollback_to_version_0_1_5() {
    query_through_a_canary_and_a_rollback(Release::V0_1_5);
}

pub(super) fn query_through_a_canary_and_a_rollback(release: Release) {
    on_each_store_with(release, |mut pair| {
        pair.has_views = true;
        pair.join(OLD);
        join_with_new_column(&mut pair);
        let bird = &bird_on_the_old_nest(&pair);
        write_and_query(&pair, bird, 1, &BOTH);
        eventually(SOON, || (row(&pair) == (1, Some(0))).then_some(()).ok_or("it isn't filled"));

        // This changes only the new column, so the old nest writes no row.
        pair.tell(OLD, bird, Remind("tea".into()));
        pair.until(OLD, bird, Read, |journal: &Journal| !journal.reminded.is_empty());
        assert_ne!(row(&pair), (1, Some(0)));

        pair.nests.leave(OLD);
        write_and_query(&pair, bird, 2, &[NEW]);
        assert!(row(&pair).1 > Some(0));
        pair.join(OLD);
        write_and_query(&pair, bird, 3, &BOTH);
        pair.nests.leave(NEW);
        write_and_query(&pair, bird, 4, &[OLD]);

        // In SQLite, version 0.1.5 takes the column away once the new build counts as gone.
        if pair.store.starts_with("postgres") {
            pair.nests.leave(OLD);
            execute(
                &pair.store,
                "UPDATE flock_views SET declared_at = now() - interval '1 minute'",
            );
            pair.join(OLD);
            execute(&pair.store, NEW_SQL);
        }
        join_with_new_column(&mut pair);
        write_and_query(&pair, bird, 5, &BOTH);
    });
}

fn join_with_new_column(pair: &mut Pair) {
    let store = Some(pair.store.clone());
    pair.nests.join_of(Build::Current, NEW, |orders| Orders {
        store,
        has_new_column: true,
        seeds: Vec::new(),
        ..orders
    });
    pair.nests.agree();
}

/// The other birds that this starts have no lines, and so no rows.
fn bird_on_the_old_nest(pair: &Pair) -> String {
    let mut names = (0..100).map(|number| format!("book-{number}"));
    let found = names.find(|bird| {
        pair.tell(OLD, bird, Start("title".into()));
        pair.read(OLD, bird).nest == OLD
    });
    found.expect("the old nest gets a bird")
}

fn write_and_query(pair: &Pair, bird: &str, lines: u64, nests: &[&str]) {
    pair.write(nests[0], bird, &lines.to_string());
    assert_eq!(pair.query(nests[0])[0], Viewed::Rows(vec![format!("{bird}: {lines}")]));
    if nests.contains(&NEW) {
        assert_eq!(row(pair).0, lines);
        execute(&pair.store, NEW_SQL);
    }
}

fn row(pair: &Pair) -> (u64, Option<usize>) {
    let rows: Result<Vec<_>, String> = pair.nests.nest(NEW).ask(Command::JournalColumns);
    rows.unwrap()[0]
}
