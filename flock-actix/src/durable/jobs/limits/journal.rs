//! When the attempts of a type with a rate have begun, so that the rate outlasts its granter.
//!
//! Each nest writes its own starts as `notes`, which expire with the rate's period. It does so before it
//! reports to a new granter, and when it leaves. So only a death loses any. `docs/internals/durable.md`
//! specifies the format.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::{BufMut as _, Bytes};
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};
use xxhash_rust::xxh3::xxh3_64;

use crate::delivery::DataPlane;
use crate::durable::format::time::span;
use crate::durable::jobs::limits::limit::Limits;
use crate::durable::storage::Storage;
use crate::durable::storage::notes::{self, Note};
use crate::runtime::lock;
use crate::store::{Capabilities, StoreError};

/// The first byte of each key.
const FIRST: &[u8] = b"r";

/// The first byte of each value.
const FORMAT: u8 = 1;

const STARTS_PER_NOTE: usize = 4096;

/// How many starts a granter reads.
const MAX_STARTS: usize = 1_000_000;

/// A death loses the starts of about this time.
const WRITE_EVERY: Duration = Duration::from_secs(1);

/// A period of up to this many microseconds is about over when a death is noticed, so it gets no regular
/// writes.
const SHORT_PERIOD: i64 = 5_000_000;

/// How long a report or a leave waits for the store.
const WRITE_WITHIN: Duration = Duration::from_secs(2);

/// The beginning of one attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Start {
    /// In microseconds since 1970.
    pub(super) at: i64,
    pub(super) key: KeyHash,
}

/// Stands for a job's key, which may be a user's data that must not outlast an erasure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct KeyHash(u64);

/// Why a granter doesn't learn of the earlier starts.
#[derive(Debug, thiserror::Error)]
pub(super) enum Unread {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error("they are damaged, or a newer version of Flock has stored them")]
    Format,
    #[error("they are more than {MAX_STARTS}")]
    TooMany,
}

/// The starts of one type on this nest that the store lacks.
#[derive(Debug)]
pub(crate) struct Journal {
    job_type: &'static str,
    /// For how many microseconds a start counts.
    period: i64,
    starts: Mutex<VecDeque<Start>>,
    /// Held during each write. A note stays here until it is confirmed, so that a repeat has the same key.
    unconfirmed: tokio::sync::Mutex<Option<Note>>,
    news: Notify,
}

impl KeyHash {
    pub(super) fn of(key: &str) -> Self {
        Self(xxh3_64(key.as_bytes()))
    }
}

impl Journal {
    /// `None` for a type without a rate.
    pub(crate) fn new(job_type: &'static str, limits: Limits) -> Option<Arc<Self>> {
        Some(Arc::new(Self {
            job_type,
            period: limits.longest_period()?,
            starts: Mutex::default(),
            unconfirmed: None.into(),
            news: Notify::new(),
        }))
    }

    pub(crate) fn note_start(&self, key: &str, now: i64) {
        let mut starts = lock(&self.starts);
        while starts.pop_front_if(|it| (now - it.at).abs() >= self.period).is_some() {}
        starts.push_back(Start { at: now, key: KeyHash::of(key) });
        self.news.notify_one();
    }

    /// Runs for as long as the nest does, unless the period is short.
    pub(crate) async fn keep_writing(self: Arc<Self>, storage: Arc<Storage>) {
        if self.period <= SHORT_PERIOD {
            return;
        }
        loop {
            self.news.notified().await;
            // Health reports a store that fails.
            if self.write(&storage).await.is_err() {
                self.news.notify_one();
            }
            sleep(WRITE_EVERY).await;
        }
    }

    /// Writes the starts for another granter, unless the store keeps this nest waiting.
    pub(crate) async fn hand_over(self: &Arc<Self>, plane: &DataPlane, storage: &Arc<Storage>) {
        let journal = self.clone();
        let storage = storage.clone();
        let (written, outcome) = tokio::sync::oneshot::channel();
        // An operation of the store must run to its end.
        plane.spawn(async move { _ = written.send(journal.write(&storage).await) });
        if !matches!(timeout(WRITE_WITHIN, outcome).await, Ok(Ok(Ok(())))) {
            tracing::warn!(
                r#type = self.job_type,
                "the store hasn't taken the times of this nest's last attempts, so they may not \
                 count against their rate"
            );
        }
    }

    async fn write(&self, storage: &Storage) -> Result<(), StoreError> {
        if !is_kept(storage) {
            return Ok(());
        }
        let mut unconfirmed = self.unconfirmed.lock().await;
        let count = lock(&self.starts).len().div_ceil(STARTS_PER_NOTE);
        for _ in 0..count + usize::from(unconfirmed.is_some()) {
            let note = unconfirmed.get_or_insert_with(|| self.next_note(storage.random()));
            notes::commit(storage, vec![note.clone()]).await?;
            *unconfirmed = None;
        }
        Ok(())
    }

    fn next_note(&self, id: u64) -> Note {
        let mut starts = lock(&self.starts);
        let mut value = vec![FORMAT];
        for start in std::iter::from_fn(|| starts.pop_front()).take(STARTS_PER_NOTE) {
            value.put_i64_le(start.at);
            value.put_u64_le(start.key.0);
        }
        let key = [FIRST, self.job_type.as_bytes(), &[0], &id.to_le_bytes()].concat();
        Note { key: key.into(), value: value.into(), life: span(self.period) }
    }
}

/// Whether this store can have journals.
pub(super) fn is_kept(storage: &Storage) -> bool {
    storage.store.capabilities().contains(Capabilities::COPIES)
}

/// Returns the starts that all nests have written, the oldest first.
pub(super) async fn read(storage: &Storage, job_type: &str) -> Result<Vec<Start>, Unread> {
    let bound = |last: u8| Bytes::from([FIRST, job_type.as_bytes(), &[last]].concat());
    let mut after = bound(0);
    let end = bound(1);
    let mut starts = Vec::new();
    while starts.len() <= MAX_STARTS {
        let read = || notes::page(&*storage.store, &storage.flock, (&after, &end));
        let page = storage.client.patiently(read).await?;
        if page.is_empty() {
            starts.sort_unstable();
            return Ok(starts);
        }
        for (key, receipt) in page {
            starts.extend(decode(&receipt.value).ok_or(Unread::Format)?);
            after = key;
        }
    }
    Err(Unread::TooMany)
}

fn decode(value: &[u8]) -> Option<impl Iterator<Item = Start>> {
    let (numbers, []) = value.strip_prefix(&[FORMAT])?.as_chunks::<8>() else { return None };
    let (pairs, []) = numbers.as_chunks::<2>() else { return None };
    Some(pairs.iter().map(|[at, key]| Start {
        at: i64::from_le_bytes(*at),
        key: KeyHash(u64::from_le_bytes(*key)),
    }))
}

#[cfg(test)]
mod tests {
    use crate::durable::jobs::limits::journal::*;
    use crate::durable::jobs::policy::JobPolicy;

    /// One start at the time 258, with the empty key.
    const FORMAT_1: &[u8] = b"\x01\x02\x01\0\0\0\0\0\0\xc2\x94\xd3\x38\x05\x80\x06\x2d";

    #[test]
    fn a_note_has_format_1() {
        let limits = JobPolicy::new().rate(1, Duration::from_secs(60)).limits;
        let journal = Journal::new("Mail", limits).unwrap();
        journal.note_start("", 258);
        let Note { key, value, life } = journal.next_note(7);
        assert_eq!(*key, *b"rMail\0\x07\0\0\0\0\0\0\0");
        assert_eq!((&*value, life.as_secs()), (FORMAT_1, 60));
        assert!(decode(FORMAT_1).unwrap().eq([Start { at: 258, key: KeyHash::of("") }]));
        assert!(decode(&FORMAT_1[..9]).is_none());
    }
}
