//! Digests of records. Two replicas compare them to find out where they differ.

use std::ops::{AddAssign, Sub};

use crate::Dot;

/// A summary of the records in a hash range: their digest and their count.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Sum {
    pub(super) digest: u64,
    pub(super) records: u64,
}

impl AddAssign for Sum {
    fn add_assign(&mut self, more: Self) {
        self.digest = self.digest.wrapping_add(more.digest);
        self.records += more.records;
    }
}

impl Sub for Sum {
    type Output = Self;

    fn sub(self, less: Self) -> Self {
        let digest = self.digest.wrapping_sub(less.digest);
        Self { digest, records: self.records - less.records }
    }
}

/// The digest of a record. The digest of several records is the sum of their digests.
pub(super) const fn digest(hash: u64, dot: Dot) -> u64 {
    mix(hash ^ mix(dot.origin.0.wrapping_add(mix(dot.seq))))
}

/// A bijective hash of 64 bits in which each input bit affects all output bits. Known as `degski64`
/// in skeeto's hash-prospector.
pub(super) const fn mix(mut x: u64) -> u64 {
    x ^= x >> 32;
    x = x.wrapping_mul(0xd6e8_feb8_6659_fd93);
    x ^= x >> 32;
    x = x.wrapping_mul(0xd6e8_feb8_6659_fd93);
    x ^ (x >> 32)
}
