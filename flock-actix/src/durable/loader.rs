//! Reads the rows of many birds together. The names that are asked for during one read make the
//! next batch.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};

use flock_proto::BirdName;
use tokio::sync::{Notify, oneshot};

use crate::durable::storage::{Operation, Storage};
use crate::runtime::lock;
use crate::store::{Row, StoreError, StoreErrorKind};

const MAX_NAMES: usize = 256;

type Reader = oneshot::Sender<Result<Option<Row>, StoreError>>;

#[derive(Default)]
pub(super) struct Loader {
    queue: Mutex<Queue>,
    news: Notify,
}

/// Each reader is a task that waits, so the queue needs no limit of its own.
#[derive(Default)]
struct Queue {
    readers: VecDeque<(BirdName, Reader)>,
    is_closed: bool,
}

impl Loader {
    pub(super) async fn load(&self, name: BirdName) -> Result<Option<Row>, StoreError> {
        let (reader, loaded) = oneshot::channel();
        {
            let mut queue = lock(&self.queue);
            if queue.is_closed {
                drop(reader);
            } else {
                queue.readers.push_back((name, reader));
            }
        }
        self.news.notify_one();
        let closed =
            |_| Err(StoreError::new(StoreErrorKind::Unavailable, "this nest is shut down"));
        loaded.await.unwrap_or_else(closed)
    }

    pub(super) fn close(&self) {
        let closed = Queue { readers: VecDeque::new(), is_closed: true };
        drop(std::mem::replace(&mut *lock(&self.queue), closed));
        self.news.notify_one();
    }

    pub(super) async fn run(storage: Arc<Storage>) {
        while let Some(batch) = storage.loader.next_batch().await {
            let names: Vec<_> = batch.keys().cloned().collect();
            let rows = read(&storage, &names).await;
            let is_damaged = rows.as_ref().is_err_and(|it| it.kind() == StoreErrorKind::Corrupt);
            for (name, readers) in batch {
                // One damaged row must not hide the others, so each is then read by itself.
                let own = match is_damaged && names.len() > 1 {
                    true => Some(read(&storage, std::slice::from_ref(&name)).await),
                    false => None,
                };
                let row = own.as_ref().unwrap_or(&rows).as_ref().map(|rows| rows.get(&name));
                for reader in readers {
                    // The send fails if the reader has stopped waiting.
                    let _ = reader.send(row.map(Option::<&Row>::cloned).map_err(Clone::clone));
                }
            }
        }
    }

    async fn next_batch(&self) -> Option<BTreeMap<BirdName, Vec<Reader>>> {
        loop {
            let mut batch = BTreeMap::<_, Vec<_>>::new();
            {
                let mut queue = lock(&self.queue);
                if queue.is_closed {
                    return None;
                }
                while batch.len() < MAX_NAMES
                    && let Some((name, reader)) = queue.readers.pop_front()
                {
                    if !reader.is_closed() {
                        batch.entry(name).or_default().push(reader);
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

async fn read(
    storage: &Storage,
    names: &[BirdName],
) -> Result<BTreeMap<BirdName, Row>, StoreError> {
    let rows = storage.run(Operation::Read, |store, flock| store.load(flock, names)).await?;
    storage.counters.rows_read.fetch_add(rows.len() as u64, Ordering::Relaxed);
    Ok(rows.into_iter().map(|row| (row.name.clone(), row)).collect())
}
