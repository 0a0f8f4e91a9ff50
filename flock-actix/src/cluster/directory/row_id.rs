//! The id of a nest's row, which also tells the newest format of records that the nest reads, and whether it has
//! inbox methods. These aren't new fields of `NestRow`, because a user's own `Store` for version 0.1.2 wouldn't
//! keep them.

/// The highest 24 bits. Four bits for the format follow, and 36 random ones.
const TAG: u64 = 0xf1_0c4b;

/// Version 0.1.2 draws all 64 bits at random.
const UNTAGGED: u8 = 2;

/// From format 6 on, the first of the random bits says whether the nest has inbox methods.
const INBOX: u64 = 1 << 35;
const WITH_INBOX_BIT: u8 = 6;

pub(crate) const fn with_inbox(id: u64, has_inbox: bool) -> u64 {
    if has_inbox { id | INBOX } else { id & !INBOX }
}

pub(super) const fn has_inbox(id: u64) -> bool {
    format_of(id) >= WITH_INBOX_BIT && id & INBOX != 0
}

pub(crate) const fn new(random: u64, format: u8) -> u64 {
    TAG << 40 | (format as u64) << 36 | (random ^ random << 28) >> 28
}

pub(super) const fn format_of(id: u64) -> u8 {
    if id >> 40 == TAG { (id >> 36) as u8 & 0xf } else { UNTAGGED }
}
