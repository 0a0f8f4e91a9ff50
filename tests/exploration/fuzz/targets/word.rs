//! Fuzz target: the handshake messages hello, welcome and refusal.
#![no_main]

use flock_actix::testing::decoders::word;
use flock_fuzz::within;
use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| {
    // The decoder reads at most 1 KiB of input, and may allocate 8 bytes per byte read. Allow
    // another 4 KiB for an error message, which may quote the input.
    let Some(written) = within(8 * bytes.len().min(1024) + (4 << 10), || word(bytes)) else {
        return;
    };
    assert_eq!(written[..2], bytes[..2]);
    assert!(bytes.len() <= 1024, "a message of more than 1 KiB was accepted");
    assert_eq!(word(&written), Some(written));
});
