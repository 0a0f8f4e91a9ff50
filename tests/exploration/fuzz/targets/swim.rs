//! Fuzz target: SWIM packets, as they are contained in frames.
#![no_main]

use flock_fuzz::within;
use flock_proto::sim::reread_swim;
use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| {
    let room = 4 * bytes.len() + (64 << 10);
    // Each packet has only one encoding, so encoding it again must give the same bytes.
    assert!(within(room, || reread_swim(bytes)).is_none_or(|again| again == bytes));
});
