//! A nest without views commits the writes of birds that have views.

use flock_actix::Flock;
use flock_actix::calls::CallError;
use flock_actix::store::Write;
use flock_actix::store::views::Kept;
use flock_actix::transactions::{Transact, TransactionRefusal};
use harness::{PATIENCE, Postgres};

use crate::helpers::{FLOCK, name, open, postgres, until};
use crate::shelf::*;

/// A fill soon closes a gap, so this keeps a trace of each.
const NOTE_GAPS: &str = "
    CREATE TABLE gaps (name text);
    CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO gaps VALUES (NEW.name); RETURN NULL; END';
    CREATE TRIGGER note AFTER INSERT ON flock_view_gaps FOR EACH ROW EXECUTE FUNCTION note()";

/// Starts a nest without species, and then the first nest with a view.
async fn front_and_back(server: &Postgres, front_url: &str) -> [Flock; 2] {
    let front = Flock::builder(FLOCK).name("front").store(front_url).join().await.unwrap();
    let back = with_view(&server.url()).name("back").join().await.unwrap();
    back.view::<Counts>().filled().await.unwrap();
    until("the front reaches the birds", async || shelf(&front, 1).sizes().await.is_ok()).await;
    server.query(NOTE_GAPS).unwrap();
    [front, back]
}

async fn count_both(nest: &Flock) -> Result<Result<u64, ()>, CallError> {
    let [a, b] = [1, 2].map(|id| shelf(nest, id));
    let both = a.transaction("count", "key", &()).with(&b).deadline(PATIENCE);
    both.run(async |tx| Ok(tx.call(a.count()).await + tx.call(b.count()).await)).await
}

fn assert_is_kept_up(server: &Postgres, sum: &str) {
    assert_eq!(server.query("SELECT name FROM gaps").unwrap(), "");
    assert_eq!(server.query("SELECT sum(count) FROM hotel_counts").unwrap(), sum);
}

#[actix::test]
async fn a_transaction_keeps_up_a_view_that_is_younger_than_its_nest() {
    let Some(server) = postgres("") else { return };
    let [front, _back] = front_and_back(&server, &server.url()).await;
    assert_eq!(count_both(&front).await, Ok(Ok(2)));
    assert_is_kept_up(&server, "2");
}

#[actix::test]
async fn a_write_that_changes_no_value_keeps_up_a_view_that_is_younger_than_its_nest() {
    let Some(server) = postgres("") else { return };
    let front = open(&server.url()).await;
    let back = with_view(&server.url()).local().await.unwrap();
    count(&back, 1).await.unwrap();
    back.leave().await.unwrap();
    server.query(NOTE_GAPS).unwrap();
    let row = front.load(FLOCK, &[name("shelf-1")]).await.unwrap().remove(0);
    let mut write = Write::new(Some(row.stamp), row);
    write.changes.views.kept = Kept::All;
    assert_eq!(front.commit(FLOCK, &[write]).await, Ok(vec![true]));
    assert_is_kept_up(&server, "1");
}

#[actix::test]
async fn a_transaction_is_refused_until_its_nest_has_the_rights_for_views() {
    const GRANT: &str = "GRANT ALL ON ALL TABLES IN SCHEMA public TO ada";
    let Some(server) = postgres("") else { return };
    open(&server.url()).await;
    server.query(&format!("CREATE USER ada; {GRANT}")).unwrap();
    let url = server.url().replace("//postgres@", "//ada@");
    let [front, _back] = front_and_back(&server, &url).await;
    let outcome = count_both(&front).await;
    let Err(CallError::Transaction(TransactionRefusal::StoreLacks(why))) = outcome else {
        panic!("{outcome:?}");
    };
    assert!(why.contains("ON flock_view_rows"), "{why}");

    server.query(GRANT).unwrap();
    assert_eq!(count_both(&front).await, Ok(Ok(2)));
    assert_is_kept_up(&server, "2");
}
