//! Reads are bounded in bytes.

use flock_actix::store::transfer::{Session, Table};
use flock_actix::store::{Bounds, Bytes, Receipt};
use harness::{PATIENCE, TempDir};

use crate::helpers::{FLOCK, name, open, postgres, with_changes, write};

/// The conformance checks allow a store to return more.
async fn assert_bounded(url: &str) {
    let store = open(url).await;
    let (mut small, mut large) = (with_changes(write("small", None, 1)), write("large", None, 1));
    small.row.record.truncate(8);
    let keys = ["a", "b", "c"].map(Bytes::from);
    for key in &keys {
        let value = Bytes::from(vec![7; 600]);
        large.changes.entries.insert(key.clone(), Some(value.clone()));
        large.changes.receipts.insert(key.clone(), Receipt { value, life: PATIENCE });
    }
    store.commit(FLOCK, &[small, large]).await.unwrap();
    let preview = async |bird, entries, bytes| {
        let found = store.preview(FLOCK, &[name(bird)], Bounds::new(entries, bytes)).await.unwrap();
        (found[0].omitted, found[0].entries.as_ref().map(Vec::len))
    };
    assert_eq!(preview("small", 1, 8).await, (0, Some(1)));
    assert_eq!(preview("large", 9, 1023).await, (1024, None));
    assert_eq!(preview("large", 9, 1802).await, (0, None));
    assert_eq!(preview("large", 2, 9999).await, (0, None));
    let large = name("large");
    let page = store.entries_within(FLOCK, &large, &[], Bounds::new(9, 1000)).await;
    assert_eq!(page.unwrap().len(), 2);
    let wanted = keys.map(|key| (large.clone(), key));
    assert_eq!(store.receipts_within(FLOCK, &wanted, 1000).await.unwrap().len(), 2);

    let mut heavy = ["a", "b", "c"].map(|bird| write(bird, None, 1));
    heavy.iter_mut().for_each(|write| write.row.record = vec![7; 2 << 20].into());
    store.commit(FLOCK, &heavy).await.unwrap();
    let export = Session::for_reading(&url.into()).await.unwrap();
    assert_eq!(export.read(FLOCK, Table::Birds, None).await.unwrap().len(), 2);
}

#[tokio::test]
async fn sqlite_keeps_the_bounds_of_a_read() {
    let dir = TempDir::new().unwrap();
    assert_bounded(&format!("sqlite:{}/flock.db", dir.path().display())).await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn postgres_keeps_the_bounds_of_a_read() {
    let Some(server) = postgres("") else { return };
    assert_bounded(&server.url()).await;
}
