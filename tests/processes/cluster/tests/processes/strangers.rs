//! Tests how a nest handles connections from clients that aren't nests.

use std::io::Write as _;
use std::net::TcpStream;
use std::time::Duration;

use flock_tests::{Nests, eventually, names, throughout};

use crate::NEST;
use crate::costs::memory;
use crate::time::PATIENCE;

#[test]
fn invalid_connections_neither_disturb_a_nest_nor_use_up_its_memory() {
    let birds = names(60);
    let mut nests = Nests::of(NEST, 2);
    nests.start("nest-0", &birds);
    let before = nests.all_answer(&birds, PATIENCE);
    let port = nests.nest("nest-0").address().to_owned();
    let lean = memory(nests.nest("nest-0"));

    let mute: Vec<_> = (0..100).map(|_| stranger(&port, &[])).collect();
    let rude: Vec<_> = (0..100).map(|seed| stranger(&port, &noise(seed))).collect();
    // A hello message that is shorter than its length field says.
    let short: Vec<_> =
        (0..20).map(|_| stranger(&port, b"\x40\0\0\0\x01\x01\x89\xa5magic\xa5fl")).collect();
    // A length of nearly 4 GiB, followed by 1 MiB of data.
    let huge = [&[0xfe, 0xff, 0xff, 0xff][..], &[1; 1 << 20]].concat();
    let huge: Vec<_> = (0..20).map(|_| stranger(&port, &huge)).collect();

    throughout(Duration::from_secs(2), || {
        let voices = nests.all_answer(&birds, PATIENCE);
        if voices == before { Ok(()) } else { Err("a bird was restarted") }
    });
    // Real nests can still join.
    nests.join_by("guest", vec![port.clone()], 1);
    nests.agree();
    nests.one_life_each(&birds, PATIENCE);
    drop((mute, rude, short, huge));
    nests.all_answer(&birds, PATIENCE);
    // Allow memory to grow by 32 MiB, because `nest-0` also needs memory for the nest that joined.
    if let (Some(lean), Some(now)) = (lean, memory(nests.nest("nest-0"))) {
        println!("{lean} KiB before, {now} KiB after");
        assert!(now < lean + 32 * 1024, "the memory grew from {lean} KiB to {now} KiB");
    }
}

#[test]
fn connections_that_send_nothing_are_closed() {
    use std::io::{ErrorKind, Read as _};

    let nests = Nests::of(NEST, 1);
    let port = nests.nest("nest-0").address();
    let mut mute: Vec<_> = (0..20).map(|_| stranger(port, &[])).collect();
    for stranger in &mute {
        stranger.set_nonblocking(true).expect("cannot set the socket to non-blocking");
    }
    eventually(PATIENCE, || {
        mute.retain_mut(|stranger| {
            matches!(stranger.read(&mut [0; 64]), Err(e) if e.kind() == ErrorKind::WouldBlock)
        });
        if mute.is_empty() {
            Ok(())
        } else {
            Err(format!("{} connections are still open", mute.len()))
        }
    });
}

/// Connects and sends these bytes. A failed write is ignored, because the nest may close the
/// connection early.
fn stranger(port: &str, bytes: &[u8]) -> TcpStream {
    let mut stream = TcpStream::connect(port).expect("cannot connect to the nest");
    stream.set_write_timeout(Some(Duration::from_millis(200))).expect("the time-out isn't zero");
    let _ = stream.write_all(bytes);
    stream
}

/// Pseudo-random bytes that depend only on the seed.
fn noise(seed: u64) -> Vec<u8> {
    let mut state = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1;
    let next = || {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        state.to_le_bytes()[3]
    };
    std::iter::repeat_with(next).take(500).collect()
}
