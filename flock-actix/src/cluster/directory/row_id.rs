//! The id of a nest's row, which also tells the nest's wire version, and whether it has inbox methods. These aren't
//! fields of `NestRow`, because every `Store` would have to keep them.
//!
//! | bits, from the highest | content |
//! |---|---|
//! | 24 | [`TAG`] |
//! | 4 | 8 plus the wire version |
//! | 1 | whether the nest has inbox methods |
//! | 35 | random |
//!
//! An id without the tag, or with a lower number after it, is that of a nest with wire version 1.

use flock_proto::wire::WIRE_VERSION;

const TAG: u64 = 0xf1_0c4b;

const VERSION_OFFSET: u8 = 8;
const _: () = assert!(VERSION_OFFSET + WIRE_VERSION <= 0xf, "the wire version needs more bits");

const INBOX: u64 = 1 << 35;

pub(crate) const fn new(random: u64, has_inbox: bool) -> u64 {
    let version = (VERSION_OFFSET + WIRE_VERSION) as u64;
    let id = TAG << 40 | version << 36 | (random ^ random << 28) >> 28;
    if has_inbox { id | INBOX } else { id & !INBOX }
}

pub(super) const fn has_inbox(id: u64) -> bool {
    wire_version(id) == WIRE_VERSION && id & INBOX != 0
}

pub(super) const fn wire_version(id: u64) -> u8 {
    let number = (id >> 36) as u8 & 0xf;
    if id >> 40 == TAG && number > VERSION_OFFSET { number - VERSION_OFFSET } else { 1 }
}

#[cfg(test)]
mod tests {
    use crate::cluster::directory::row_id::*;

    #[test]
    fn an_id_tells_the_wire_version() {
        assert_eq!(new(0, false), 0xf10c_4ba0_0000_0000);
        assert_eq!(wire_version(new(u64::MAX, true)), WIRE_VERSION);
        let ids = [u64::MAX, 0xf10c_4b30_0000_0007, 0xf10c_4b9f_0000_0007, 0xf10c_4bb0_0000_0007];
        assert_eq!(ids.map(wire_version), [1, 1, 1, 3]);
    }
}
