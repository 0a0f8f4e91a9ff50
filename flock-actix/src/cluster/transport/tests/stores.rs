//! The check of a peer's store.

use std::sync::Arc;
use std::time::Duration;

use crate::cluster::directory::Directory;
use crate::cluster::transport::LinkConfig;
use crate::cluster::transport::hello::Reason;
use crate::cluster::transport::tests::fixture::{nest_with, stranger};
use crate::store::memory::MemoryStore;
use crate::store::{NestRow, Store};

#[tokio::test]
async fn a_peer_that_may_skip_its_own_check_is_admitted_only_when_its_row_is_renewed() {
    let (store, row) = (MemoryStore::new(), |id| NestRow { id, name: "a".into(), address: None });
    store.announce("canaries", &row(2)).await.unwrap();
    let directory = Arc::new(Directory::new(Arc::new(store.clone()), "canaries".into(), row(1)));
    directory.enter().await.unwrap();
    let config = LinkConfig { directory: Some(directory.clone()), ..LinkConfig::default() };
    let nest = nest_with("canaries", "new", 1, config).await;
    tokio::spawn(async move { directory.maintain(|_| ()).await });
    let mut old = stranger("old", 2);
    old.store = Some(2);

    let refusal = nest.links.check_store(&old).await.unwrap_err();
    assert_eq!((refusal.code, refusal.unproven), (Reason::BUSY, Some(1)));
    let admitted = async {
        while nest.links.check_store(&old).await.is_err() {
            store.announce("canaries", &row(2)).await.unwrap();
        }
    };
    tokio::time::timeout(Duration::from_secs(30), admitted).await.unwrap();
}
