//! The id of a nest's row, which also tells the newest format of records that the nest reads. It isn't a
//! new field of `NestRow`, because a user's own `Store` for version 0.1.2 wouldn't keep one.

/// The highest 24 bits. Four bits for the format follow, and 36 random ones.
const TAG: u64 = 0xf1_0c4b;

/// Version 0.1.2 draws all 64 bits at random.
const UNTAGGED: u8 = 2;

pub(crate) const fn new(random: u64, format: u8) -> u64 {
    TAG << 40 | (format as u64) << 36 | (random ^ random << 28) >> 28
}

pub(super) const fn format_of(id: u64) -> u8 {
    if id >> 40 == TAG { (id >> 36) as u8 & 0xf } else { UNTAGGED }
}
