//! Fuzz target: splitting a stream into frames. The result must not depend on how the input is
//! chunked.
#![no_main]

use flock_actix::testing::decoders::{LIMITS, frames};
use flock_fuzz::{Feed, within};
use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| {
    let mut feed = Feed(bytes);
    let (how, seed) = (feed.byte(), feed.byte());
    let limit = LIMITS[usize::from(how & 1)];
    let mut stream = feed.0.to_vec();
    if how & 2 != 0 {
        // Pad the stream, so that it can hold a frame larger than the shared read buffer.
        stream.resize(stream.len() + 40_000, how);
    }
    // Decoded frames may take more memory than the stream. An empty frame has only four bytes in
    // the stream, but becomes a `Vec`.
    let room = 16 * stream.len() + (256 << 10);
    let most = if how & 4 == 0 { 1 + stream.len() / 8 } else { 70_000 };
    let cut = within(room, || frames(limit, Feed(&stream).pieces(seed, most)));
    assert!(
        cut == reference(limit, &stream),
        "wrong frames with pieces of up to {most} bytes and seed {seed}"
    );
});

/// The reference implementation: reads a length, then that many bytes.
fn reference(limit: usize, mut stream: &[u8]) -> (Vec<Vec<u8>>, Option<usize>) {
    let mut frames = Vec::new();
    while let Some((prefix, rest)) = stream.split_first_chunk() {
        let len = u32::from_le_bytes(*prefix) as usize;
        if len > limit {
            return (frames, Some(len));
        }
        let Some((frame, rest)) = rest.split_at_checked(len) else { break };
        frames.push(frame.to_vec());
        stream = rest;
    }
    (frames, None)
}
