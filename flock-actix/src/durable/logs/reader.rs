//! [`LogReader`], which reads pages of a log from the store.

use std::collections::VecDeque;
use std::fmt;
use std::marker::PhantomData;
use std::ops::Range;

use bytes::Bytes;
use flock_proto::BirdName;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::oneshot;

use crate::base::error::LogError;
use crate::cluster::delivery::field_rules::FieldRules;
use crate::cluster::delivery::send::Target;
use crate::durable::format::key_space::KeySpace;
use crate::durable::format::record::Record;
use crate::durable::logs::handle::read_item;
use crate::durable::logs::items;
use crate::durable::logs::stored::{Log, LogHead};
use crate::durable::storage::Storage;
use crate::durable::stored_part::{Read, StoredPart};
use crate::durable::transactions::scope;
use crate::engine::bird::{Durable, field_rules};
use crate::engine::calls::bird_ref::BirdRef;
use crate::store::{Status, StoreError, StoreErrorKind};

const MAX_ITEMS: usize = 1000;
const MAX_BYTES: usize = 8 << 20;

/// Reads a bird's [log](crate::logs::StoredLog) from the store, without waking the bird. It sees each
/// item whose call was answered before the read began.
///
/// A page has up to 1,000 items and about 8 MiB, and always at least one item if there is one. A bird
/// that doesn't exist has an empty log.
pub struct LogReader<T> {
    bird: Target,
    species: &'static str,
    rules: FieldRules,
    space: Result<KeySpace, String>,
    item: PhantomData<fn() -> T>,
}

/// Items that follow each other in a log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct LogPage<T> {
    /// The oldest first.
    pub items: Vec<T>,
    /// The positions of these items. Go on with `before(positions.start, …)` or `from(positions.end, …)`.
    pub positions: Range<u64>,
    /// The positions of all items in the log.
    pub all: Range<u64>,
}

/// Where a page lies.
#[derive(Clone, Copy)]
enum Anchor {
    From(u64),
    Before(u64),
}

struct PageRequest {
    bird: BirdName,
    species: &'static str,
    space: KeySpace,
    anchor: Anchor,
    count: usize,
    /// If set, a log with another id counts as empty.
    id: Option<u64>,
}

impl<T: Serialize + DeserializeOwned + 'static> LogReader<T> {
    /// Returns a reader for the log of this bird that has this name.
    pub fn new<B: Durable>(bird: &BirdRef<B>, name: &str) -> Self {
        let is_log = |part: &Option<StoredPart>| matches!(part, Some(StoredPart(Read::Log(_))));
        let known =
            B::STORED_FIELDS.iter().filter(|(_, part)| is_log(part)).filter_map(|(name, _)| *name);
        let known: Vec<_> = known.collect();
        let space = if known.is_empty() || known.contains(&name) {
            KeySpace::of_log(name)
        } else {
            Err(format!("the species {} has the logs {known:?}, but not {name:?}", B::SHOWN_AS))
        };
        let rules = field_rules::of::<B>();
        Self { bird: bird.to.clone(), species: B::SPECIES, rules, space, item: PhantomData }
    }

    /// Reads the last `count` items. As in every page, the oldest comes first.
    ///
    /// # Errors
    /// See [`LogError`].
    pub async fn last_page(&self, count: usize) -> Result<LogPage<T>, LogError> {
        self.before(u64::MAX, count).await
    }

    /// Reads the last `count` items before this position.
    ///
    /// # Errors
    /// See [`LogError`].
    pub async fn before(&self, position: u64, count: usize) -> Result<LogPage<T>, LogError> {
        self.page(Anchor::Before(position), count, None).await
    }

    /// Reads the first `count` items from this position on. If that was trimmed, the page begins with the
    /// oldest item.
    ///
    /// # Errors
    /// See [`LogError`].
    pub async fn from(&self, position: u64, count: usize) -> Result<LogPage<T>, LogError> {
        self.page(Anchor::From(position), count, None).await
    }

    /// Like [`from`](Self::from), but never reads the log of a later bird with the same name.
    #[cfg(feature = "ws")]
    pub(crate) async fn of_log(
        &self,
        id: u64,
        positions: Range<u64>,
    ) -> Result<LogPage<T>, LogError> {
        let count = usize::try_from(positions.end - positions.start).unwrap_or(MAX_ITEMS);
        self.page(Anchor::From(positions.start), count, Some(id)).await
    }

    pub(crate) fn decode(&self, position: u64, item: &[u8]) -> Result<T, LogError> {
        let space = self.space.as_ref().map_err(|why| LogError::UnknownLog(why.clone()))?;
        let decoder = self.bird.home().ok_or(LogError::Closed)?.decoder(self.rules);
        let read = read_item(&decoder, self.bird.name(), space, position, item);
        read.map(|(item, _)| item).map_err(|why| LogError::Unreadable(why.to_string()))
    }

    async fn page(
        &self,
        anchor: Anchor,
        count: usize,
        id: Option<u64>,
    ) -> Result<LogPage<T>, LogError> {
        let space = self.space.as_ref().map_err(|why| LogError::UnknownLog(why.clone()))?;
        let plane = self.bird.home().filter(|plane| !plane.is_closed()).ok_or(LogError::Closed)?;
        let storage = Storage::of_bird(&self.bird).ok_or(LogError::NoStore)?.clone();
        let bird = self.bird.name();
        let count = count.min(MAX_ITEMS);
        let request = PageRequest {
            bird: bird.clone(),
            species: self.species,
            space: space.clone(),
            anchor,
            count,
            id,
        };
        // On a thread of the nest, because the caller's runtime may have no timers.
        let (answer, answered) = oneshot::channel();
        plane.spawn(async move { drop(answer.send(request.run(&storage).await)) });
        scope::note_query();
        let page = answered.await.unwrap_or(Err(LogError::Closed));
        if let Err(LogError::Store(cause)) = &page {
            scope::note_outage(cause);
        }
        let LogPage { items, positions, all } = page?;
        let decode = |(position, item): (u64, Bytes)| self.decode(position, &item);
        let items = positions.clone().zip(items).map(decode).collect::<Result<_, _>>()?;
        Ok(LogPage { items, positions, all })
    }
}

impl PageRequest {
    async fn run(&self, storage: &Storage) -> Result<LogPage<Bytes>, LogError> {
        let mut log = self.find(storage).await?;
        loop {
            if let Some(page) = self.read(storage, &log).await.map_err(LogError::Store)? {
                return Ok(page);
            }
            // Items are missing, so the bird has trimmed them or was deleted.
            let before = std::mem::replace(&mut log, self.find(storage).await?).head;
            if (before.id, before.first) == (log.head.id, log.head.first)
                && before.end <= log.head.end
            {
                let text = format!(
                    "{} of {} lacks items. Restore the store from a backup",
                    self.space, self.bird
                );
                return Err(LogError::Store(StoreError::new(StoreErrorKind::Corrupt, text)));
            }
        }
    }

    async fn find(&self, storage: &Storage) -> Result<Log, LogError> {
        let empty = || Log { space: self.space.clone(), head: LogHead::empty(0) };
        let row = storage.reads.load_with_retries(&self.bird).await.map_err(LogError::Store)?;
        let Some(row) = row.filter(|row| row.status != Status::Deleted) else { return Ok(empty()) };
        if row.species != self.species {
            return Err(LogError::UnknownLog(format!(
                "{} has the species {}",
                self.bird, row.species
            )));
        }
        let record = Record::decode(&row.record);
        let record = record.map_err(|why| LogError::Unreadable(format!("{}: {why}", self.bird)))?;
        let log = record.stored_log(&self.space);
        Ok(log.filter(|log| self.id.is_none_or(|id| id == log.head.id)).unwrap_or_else(empty))
    }

    /// `None` if the store lacks one of the items.
    async fn read(
        &self,
        storage: &Storage,
        log: &Log,
    ) -> Result<Option<LogPage<Bytes>>, StoreError> {
        let all = log.head.positions();
        let within = |position: u64| position.min(all.end).max(all.start);
        let count = self.count as u64;
        let wanted = match self.anchor {
            Anchor::From(position) => {
                within(position)..within(within(position).saturating_add(count))
            }
            Anchor::Before(position) => {
                within(within(position).saturating_sub(count))..within(position)
            }
        };
        let mut positions = wanted.start..wanted.start;
        let mut items = VecDeque::new();
        let mut size = 0;
        while positions.end < wanted.end
            && (size < MAX_BYTES || matches!(self.anchor, Anchor::Before(_)))
        {
            let rest =
                || items::first(storage, &self.bird, log, positions.end..wanted.end, MAX_ITEMS);
            let page = storage.client.with_retries(rest).await?;
            if page.is_empty() {
                return Ok(None);
            }
            for (key, item) in page {
                if key != log.key(positions.end) {
                    return Ok(None);
                }
                positions.end += 1;
                size += item.len();
                items.push_back(item);
                if matches!(self.anchor, Anchor::From(_)) && size >= MAX_BYTES {
                    break;
                }
            }
            // The store reads only forwards, so a page before a position drops its oldest items.
            while matches!(self.anchor, Anchor::Before(_)) && size > MAX_BYTES && items.len() > 1 {
                size -= items.pop_front().map_or(0, |item| item.len());
                positions.start += 1;
            }
        }
        Ok(Some(LogPage { items: items.into(), positions, all }))
    }
}

impl<T> fmt::Debug for LogReader<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LogReader").field("bird", self.bird.name()).finish_non_exhaustive()
    }
}
