use std::cell::{Cell, RefCell};

use crate::cluster::security::noise::tests::{handshake, ring, sessions};
use crate::cluster::security::noise_record::*;
use crate::cluster::security::secure_stream::{Opener, Sealer};

/// Encrypts these bytes. Returns the records.
fn sealed(sealer: &mut Sealer, mut bytes: &[u8]) -> Vec<Vec<u8>> {
    let mut records = Vec::new();
    while !bytes.is_empty() {
        let wire = RefCell::new(Vec::new());
        let n = sealer.try_write(bytes, |some| {
            wire.borrow_mut().extend_from_slice(some);
            Ok(some.len())
        });
        bytes = &bytes[n.unwrap()..];
        records.push(wire.into_inner());
    }
    records
}

/// Decrypts a stream that arrives in pieces of `piece` bytes. Returns the plaintext, and how the
/// stream ended.
fn opened(opener: &mut Opener, wire: &[u8], piece: usize) -> (Vec<u8>, io::Result<()>) {
    let (wire, mut plain) = (Cell::new(wire), BytesMut::new());
    let read = |into: &mut BytesMut| {
        let (now, later) = wire.get().split_at(piece.min(wire.get().len()));
        into.extend_from_slice(now);
        wire.set(later);
        Ok(now.len())
    };
    loop {
        match opener.try_read(&mut plain, read) {
            Ok(0) => return (plain.to_vec(), Ok(())),
            Ok(_) => {}
            Err(e) => return (plain.to_vec(), Err(e)),
        }
    }
}

fn bytes(n: usize) -> Vec<u8> {
    (0..n).map(|i| (i * 31 % 251) as u8).collect()
}

#[test]
fn encrypted_bytes_are_unreadable_and_can_be_decrypted_in_any_pieces() {
    for piece in [1, 1000, 70_000, 1 << 20] {
        let (mut one, mut other) = sessions();
        other.opener.allow_full_records();
        let plain = if piece == 1 { bytes(5000) } else { bytes(300_000) };
        let wire = sealed(&mut one.sealer, &plain).concat();
        assert!(!wire.windows(8).any(|some| some == &plain[..8] || some == &plain[3000..3008]));
        let (came, end) = opened(&mut other.opener, &wire, piece);
        assert!(end.is_ok() && came == plain, "in pieces of {piece}");
        let back = sealed(&mut other.sealer, b"and back").concat();
        assert_eq!(opened(&mut one.opener, &back, piece).0, b"and back");
    }
}

#[test]
fn a_write_becomes_as_few_records_as_possible() {
    for (flush, records) in [(1, 1), (MAX_PLAIN, 1), (MAX_PLAIN + 1, 2), (10 * MAX_PLAIN, 10)] {
        let (mut one, _) = sessions();
        let wire = sealed(&mut one.sealer, &bytes(flush));
        assert_eq!(wire.len(), records);
        assert!(wire.iter().all(|record| record.len() <= HEAD + MAX_RECORD));
    }
}

#[test]
fn a_flipped_bit_is_an_error_and_lets_nothing_of_its_record_through() {
    let plain = bytes(40);
    for bit in HEAD * 8..(HEAD + plain.len() + TAG) * 8 {
        let (mut one, mut other) = sessions();
        let mut wire = sealed(&mut one.sealer, &plain).concat();
        wire[bit / 8] ^= 1 << (bit % 8);
        let (came, end) = opened(&mut other.opener, &wire, 1000);
        assert_eq!(end.unwrap_err().kind(), io::ErrorKind::InvalidData, "bit {bit}");
        assert!(came.is_empty(), "bit {bit}");
    }
}

#[test]
fn a_changed_length_decrypts_nothing() {
    for bit in 0..HEAD * 8 {
        let (mut one, mut other) = sessions();
        other.opener.allow_full_records();
        let mut wire = sealed(&mut one.sealer, &bytes(40)).concat();
        wire[bit / 8] ^= 1 << (bit % 8);
        wire.extend(sealed(&mut one.sealer, &bytes(40)).concat());
        assert!(opened(&mut other.opener, &wire, 1000).0.is_empty(), "bit {bit}");
    }
}

#[test]
fn a_truncated_record_decrypts_nothing() {
    let whole = HEAD + 40 + TAG;
    for length in 0..whole {
        let (mut one, mut other) = sessions();
        let wire = sealed(&mut one.sealer, &bytes(40)).concat();
        assert!(opened(&mut other.opener, &wire[..length], 1000).0.is_empty());
    }
}

#[test]
fn a_repeated_missing_or_reordered_record_is_an_error() {
    for order in [&[0, 0][..], &[1], &[0, 2], &[1, 0], &[0, 1, 0]] {
        let (mut one, mut other) = sessions();
        let records: Vec<_> =
            [b"0", b"1", b"2"].map(|text| sealed(&mut one.sealer, text).concat()).into();
        let wire: Vec<u8> = order.iter().flat_map(|n| records[*n].clone()).collect();
        let (came, end) = opened(&mut other.opener, &wire, 1000);
        assert_eq!(end.unwrap_err().kind(), io::ErrorKind::InvalidData, "{order:?}");
        assert!(b"01".starts_with(&came), "{order:?}");
    }
}

#[test]
fn a_record_of_another_link_or_direction_is_rejected() {
    let (mut one, mut other) = sessions();
    let (mut stranger, _) = sessions();
    let foreign = sealed(&mut stranger.sealer, b"hello").concat();
    assert!(opened(&mut other.opener, &foreign, 1000).1.is_err());
    let mirrored = sealed(&mut one.sealer, b"hello").concat();
    assert!(opened(&mut one.opener, &mirrored, 1000).1.is_err());
}

#[test]
fn a_long_record_from_an_unauthenticated_peer_is_refused_by_its_length() {
    let (_, mut other) = sessions();
    let length = (PREFIX + MAX_HELLO + TAG + 1) as u16;
    let end = opened(&mut other.opener, &length.to_le_bytes(), 1000).1;
    assert_eq!(end.unwrap_err().kind(), io::ErrorKind::InvalidData);
    assert!(other.opener.sealed.capacity() < 4096);
}

#[test]
fn an_empty_record_is_an_error_and_not_the_end() {
    let (one, other) = handshake(&ring(&[1]), &ring(&[1]), "canaries").unwrap();
    let mut wire = Vec::new();
    Records { ciphers: one, sent: 0, received: 0, limit: 0 }.encrypt(&[], &mut wire).unwrap();
    assert!(opened(&mut session(other).opener, &wire, 1000).1.is_err());
}

#[test]
fn bytes_count_as_sent_once_their_record_is_sent() {
    let (mut one, mut other) = sessions();
    let (room, wire) = (Cell::new(10), RefCell::new(Vec::new()));
    let write = |some: &[u8]| match room.replace(0) {
        0 => Err(io::Error::from(io::ErrorKind::WouldBlock)),
        n => {
            let n = n.min(some.len());
            wire.borrow_mut().extend_from_slice(&some[..n]);
            Ok(n)
        }
    };
    let blocked = one.sealer.try_write(b"some", write).unwrap_err();
    assert_eq!(blocked.kind(), io::ErrorKind::WouldBlock);
    // The record for `some` is only partly written. The next call finishes that record and does
    // nothing else. So it returns 4, even though it is passed more bytes.
    room.set(1000);
    assert_eq!(one.sealer.try_write(b"some and more", write).unwrap(), 4);
    room.set(1000);
    assert_eq!(one.sealer.try_write(b" and more", write).unwrap(), 9);
    let wire = wire.borrow().clone();
    assert_eq!(opened(&mut other.opener, &wire, 7).0, b"some and more");
}

#[test]
fn a_complete_record_is_readable_without_the_network() {
    for missing in [0, 1] {
        let (mut one, mut other) = sessions();
        let wire = [sealed(&mut one.sealer, b"0"), sealed(&mut one.sealer, b"1")].concat().concat();
        let (mut plain, arrived) = (BytesMut::new(), Cell::new(&wire[..wire.len() - missing]));
        let read = |into: &mut BytesMut| match arrived.take() {
            [] => Err(io::Error::from(io::ErrorKind::WouldBlock)),
            some => {
                into.extend_from_slice(some);
                Ok(some.len())
            }
        };
        assert_eq!(other.opener.try_read(&mut plain, read).unwrap(), 1);
        assert_eq!(other.opener.try_read(&mut plain, read).is_ok(), missing == 0);
    }
}
