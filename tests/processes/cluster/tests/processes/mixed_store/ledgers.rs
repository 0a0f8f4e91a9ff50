//! Logs and the inbox in a store that version 0.1.3 shares. The current nest runs in the test's process.

use flock_actix::store::StoreSource;
use flock_tests::protocol::JournalCommand::{Delete, Index};
use flock_tests::{Nests, Release, eventually};
use flock_workloads::ledgers::{self, Books, Statement};
use tokio::runtime::Runtime;

use crate::NEST;
use crate::mixed_store::pair::{Pair, SOON, execute, on_each_store_with};

const FLOCK: &str = "flock-tests";

fn commit(store: &str, books: &Books, statement: Statement) {
    execute(store, &statement.to_sql(FLOCK));
    books.on_commit(statement);
}

#[test]
#[ignore = "long: needs version 0.1.3"]
fn logs_and_waiting_rows_outlast_a_rollback_and_go_on_beside_the_old_nest() {
    on_each_store_with(Release::V0_1_3, |pair| {
        let mut pair = Pair { nests: Nests::of(NEST, 0), has_views: true, ..pair };
        let store = pair.store.clone();
        let runtime = Runtime::new().unwrap();
        let books = Books::default();
        let join = || {
            let nest = flock_tests::builder(FLOCK).unwrap().store(StoreSource::from(&store));
            runtime.block_on(ledgers::host(nest).join()).unwrap()
        };
        let check = |nest: &_| {
            eventually(SOON, || {
                let both = async { books.check_rows(nest).await.and(books.check_logs(nest).await) };
                runtime.block_on(both).map(drop).map_err(|error| error.to_string())
            })
        };
        let nest = join();
        commit(&store, &books, books.statement(0, 9));
        check(&nest);
        runtime.block_on(async { nest.leave().await }).unwrap();

        pair.join("released");
        commit(&store, &books, books.statement(0, 3));
        pair.tell("released", "journal-1", Index("a".into()));
        pair.tell("released", "journal-1", Delete);
        let nest = join();
        check(&nest);
        pair.tell("released", "journal-2", Index("b".into()));
        assert_eq!(pair.read("released", "journal-2").lines, ["b"]);

        // A bird's first item waits for the end of the deploy.
        commit(&store, &books, books.statement(1, 2));
        eventually(SOON, || {
            let health = format!("{:?}", nest.health());
            if health.contains("without logs") { Ok(()) } else { Err(health) }
        });
        pair.nests.leave("released");
        check(&nest);
        runtime.block_on(async { nest.leave().await }).unwrap();
    });
}
