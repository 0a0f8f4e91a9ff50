//! Fuzz target: control frames of all kinds.
#![no_main]

use flock_fuzz::within;
use flock_proto::wire::{Frame, Header, MAX_HOPS};
use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| {
    let passed = Header::pass_on(bytes);
    assert!(passed.is_none_or(|frame| frame[3] <= MAX_HOPS && frame[4..] == bytes[4..]));
    // The memory limit grows with the input, because one byte may decode to an 8-byte number. The
    // limit includes another 3 MiB for lists: they can be three levels deep, and by default serde
    // preallocates up to 1 MiB per list.
    let read = within(64 * bytes.len() + (3 << 20) + (64 << 10), || Frame::decode(bytes));
    let (Ok(header), Ok(frame)) = (Header::decode(bytes), read) else { return };
    let written = frame.encode(header);
    assert_eq!(written[..2], bytes[..2]);
    assert_eq!(Header::decode(&written), Ok(header));
    assert_eq!(Frame::decode(&written), Ok(frame));
});
