//! Tells an instance that its bird has no receipt with some key, so that it needn't ask the store.
//!
//! The filter begins with all keys that the name had when its row was read, and learns each key that the
//! instance writes. Whoever else writes a receipt also changes the row's stamp. The store then refuses the
//! instance's next commit, as it does after a look-up that has become outdated.
//!
//! After an interruption of the store, every key is looked up until the nest has checked for lost
//! commits.

use std::time::Duration;

use bytes::Bytes;
use flock_proto::Time;
use xxhash_rust::xxh3::xxh3_64;

/// A name with more receipts gets no filter, because each key makes its wake cost more.
pub(super) const MOST_KEYS: usize = 16;

/// With 64 keys, 3 of 100 new ones are looked up after all. With 256 keys, about half are.
const BITS: usize = 512;
const BITS_PER_KEY: u32 = 3;

/// The filter of a bird without a row expires after this time. A rival may have written a receipt and a
/// deletion marker, and once that marker has expired, the store would accept this instance's first commit.
const LIFE_WITHOUT_ROW: Duration = Duration::from_secs(600);

/// A Bloom filter.
pub(crate) struct KeyFilter {
    bits: [u64; BITS / 64],
    /// A time before the keys were read.
    pub(crate) read_at: Time,
    /// Whether the bird got a row before the filter expired. The filter then never does.
    is_lasting: bool,
}

impl KeyFilter {
    pub(crate) fn new(keys: &[Bytes], read_at: Time, has_row: bool) -> Self {
        let mut filter = Self { bits: Default::default(), read_at, is_lasting: has_row };
        keys.iter().for_each(|key| filter.add(key));
        filter
    }

    pub(crate) fn add(&mut self, key: &[u8]) {
        places(key).for_each(|(word, bit)| self.bits[word] |= bit);
    }

    /// Whether the bird surely has no receipt with this key. `has_row` says whether the store has confirmed a
    /// row that can't expire.
    pub(crate) fn excludes(&mut self, key: &[u8], has_row: bool, now: impl Fn() -> Time) -> bool {
        if !self.is_lasting && now().since(self.read_at) > LIFE_WITHOUT_ROW {
            return false;
        }
        self.is_lasting |= has_row;
        places(key).any(|(word, bit)| self.bits[word] & bit == 0)
    }
}

fn places(key: &[u8]) -> impl Iterator<Item = (usize, u64)> {
    let hash = xxh3_64(key);
    let numbers = (0..BITS_PER_KEY).map(move |n| usize::from((hash >> (16 * n)) as u16) % BITS);
    numbers.map(|it| (it / 64, 1 << (it % 64)))
}

#[cfg(test)]
mod tests {
    use crate::durable::storage::key_filter::*;

    #[test]
    fn a_filter_excludes_no_key_that_it_has_and_most_others() {
        let key = |n: u32| Bytes::from(format!("k{n}"));
        let start = Time::default();
        let mut filter = KeyFilter::new(&Vec::from_iter((0..16).map(key)), start, true);
        (16..64).for_each(|n| filter.add(&key(n)));
        let mut excludes = |n: &u32| filter.excludes(&key(*n), true, || start);
        assert_eq!((0..64).filter(&mut excludes).count(), 0);
        assert!((1000..2000).filter(excludes).count() > 940);
    }

    #[test]
    fn a_filter_expires_unless_its_bird_has_a_row_in_time() {
        let start = Time::default();
        let late = || start + 2 * LIFE_WITHOUT_ROW;
        for has_row_in_time in [false, true] {
            let mut filter = KeyFilter::new(&[], start, false);
            assert!(filter.excludes(b"k", has_row_in_time, || start));
            assert_eq!(filter.excludes(b"k", true, late), has_row_in_time);
        }
    }
}
