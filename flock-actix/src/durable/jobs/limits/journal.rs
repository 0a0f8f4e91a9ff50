//! When the attempts of a type with a rate have begun, so that the rate outlasts its granter.
//! `docs/internals/durable.md` specifies the stored format.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};

use bytes::{BufMut as _, Bytes};
use tokio::sync::Notify;
use xxhash_rust::xxh3::xxh3_64;

use crate::durable::jobs::limits::limit::Limits;
use crate::runtime::lock;

/// The first byte of each key.
const FIRST: &[u8] = b"r";

/// The first byte of each value.
const FORMAT: u8 = 1;

const STARTS_PER_PART: usize = 4096;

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

/// Some starts, as they are stored.
#[derive(Clone, Debug)]
pub(super) struct Part {
    pub(super) key: Bytes,
    pub(super) value: Bytes,
}

/// The starts of one type on this nest that the store lacks.
#[derive(Debug)]
pub(crate) struct Journal {
    pub(super) job_type: &'static str,
    /// For how many microseconds a start counts.
    pub(super) period: i64,
    starts: Mutex<VecDeque<Start>>,
    /// Held during each write. A part stays here until it is confirmed, so that a repeat has the same key.
    pub(super) unconfirmed: tokio::sync::Mutex<Option<Part>>,
    pub(super) news: Notify,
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

    pub(super) fn parts_left(&self) -> usize {
        lock(&self.starts).len().div_ceil(STARTS_PER_PART)
    }

    pub(super) fn next_part(&self, id: u64) -> Part {
        let mut starts = lock(&self.starts);
        let mut value = vec![FORMAT];
        for start in std::iter::from_fn(|| starts.pop_front()).take(STARTS_PER_PART) {
            value.put_i64_le(start.at);
            value.put_u64_le(start.key.0);
        }
        let key = [FIRST, self.job_type.as_bytes(), &[0], &id.to_le_bytes()].concat();
        Part { key: key.into(), value: value.into() }
    }
}

/// The keys of a type's parts lie between these two.
pub(super) fn key_bounds(job_type: &str) -> [Bytes; 2] {
    [0, 1].map(|last| [FIRST, job_type.as_bytes(), &[last]].concat().into())
}

pub(super) fn decode(value: &[u8]) -> Option<impl Iterator<Item = Start>> {
    let (numbers, []) = value.strip_prefix(&[FORMAT])?.as_chunks::<8>() else { return None };
    let (pairs, []) = numbers.as_chunks::<2>() else { return None };
    Some(pairs.iter().map(|[at, key]| Start {
        at: i64::from_le_bytes(*at),
        key: KeyHash(u64::from_le_bytes(*key)),
    }))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use crate::durable::jobs::limits::journal::*;
    use crate::durable::jobs::policy::JobPolicy;

    /// One start at the time 258, with the empty key.
    const FORMAT_1: &[u8] = b"\x01\x02\x01\0\0\0\0\0\0\xc2\x94\xd3\x38\x05\x80\x06\x2d";

    #[test]
    fn a_part_has_format_1() {
        let limits = JobPolicy::new().rate(1, Duration::from_secs(60)).limits;
        let journal = Journal::new("Mail", limits).unwrap();
        journal.note_start("", 258);
        let Part { key, value } = journal.next_part(7);
        assert_eq!(*key, *b"rMail\0\x07\0\0\0\0\0\0\0");
        assert_eq!(value, FORMAT_1);
        assert!(decode(FORMAT_1).unwrap().eq([Start { at: 258, key: KeyHash::of("") }]));
        assert!(decode(&FORMAT_1[..9]).is_none());
    }
}
