//! Reads the rows, or the receipts, of many birds together. What is asked for during one read makes
//! the next batch.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use flock_proto::BirdName;
use tokio::sync::{Notify, oneshot};

use crate::durable::storage::{Operation, Storage};
use crate::runtime::lock;
use crate::store::{Row, StoreError, StoreErrorKind};

const MAX_IDS: usize = 256;

/// Names something that the store can be asked for.
pub(super) trait Id: Clone + Ord + Send + Sync + 'static {
    type Found: Clone + Send + Sync;

    fn read(
        storage: &Storage,
        ids: &[Self],
    ) -> impl Future<Output = Result<BTreeMap<Self, Self::Found>, StoreError>> + Send;
}

type Reader<I> = oneshot::Sender<Result<Option<<I as Id>::Found>, StoreError>>;

type Queue<I> = VecDeque<(I, Reader<I>)>;

pub(super) struct Loader<I: Id> {
    /// Each reader is a task or a message that waits, so the queue needs no limit of its own. `None`
    /// once the nest shuts down.
    queue: Mutex<Option<Queue<I>>>,
    news: Notify,
}

impl<I: Id> Loader<I> {
    pub(super) fn new() -> Arc<Self> {
        Arc::new(Self { queue: Mutex::new(Some(VecDeque::new())), news: Notify::new() })
    }

    /// The read is queued at once, not when the future is polled.
    pub(super) fn load(
        &self,
        id: I,
    ) -> impl Future<Output = Result<Option<I::Found>, StoreError>> + Send + use<I> {
        let (reader, loaded) = oneshot::channel();
        if let Some(queue) = &mut *lock(&self.queue) {
            queue.push_back((id, reader));
        }
        self.news.notify_one();
        let closed =
            |_| Err(StoreError::new(StoreErrorKind::Unavailable, "this nest is shut down"));
        async move { loaded.await.unwrap_or_else(closed) }
    }

    pub(super) fn close(&self) {
        let readers = lock(&self.queue).take();
        drop(readers);
        self.news.notify_one();
    }

    pub(super) async fn run(self: Arc<Self>, storage: Arc<Storage>) {
        while let Some(batch) = self.next_batch().await {
            let ids: Vec<_> = batch.keys().cloned().collect();
            let all = I::read(&storage, &ids).await;
            let is_damaged = all.as_ref().is_err_and(|it| it.kind() == StoreErrorKind::Corrupt);
            for (id, readers) in batch {
                // One damaged row must not hide the others, so each is then read by itself.
                let own = match is_damaged && ids.len() > 1 {
                    true => Some(I::read(&storage, std::slice::from_ref(&id)).await),
                    false => None,
                };
                let found = own.as_ref().unwrap_or(&all).as_ref().map(|all| all.get(&id));
                for reader in readers {
                    // The send fails if the reader has stopped waiting.
                    let _ = reader.send(found.map(Option::<&_>::cloned).map_err(Clone::clone));
                }
            }
        }
    }

    async fn next_batch(&self) -> Option<BTreeMap<I, Vec<Reader<I>>>> {
        loop {
            let mut batch = BTreeMap::<_, Vec<_>>::new();
            {
                let mut queue = lock(&self.queue);
                let queue = queue.as_mut()?;
                while batch.len() < MAX_IDS
                    && let Some((id, reader)) = queue.pop_front()
                {
                    if !reader.is_closed() {
                        batch.entry(id).or_default().push(reader);
                    }
                }
            }
            if !batch.is_empty() {
                return Some(batch);
            }
            self.news.notified().await;
        }
    }
}

impl Id for BirdName {
    type Found = Row;

    async fn read(storage: &Storage, names: &[Self]) -> Result<BTreeMap<Self, Row>, StoreError> {
        let rows = storage.run(Operation::Read, |store, flock| store.load(flock, names)).await?;
        storage.counters.rows_read.fetch_add(rows.len() as u64, Ordering::Relaxed);
        Ok(rows.into_iter().map(|row| (row.name.clone(), row)).collect())
    }
}

/// The name of a bird, and the key of one of its receipts.
impl Id for (BirdName, Bytes) {
    type Found = Bytes;

    async fn read(storage: &Storage, ids: &[Self]) -> Result<BTreeMap<Self, Bytes>, StoreError> {
        let values =
            storage.run(Operation::Read, |store, flock| store.receipts(flock, ids)).await?;
        if values.len() != ids.len() {
            let why = "the store's `receipts` didn't return one result for each key";
            return Err(StoreError::new(StoreErrorKind::Misconfigured, why));
        }
        Ok(ids.iter().zip(values).filter_map(|(id, it)| Some((id.clone(), it?))).collect())
    }
}
