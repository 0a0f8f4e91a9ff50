//! Tests of the binary format: golden bytes, sizes, and truncated or corrupted input.

use crate::Rng;
use crate::registry::tests::*;

fn batch(birds: u64) -> Registry {
    batch_of(1, birds)
}

fn batch_of(id: u64, birds: u64) -> Registry {
    let mut nest = logging(id, 10_000);
    for i in 0..birds {
        let (name, hlc) = (name(&format!("a-name-of-24-bytes-{i:05}")), Hlc::at(at(i)));
        nest.start(&name, SpeciesId::of("counter"), &[7; 32], u64::MAX - i, hlc);
    }
    nest
}

fn at(i: u64) -> crate::Time {
    crate::Time::from_micros(1_750_000_000_000_000 + i * 300)
}

/// Returns a registry whose delta contains every kind of operation.
fn mixed() -> Registry {
    let (mut a, mut b) = (registry(0xaaaa), registry(0xbbbb));
    for i in 0..4 {
        a.start(&name(&format!("bird-{i}")), SpeciesId(5), b"xyz", 300 + i, Hlc(4096 + i));
    }
    sync(&a, &mut b);
    b.overwrite(
        &name("bird-1"),
        Hlc(9000),
        Some(crate::Halt::Grounded(Grounding { reason: "ow".into(), crashes: 3 })),
    );
    b.end(&name("bird-2"), Fence(0x0102_0304_0506_0708));
    b.remove(&name("bird-3"), Cause::Stopped);
    sync(&b, &mut a);
    a
}

#[test]
fn the_binary_format_of_deltas_does_not_change() {
    let a = mixed();
    let hex = |bytes: &[u8]| bytes.iter().map(|b| format!("{b:02x}")).collect::<String>();
    let delta = a.delta_since(&Vector::new()).unwrap();
    assert_eq!(hex(&delta.0), include_str!("golden_delta.hex").trim());
    let own = a.delta_of_mine(0).unwrap();
    assert_eq!(hex(&own.0), include_str!("golden_own.hex").trim());
    let mut c = registry(3);
    applied(c.join(&delta));
    assert_eq!(state(&c), state(&a));
}

#[test]
fn the_binary_format_of_comparisons_does_not_change() {
    let mut a = mixed();
    a.config.fan_out = 4;
    // One nest starts a bird and another removes it. Replica D receives only the removal, so it
    // keeps a tombstone. The first message of D's comparison contains that tombstone.
    let mut third = registry(0xcccc);
    start(&mut third, "wren", 1);
    let mut b = registry(0xbbbb);
    sync(&third, &mut b);
    b.remove(&name("wren"), Cause::Stopped).unwrap();
    let removal = b.delta_of_mine(0).unwrap();
    let mut d = registry(0xdddd);
    applied(d.join(&removal));
    d.config.fan_out = 2;
    let hex = |bytes: &[u8]| bytes.iter().map(|b| format!("{b:02x}")).collect::<String>();
    let lines = [
        hex(&d.opening(false, false).items),
        hex(&a.opening(false, false).items),
        hex(&a.ranges(&all_records()).unwrap()[0].items),
        hex(&wanted_of(&a).items),
    ];
    assert_eq!(lines.join("\n"), include_str!("golden_ranges.hex").trim());
}

/// Returns a comparison request to `nest` from a peer that lacks one of its birds.
fn wanted_of(nest: &Registry) -> RangesWanted {
    let mut other = registry(3);
    copy(nest, &mut other);
    other.remove(&name("bird-0"), Cause::Stopped).unwrap();
    match other.compare(nest.me, &nest.opening(false, false)) {
        Compared::Going(_, Some(wanted)) => wanted,
        other => panic!("{other:?}"),
    }
}

#[test]
fn an_unknown_field_survives_each_nest_that_passes_on_or_rewrites_its_record() {
    let (mut later, mut relay, mut third) = (registry(1), registry(2), registry(3));
    let robin = name("robin");
    let args = crate::with_labels("args".into(), &["gpu".into()]).with_field(200, Some(b"news"));
    later.start_at(robin.hash64(), &robin, SpeciesId(5), args.borrowed(), StartedBy::Call, Hlc(1));
    sync(&later, &mut relay);
    relay.overwrite(&robin, Hlc(2), Some(crate::Halt::Stopping));
    let record = relay.winner(&robin).unwrap();
    relay.change_needs(record.clone(), record.args.with_store());
    sync(&relay, &mut third);
    copy(&third, &mut later);
    let record = later.winner(&robin).unwrap();
    assert_eq!((record.dot.origin, &record.args), (NestId(2), &args.with_store()));
    assert!(record.args.borrowed().fields.windows(4).any(|value| value == b"news"));
    assert_eq!(record.needs().labels().collect::<Vec<_>>(), ["gpu"]);
}

#[test]
fn a_start_in_a_batch_takes_at_most_80_bytes() {
    let delta = batch(1000).delta_since(&Vector::new()).unwrap();
    assert!(!delta.more());
    assert!(delta.len() <= 80 * 1000, "{} bytes each", delta.len() / 1000);
}

#[test]
fn messages_are_serialized_with_field_names() {
    let delta = mixed().delta_since(&Vector::new()).unwrap();
    let bytes = rmp_serde::to_vec_named(&delta).unwrap();
    assert_eq!(rmp_serde::from_slice::<Delta>(&bytes).unwrap(), delta);
    assert!(bytes.len() < delta.len() + 8);
    let opening = mixed().opening(false, false);
    let bytes = rmp_serde::to_vec_named(&opening).unwrap();
    assert_eq!(rmp_serde::from_slice::<Ranges>(&bytes).unwrap(), opening);
}

#[test]
fn a_truncated_delta_is_rejected_and_changes_nothing() {
    let whole = mixed().delta_since(&Vector::new()).unwrap();
    for len in 0..whole.len() {
        let mut nest = registry(7);
        let delta = Delta(whole.0.slice(..len));
        assert!(matches!(nest.join(&delta), Joined::Bad(_)), "{len}");
        assert_eq!(state(&nest), state(&registry(7)));
    }
}

#[test]
fn a_long_delta_is_joined_or_rejected_as_a_whole() {
    const BIRDS: usize = 2048;
    let mut issuer = logging(3, 2 * BIRDS);
    for bird in 0..BIRDS {
        start(&mut issuer, &format!("bird-{bird}"), 9 + bird as u64);
        if bird % 5 == 4 {
            issuer.remove(&name(&format!("bird-{}", bird - 1)), Cause::Stopped).unwrap();
            issuer.overwrite(&name(&format!("bird-{bird}")), Hlc(9_000), None).unwrap();
        }
    }
    let whole = issuer.delta_of_mine(0).unwrap();
    assert!(!whole.more() && whole.upto(NestId(3)) > BIRDS as u64);
    let mut nest = registry(7);
    let cut = Delta(whole.0.slice(..whole.len() - 1));
    assert!(matches!(nest.join(&cut), Joined::Bad(_)));
    assert_eq!(state(&nest), state(&registry(7)));
    assert_eq!(applied(nest.join(&whole)).len(), issuer.len());
    assert_eq!(state(&nest), state(&issuer));
}

#[test]
fn operations_attributed_to_this_nest_that_it_never_issued_are_rejected() {
    let delta = mixed().delta_since(&Vector::new()).unwrap();
    let mut nest = registry(0xaaaa);
    assert_eq!(nest.join(&delta), Joined::Bad(DecodeError::Forged));
    assert_eq!(compared(&mut nest, &mixed().opening(false, false)), DecodeError::Forged);
    let mut nest = registry(3);
    let Compared::Going(..) = nest.compare(NestId(9), &mixed().opening(false, false)) else {
        panic!()
    };
    // The first message of this comparison was valid. The next one contains forged records under
    // the ID of `nest`.
    let mut liar = registry(9);
    applied(liar.join(&batch_of(3, 5).delta_since(&Vector::new()).unwrap()));
    let told = liar.ranges(&all_records()).unwrap();
    assert_eq!(compared(&mut nest, &told[0]), DecodeError::Forged);
}

fn compared(nest: &mut Registry, told: &Ranges) -> DecodeError {
    match nest.compare(NestId(9), told) {
        Compared::Bad(error) => error,
        other => panic!("{other:?}"),
    }
}

fn all_records() -> RangesWanted {
    let mut blob = codec::Writer::default();
    blob.range(&(0..=u64::MAX), false);
    RangesWanted { number: 1, items: blob.finish(0).into() }
}

#[test]
fn broken_and_random_bytes_never_panic() {
    let (whole, opening) =
        (mixed().delta_since(&Vector::new()).unwrap(), mixed().opening(false, false));
    let (told, asked) = (mixed().ranges(&all_records()).unwrap(), all_records());
    for seed in 0..3000 {
        let mut rng = Rng::new(seed);
        let mut nest = registry(7);
        start(&mut nest, "bird-1", 1);
        let blobs = [&whole.0, &opening.items, &told[0].items, &asked.items];
        let [ops, parts, records, asked] = blobs.map(|blob| broken(&mut rng, blob));
        let before = state(&nest);
        if matches!(nest.join(&Delta(ops)), Joined::Bad(_)) {
            assert_eq!(state(&nest), before);
        }
        let before = state(&nest);
        for told in [Ranges { items: parts, ..opening.clone() }, opening.clone()] {
            if matches!(nest.compare(NestId(9), &told), Compared::Bad(_)) {
                assert_eq!(state(&nest), before);
            }
        }
        let before = state(&nest);
        let told = Ranges { items: records, ..told[0].clone() };
        if matches!(nest.compare(NestId(9), &told), Compared::Bad(_)) {
            assert_eq!(state(&nest), before);
        }
        let _ = nest.ranges(&RangesWanted { number: 1, items: asked });
        // The registry must still work after any input.
        nest.delta_since(&Vector::new());
        nest.ranges_wanted();
        start(&mut nest, "wren", 2);
        assert!(nest.winner(&name("wren")).is_some());
    }
}

/// Returns a randomly corrupted copy of the bytes, or entirely random bytes.
fn broken(rng: &mut Rng, blob: &[u8]) -> bytes::Bytes {
    let mut bytes = blob.to_vec();
    for _ in 0..=rng.below(4) {
        let at = rng.below(bytes.len() as u64) as usize;
        match rng.below(3) {
            0 => bytes[at] = rng.next_u64() as u8,
            1 => bytes[at] ^= 1 << rng.below(8),
            _ => bytes.insert(at, 0xff),
        }
    }
    if rng.one_in(4) {
        bytes = (0..rng.below(64)).map(|_| rng.next_u64() as u8).collect();
        bytes.splice(0..0, [1, 0]);
    }
    bytes.into()
}

#[test]
fn huge_lengths_and_counts_are_rejected_before_memory_is_reserved() {
    let huge = [0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x7f];
    // A version, flags, and then a table of nests that claims to have a huge number of entries.
    let mut tables = vec![2, 0];
    tables.extend(huge);
    // `head` is a valid start of a message: one nest, no species, and a timestamp. `covers`
    // continues with an item that claims to replace a huge number of records. `spans` continues
    // with a huge span count.
    let head = [&[2, 0, 1, 9, 0, 0, 0, 0, 0, 0, 0, 0][..], &[0; 8]].concat();
    let mut covers = head.clone();
    covers.extend([1, 0, 0, 1, 0b100_1001]);
    covers.extend(huge);
    let mut spans = head;
    spans.extend(huge);
    for ops in [tables, covers, spans] {
        let delta = Delta(ops.into());
        assert_eq!(registry(7).join(&delta), Joined::Bad(DecodeError::Short));
    }
}
