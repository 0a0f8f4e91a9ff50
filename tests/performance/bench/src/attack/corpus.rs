//! Malformed frames, derived from valid ones. Real nests never send such frames, and must not act
//! on them.
//!
//! Flipping a bit sometimes yields another valid frame. Those frames are excluded, because a nest
//! can't detect the change.

use flock_actix::testing::decoders::payload;
use flock_proto::wire::{Frame, Header, Ops, WIRE_VERSION, check_payload};
use flock_proto::{BirdName, DataFrame, Hlc, Joined, NestId, Registry, RegistryConfig, Rng, Time};
use flock_tests::counter_bird::One;
use flock_tests::samples::{ONE, ONE_BODY, TALLY, control_frames, data_frames};

use super::peer::{
    BARRED, FLOCK, HANDSHAKE, HELLO, Hello, Key, LOCK, REFUSE, UNLOCK, WELCOME, framed, lock,
};

const ACK: &[u8] = &[WIRE_VERSION, 199];

/// The maximum length of a frame, as `docs/internals/wire.md` specifies it.
const MAX_FRAME: u32 = 16 * 1024 * 1024 + 64 * 1024;

/// Frame lengths for which a nest must close the connection immediately.
pub(super) const BAD_LENGTHS: [u32; 3] = [MAX_FRAME + 1, 1 << 31, u32::MAX];

/// All truncations and all single-bit flips of the frame.
fn spoilt(frame: &[u8]) -> impl Iterator<Item = Vec<u8>> + '_ {
    let prefixes = (0..frame.len()).filter_map(|end| frame.get(..end).map(<[u8]>::to_vec));
    let flips = (0..frame.len() * 8).map(|bit| {
        let mut flipped = frame.to_vec();
        flipped[bit / 8] ^= 1 << (bit % 8);
        flipped
    });
    prefixes.chain(flips)
}

/// Hostile MessagePack values: false length fields, excessive nesting, and excessive size.
pub(crate) fn bombs() -> Vec<Vec<u8>> {
    let many = |mark: &[u8], inner: &[u8]| [mark, inner].concat();
    let mut bombs = vec![
        vec![0x91; 5000],
        [&[0x81, 0xa5][..], b"cards", &[0x91; 900]].concat(),
        many(&[0xdd, 0xff, 0xff, 0xff, 0xff], &[]),
        many(&[0xdf, 0xff, 0xff, 0xff, 0xff], &[]),
        many(&[0xdb, 0xff, 0xff, 0xff, 0xff], b"x"),
        many(&[0xc6, 0xff, 0xff, 0xff, 0xff], b"x"),
        many(&[0xc9, 0xff, 0xff, 0xff, 0xff, 1], b"x"),
        many(&[0xdd, 0, 0, 0x13, 0x88], &[0xc0; 5000]),
        [0xdd, 0, 0, 0x10, 0].repeat(1000),
        vec![0xc1; 64],
    ];
    // For each list or map field of the control frames, add values that claim a wrong length.
    for field in ["cards", "listing", "requests", "responses", "crashes", "ids", "granted", "up"] {
        for count in [&[0xdd, 0xff, 0xff, 0xff, 0xff][..], &[0xdd, 0, 1, 0, 0], &[0xdc, 0x20, 0]] {
            let name = [&[0xa0 | field.len() as u8], field.as_bytes()].concat();
            bombs.push([&[0x81][..], &name, count, &[0xc0; 600]].concat());
        }
    }
    for field in ["after", "vector", "seqs"] {
        let name = [&[0xa0 | field.len() as u8], field.as_bytes()].concat();
        bombs.push([&[0x81][..], &name, &[0xdf, 0xff, 0xff, 0xff, 0xff], &[1; 600]].concat());
    }
    bombs
}

/// Invalid names, including some that would disturb a terminal that prints them.
fn nasty_names() -> Vec<Vec<u8>> {
    let texts =
        ["", "\n", "two\nlines", "\u{1b}[2J\u{1b}[31mred", "\r\u{7}bell", "\u{9b}31m", "\u{0}"];
    let mut names: Vec<_> = texts.map(|text| text.as_bytes().to_vec()).into();
    names.extend([vec![b'x'; 256], vec![b'<'; 300], vec![0xff, 0xfe], vec![0xed, 0xa0, 0x80]]);
    names
}

fn text(bytes: &[u8]) -> Vec<u8> {
    let length = u16::try_from(bytes.len()).unwrap_or(u16::MAX).to_be_bytes();
    [&[0xda][..], &length, bytes].concat()
}

/// Malformed frames for a control link from the nest `me` to the nest `victim`.
pub(super) fn control(me: NestId, victim: NestId, seed: u64) -> Vec<Vec<u8>> {
    let header = Header { hops: 0, stamp: Hlc::at(Time::from_micros(1)), author: me, dest: victim };
    let good: Vec<_> = control_frames().iter().map(|frame| frame.encode(header)).collect();
    let mut frames: Vec<_> = good.iter().flat_map(|frame| spoilt(frame)).collect();
    let with_body = |kind: u8, body: &[u8]| {
        let mut frame = Frame::Goodbye(()).encode(header).to_vec();
        frame.truncate(flock_proto::wire::HEADER);
        frame[1] = kind;
        frame.extend_from_slice(body);
        frame
    };
    let kinds: Vec<u8> = good.iter().filter_map(|frame| frame.get(1).copied()).collect();
    for bomb in bombs() {
        frames.extend(kinds.iter().map(|kind| with_body(*kind, &bomb)));
    }
    // Unknown frame kinds, and kinds that don't belong on a control link.
    frames.extend((0..=255).map(|kind| with_body(kind, &[0xc0])));
    for kind in 0..=255 {
        frames.push(vec![WIRE_VERSION, kind]);
    }
    // A duplicate key, a trailing byte, and an empty frame.
    frames.push(with_body(22, b"\x82\xa3seq\x07\xa3seq\x08"));
    frames.push(with_body(22, b"\x81\xa3seq\x07\x00"));
    frames.push(with_body(15, b"\xc0\xc0"));
    frames.push(Vec::new());
    for name in nasty_names() {
        let life = [b"\x83\xa4name", &text(&name)[..], b"\xa5birth\x82\xa6origin\x07\xa3seq\x01"];
        frames.push(with_body(33, &[&life.concat(), &b"\xa5fence\x09"[..]].concat()));
    }
    frames.extend(noise(seed, 2000));
    frames.retain(|frame| is_bad_control(frame, me, victim));
    frames
}

/// Whether nest `victim` must reject this control frame when nest `me` sends it.
fn is_bad_control(frame: &[u8], me: NestId, victim: NestId) -> bool {
    if !matches!(frame, [WIRE_VERSION, 10..=99, ..]) {
        return true;
    }
    let Ok(header) = Header::decode(frame) else { return true };
    if header.hops == 0 && header.author != me {
        return true;
    }
    if header.dest != victim {
        // No nest has this id, so the frame can't be forwarded.
        return true;
    }
    match Frame::decode(frame) {
        Err(_) => true,
        Ok(Frame::Ops(Ops { delta, .. })) => {
            let mut scratch = Registry::new(NestId(1), RegistryConfig::default());
            matches!(scratch.join(&delta), Joined::Bad(_))
        }
        Ok(_) => false,
    }
}

/// Malformed frames for a data link from nest `me` to nest `victim`. `bird` names an existing bird.
pub(super) fn data(me: NestId, victim: NestId, bird: &str, seed: u64) -> Vec<Vec<u8>> {
    let good = data_frames(victim, me, bird);
    let mut frames: Vec<_> = good.iter().flat_map(|frame| spoilt(frame)).collect();
    for frame in &good {
        let Ok(DataFrame::Call(..)) = DataFrame::read(frame) else { continue };
        let head = frame.len() - ONE_BODY.len();
        let head = frame.get(..head).unwrap_or_default();
        frames.extend(bombs().iter().map(|bomb| [head, bomb].concat()));
        // The bird's name follows 64 bytes of fixed fields and a length byte.
        for name in nasty_names() {
            let fixed = head.get(..64).unwrap_or_default();
            let length = u8::try_from(name.len()).unwrap_or(u8::MAX);
            frames.push([fixed, &[length], &name, ONE_BODY].concat());
        }
    }
    frames.extend((0..=255).map(|kind| vec![WIRE_VERSION, kind]));
    frames.push(Vec::new());
    frames.extend(noise(seed, 2000));
    frames.retain(|frame| is_bad_data(frame));
    frames
}

fn is_bad_data(frame: &[u8]) -> bool {
    // An acknowledgement of bytes that were never sent would end the link.
    if frame.starts_with(ACK) {
        return false;
    }
    let Ok(DataFrame::Call(head, body)) = DataFrame::read(frame) else { return true };
    let is_call = head.species == TALLY && head.message == ONE && BirdName::new(head.name).is_ok();
    !is_call || payload::<One>(body).is_none()
}

/// Random bytes of different lengths. Half of them begin like a frame.
fn noise(seed: u64, pieces: usize) -> Vec<Vec<u8>> {
    let mut chance = Rng::new(seed);
    let mut piece = |n: usize| {
        let length = usize::try_from(chance.next_u64() % 200).unwrap_or(0);
        let bytes = std::iter::repeat_with(|| chance.next_u64().to_le_bytes()[0]).take(length);
        let mut bytes: Vec<u8> = bytes.collect();
        if n.is_multiple_of(2) && bytes.len() > 2 {
            bytes[0] = WIRE_VERSION;
            bytes[1] = bytes[1] % 190 + 10;
        }
        bytes
    };
    (0..pieces).map(&mut piece).collect()
}

/// Invalid opening messages for a new connection. Some use the right key but have another defect.
pub(super) fn first_words(key: Option<&Key>, seed: u64) -> anyhow::Result<Vec<Vec<u8>>> {
    let hello = Hello::good(77, "Control");
    let body = hello.frame().split_off(6);
    let plain = |kind: u8, body: &[u8]| framed(&[&[HANDSHAKE, kind], body].concat());
    let mut words = Vec::new();
    // Truncations and single-bit flips of valid opening messages.
    let mut whole = vec![hello.frame()];
    let other = Key::from(std::array::from_fn(|n| (n as u8).wrapping_mul(91) ^ 0x5c));
    let with = key.unwrap_or(&other);
    whole.push(lock(FLOCK, HANDSHAKE, with)?);
    whole.push(plain(UNLOCK, &[7; 48]));
    whole.push(plain(BARRED, &[1]));
    whole.push(plain(WELCOME, &body));
    whole.push(plain(REFUSE, b"\x83\xa4code\x01\xa3why\xa2no\xa5above\x00"));
    for frame in &whole {
        words.extend(spoilt(frame));
    }
    for length in
        [0, 1, 1023, 1024, 1025, MAX_FRAME - 1, MAX_FRAME, MAX_FRAME + 1, 1 << 31, u32::MAX]
    {
        words.push(length.to_le_bytes().to_vec());
        words.push([&length.to_le_bytes()[..], &[HANDSHAKE; 1100]].concat());
    }
    // Out-of-order messages: open the connection with a message that is only valid later.
    words.extend((0..=255).map(|kind| plain(kind, &body)));
    words.extend(bombs().iter().map(|bomb| plain(HELLO, &bomb[..bomb.len().min(1000)])));
    words.push(plain(HELLO, &[&body[..], &[0]].concat()));
    words.push(plain(HELLO, &[&[0x8d][..], &body[1..], b"\xa5nonce\x07"].concat()));
    for bad in bad_hellos(&hello) {
        words.push(bad.frame());
    }
    for name in nasty_names() {
        let mut at = Vec::new();
        for field in [&b"\xa4nest"[..], b"\xa7address", b"\xa5flock", b"\xa4link"] {
            if let Some(found) = body.windows(field.len()).position(|window| window == field) {
                at.push(found + field.len());
            }
        }
        for at in at {
            let after = at + 1 + usize::from(body[at] & 0x1f);
            let changed = [&body[..at], &text(&name), body.get(after..).unwrap_or_default()];
            words.push(plain(HELLO, &changed.concat()));
        }
    }
    // Handshakes with another key, flock name or protocol version.
    words.push(lock(FLOCK, HANDSHAKE, &other)?);
    words.push(lock("sparrows", HANDSHAKE, with)?);
    words.push(lock(FLOCK, HANDSHAKE + 1, with)?);
    // Send a valid first message, then continue without waiting for the nest's answer: either with
    // the same message again, or with a `Hello`.
    let good = lock(FLOCK, HANDSHAKE, with)?;
    words.push([&good[..], &good].concat());
    words.push([&good[..], &hello.frame()].concat());
    words.extend(noise(seed, 500));
    // Some mutated messages are still valid, so filter them out. Without a key, several mutations
    // of `Hello` are valid. With a key, only the unchanged message `good` is valid.
    words.retain(|word| key.is_some() || !is_good_hello(word));
    words.retain(|word| key.is_none() || *word != good);
    Ok(words)
}

fn bad_hellos(good: &Hello) -> Vec<Hello> {
    let and = |change: fn(&mut Hello)| {
        let mut bad = good.clone();
        change(&mut bad);
        bad
    };
    vec![
        and(|hello| hello.magic = "flick".into()),
        and(|hello| hello.flock = "sparrows".into()),
        and(|hello| hello.flock = "<b>sparrows</b>\n\u{1b}[2J".into()),
        and(|hello| (hello.min, hello.max) = (WIRE_VERSION + 1, 9)),
        and(|hello| hello.clock = Hlc(0)),
        and(|hello| hello.clock = Hlc(u64::MAX)),
        and(|hello| hello.link = "\u{1b}]0;title\u{7}".into()),
        and(|hello| hello.nest = "x".repeat(300)),
        // These names belong to running nests, so the handshake must be refused.
        and(|hello| hello.nest = "nest-0".into()),
        and(|hello| hello.nest = "nest-1".into()),
        and(|hello| hello.nest = "nest-2".into()),
    ]
}

/// Whether a nest without a key could accept a connection with this first message.
fn is_good_hello(word: &[u8]) -> bool {
    let Some((length, frame)) = word.split_first_chunk() else { return false };
    let frame = frame.get(..u32::from_le_bytes(*length) as usize);
    let Some([HANDSHAKE, HELLO, body @ ..]) = frame else { return false };
    // `rmp_serde` would overflow the stack with deeply nested input, so check the depth first.
    check_payload(body).is_ok()
        && rmp_serde::from_slice::<Hello>(body).is_ok_and(|hello| {
            hello.magic == "flock" && hello.flock == FLOCK && !hello.nest.starts_with("nest-")
        })
}

/// Whether these recorded bytes begin like the first message of an encrypted handshake.
pub(super) const fn is_lock(bytes: &[u8]) -> bool {
    matches!(bytes, [50, 0, 0, 0, HANDSHAKE, LOCK, ..])
}

#[cfg(test)]
mod tests {
    use super::*;

    const ME: NestId = NestId(0x0666_0000_0000_0001);
    const VICTIM: NestId = NestId(0x0199_0000_1234_5678);

    #[test]
    fn valid_frames_are_not_bad_and_there_are_bad_frames_of_each_kind() {
        let header = Header { hops: 0, stamp: Hlc(1), author: ME, dest: VICTIM };
        let bad = control(ME, VICTIM, 1);
        for frame in control_frames() {
            let good = frame.encode(header);
            assert!(!is_bad_control(&good, ME, VICTIM), "{frame:?}");
            assert!(bad.iter().filter(|bad| bad.get(1) == good.get(1)).count() > 100);
        }
        let bad = data(ME, VICTIM, "robin", 1);
        assert!(data_frames(VICTIM, ME, "robin").iter().take(2).all(|good| !is_bad_data(good)));
        for kind in [100, 101, 102, 105, 106] {
            assert!(bad.iter().filter(|bad| bad.get(1) == Some(&kind)).count() > 100);
        }
    }

    #[test]
    fn no_first_message_is_a_valid_hello() {
        for key in [None, Some(&[0x5a; 32])] {
            let words = first_words(key, 1).expect("the key is valid");
            assert!(words.len() > 3000, "{}", words.len());
            assert!(key.is_some() || !words.contains(&Hello::good(77, "Control").frame()));
        }
    }
}
