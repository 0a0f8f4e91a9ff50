//! Fuzz target: the handshake of an encrypted connection, in which nests prove that they have the
//! flock's key.
#![no_main]

use std::sync::OnceLock;

use flock_actix::testing::decoders::{SealedLink, knock};
use flock_fuzz::{key, within};
use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| {
    static LINK: OnceLock<SealedLink> = OnceLock::new();
    let link = LINK.get_or_init(|| SealedLink::new(key()).expect("the system has no randomness"));
    let Some(written) = within(bytes.len() * 2 + 1024, || knock(bytes)) else { return };
    assert_eq!(written, bytes, "each message must have only one encoding");
    if let [_, 4, first @ ..] = bytes {
        let room = 16 << 10;
        assert!(
            !within(room, || link.opens(first)),
            "a first message was accepted that wasn't made with the key"
        );
    }
});
