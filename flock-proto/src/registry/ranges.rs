//! The sending side of a registry comparison, used when a peer is too far behind to catch up from
//! the log. This nest sends digests or records of hash ranges. It keeps no state between requests:
//! the peer tracks the remaining ranges (see [`Comparison`](super::comparison::Comparison)).
//!
//! An answer is limited to [`RegistryConfig::window_bytes`](crate::RegistryConfig::window_bytes),
//! however large the registry is. The peer then requests the remaining ranges.

use std::ops::RangeInclusive;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::Dot;
use crate::registry::codec::{Blob, Item, Writer};
use crate::registry::{DecodeError, Registry, Vector};

/// A message of a registry comparison: digests or records of hash ranges in the sender's registry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ranges {
    /// A number that grows with every change of the sender's registry. The receiver uses it to
    /// recognize outdated messages.
    pub revision: u64,
    /// A digest of the sender's version vector when the message was created.
    pub known: u64,
    /// Set if this message starts a comparison.
    pub opening: Option<Opening>,
    /// The sequence number of the request that this message answers, or 0 if the message starts a
    /// comparison.
    pub number: u64,
    /// Whether this is the last message of the answer to a request.
    pub last: bool,
    /// The last hash of the whole answer, which may span several messages. It lets the receiver
    /// request the next ranges as soon as the first message arrives. The sender can then prepare
    /// the next answer while the receiver applies this one.
    pub upto: u64,
    /// Digests and records, in the registry's binary format.
    pub items: Bytes,
}

/// The additional fields of a message that starts a comparison of two registries.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Opening {
    /// The sender's version vector. The receiver adopts it after comparing all ranges.
    pub vector: Vector,
    /// Whether this comparison is a repair: the nests have equal version vectors, but different
    /// records.
    pub repair: bool,
    /// Whether the receiver should start a comparison in the other direction too.
    pub wanted: bool,
}

/// A request for the digests or records of more hash ranges, sent during a registry comparison.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RangesWanted {
    /// The sequence number of this request within the comparison.
    pub number: u64,
    /// The requested ranges, in the registry's binary format. Each asks either for digests of its
    /// subranges or for records. A request for records can list the IDs that the requester already
    /// has.
    pub items: Bytes,
}

impl Registry {
    /// Returns the message that makes a peer start comparing its registry with this one. `repair`
    /// and `wanted` set the fields of [`Opening`].
    pub fn opening(&self, repair: bool, wanted: bool) -> Ranges {
        let mut blob = Writer::default();
        self.dead.iter().for_each(|&dot| blob.seen(dot));
        self.write_parts(&(0..=u64::MAX), &mut blob);
        let opening = Opening { vector: self.vector().clone(), repair, wanted };
        Ranges { opening: Some(opening), last: true, ..self.message(0, blob) }
    }

    /// Answers a peer's request with one or more messages, up to the configured
    /// [`window_bytes`](crate::RegistryConfig::window_bytes).
    ///
    /// # Errors
    ///
    /// Returns a [`DecodeError`] if the request is malformed.
    pub fn ranges(&self, wanted: &RangesWanted) -> Result<Vec<Ranges>, DecodeError> {
        let blob = Blob::parse(&wanted.items)?;
        let mut answer = Answer {
            registry: self,
            number: wanted.number,
            messages: Vec::new(),
            blob: Writer::default(),
            upto: 0,
        };
        let mut items = blob.items;
        let mut next = items.next().transpose()?;
        while let Some(item) = next.take() {
            let Item::Range { first, last, in_parts } = item else {
                return Err(DecodeError::Misplaced);
            };
            let mut has = Vec::new();
            loop {
                next = items.next().transpose()?;
                let Some(Item::Have(dot)) = next else { break };
                has.push(dot);
            }
            let more = if in_parts {
                answer.parts(&(first..=last))
            } else {
                has.sort_unstable();
                answer.records(first..=last, &has)
            };
            if !more {
                break;
            }
        }
        Ok(answer.finish())
    }

    fn message(&self, number: u64, blob: Writer) -> Ranges {
        Ranges {
            revision: self.revision,
            known: self.vector_digest(),
            opening: None,
            number,
            last: false,
            upto: u64::MAX,
            items: blob.finish(0).into(),
        }
    }

    fn write_parts(&self, range: &RangeInclusive<u64>, blob: &mut Writer) {
        blob.range(range, true);
        for part in parts(range, self.config.fan_out.into()) {
            blob.sum(self.live.sum(&part));
        }
    }
}

/// An unfinished answer to a peer's request.
struct Answer<'a> {
    registry: &'a Registry,
    number: u64,
    messages: Vec<Ranges>,
    blob: Writer,
    /// The last hash that the answer covers so far.
    upto: u64,
}

impl Answer<'_> {
    /// Adds the digests of the subranges. Returns `false` if the answer has no room for them.
    fn parts(&mut self, range: &RangeInclusive<u64>) -> bool {
        let room = self.make_room();
        if room {
            self.registry.write_parts(range, &mut self.blob);
            self.upto = *range.end();
        }
        room
    }

    /// Adds the records of a range. The peer already has the records in `has`, so only their IDs
    /// are sent. Returns `false` if the answer is full before the end of the range.
    fn records(&mut self, range: RangeInclusive<u64>, has: &[Dot]) -> bool {
        if !self.make_room() {
            return false;
        }
        let registry = self.registry;
        let mut end = self.blob.range(&range, false);
        let mut last = None;
        for entry in registry.live.range(range.clone()) {
            let hash = entry.hash();
            // Split the range only between different hashes, so that all records of a name stay in
            // the same range.
            if let Some(last) = last.filter(|&last| last != hash && self.is_full()) {
                self.blob.end_range(end, last);
                self.upto = last;
                if !self.make_room() {
                    return false;
                }
                end = self.blob.range(&(last + 1..=*range.end()), false);
            }
            last = Some(hash);
            if has.binary_search(&entry.dot).is_ok() {
                self.blob.have(entry.dot);
            } else {
                self.blob.record(&entry);
            }
        }
        self.upto = *range.end();
        true
    }

    const fn is_full(&self) -> bool {
        self.blob.len() >= self.registry.config.message_bytes
    }

    /// Starts a new message if the current one is full. Returns `false` if the answer would then
    /// exceed its maximum size.
    fn make_room(&mut self) -> bool {
        let config = &self.registry.config;
        if !self.is_full() {
            return true;
        }
        if (self.messages.len() + 2) * config.message_bytes > config.window_bytes {
            return false;
        }
        let blob = std::mem::take(&mut self.blob);
        self.messages.push(self.registry.message(self.number, blob));
        true
    }

    fn finish(mut self) -> Vec<Ranges> {
        self.messages.push(Ranges { last: true, ..self.registry.message(self.number, self.blob) });
        for message in &mut self.messages {
            message.upto = self.upto;
        }
        self.messages
    }
}

/// Splits a range into `count` parts of nearly equal width, or into fewer if the range has fewer
/// hashes.
pub(super) fn parts(
    range: &RangeInclusive<u64>,
    count: u64,
) -> impl Iterator<Item = RangeInclusive<u64>> + use<> {
    let first = *range.start();
    let len = u128::from(range.end() - first) + 1;
    let count = u128::from(count.max(1)).min(len);
    // If the range ends at `u64::MAX`, the last `cut` overflows to 0, and the subtraction below
    // turns it into `u64::MAX` again.
    let cut = move |part: u128| first.wrapping_add((len * part / count) as u64);
    (0..count).map(move |part| cut(part)..=cut(part + 1).wrapping_sub(1))
}

#[cfg(test)]
mod tests {
    use crate::registry::ranges::*;

    #[test]
    fn parts_are_adjacent_and_cover_the_range() {
        for range in [0..=u64::MAX, 0..=0, 7..=9, u64::MAX - 4..=u64::MAX, 5..=1 << 63] {
            for count in [1, 2, 3, 16, 1000] {
                let all: Vec<_> = parts(&range, count).collect();
                assert!(all.len() as u64 <= count && all.iter().all(|part| !part.is_empty()));
                assert_eq!(all.first().map(|part| part.start()), Some(range.start()));
                assert_eq!(all.last().map(|part| part.end()), Some(range.end()));
                assert!(all.is_sorted_by(|a, b| a.end() + 1 == *b.start()));
            }
        }
    }
}
