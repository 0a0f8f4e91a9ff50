//! How a nest of the released build handles unknown control frames and unknown values in registry
//! messages. `docs/internals/wire.md` explains what this means for later builds.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use flock_proto::wire::{Frame, FrameError, HEADER, Header, MAX_HOPS, Ops, WIRE_VERSION};
use flock_proto::{
    BirdName, CallKind, Cause, Config, DataFrame, Delta, Effect, HeadError, Hlc, Input, Joined, Me,
    Nest, NestId, NestName, Peer, Registry, RegistryConfig, SpeciesId, Time, hash64,
};
use serde_json::{Value, json};

const ONE: NestId = NestId(0xaaaa);
const OTHER: NestId = NestId(0xbbbb);
/// A frame kind that the released build doesn't know.
const UNKNOWN: u8 = 77;

/// The core of a nest, with links to the nests `ONE` and `OTHER`.
struct Core {
    nest: Nest,
    now: Time,
}

impl Core {
    fn new() -> Self {
        let now = Time::from_micros(1_700_000_000_000_000);
        let name = |text: &str| NestName::new(text).expect("the name is valid");
        let me = Me {
            name: name("nest"),
            address: "here".into(),
            weight: 1,
            species: [SpeciesId(5)].into(),
            fenced: BTreeSet::new(),
            seeds: Vec::new(),
        };
        let mut nest = Nest::new(me, Config::default(), 7, now);
        for (id, text) in [(ONE, "one"), (OTHER, "other")] {
            let peer = Peer { id, name: name(text), address: text.into() };
            nest.handle(now, Input::LinkOpened { peer, dialled: None });
        }
        nest.drain().for_each(drop);
        Self { nest, now }
    }

    /// Feeds the core a frame from `ONE`. Returns the frames sent in the next 300 ms, with their
    /// recipients.
    fn on_frame(&mut self, frame: &[u8]) -> Vec<(NestId, Bytes)> {
        let input = Input::Frame { from: ONE, frame: Bytes::copy_from_slice(frame) };
        self.nest.handle(self.now, input);
        let end = self.now + Duration::from_millis(300);
        while self.nest.deadline() <= end {
            self.now = self.nest.deadline().max(self.now);
            self.nest.handle(self.now, Input::Tick);
        }
        let sent = self.nest.drain().filter_map(|effect| match effect {
            Effect::Send { to, frame } => Some((to, frame)),
            _ => None,
        });
        sent.collect()
    }
}

/// A control frame from `ONE`.
fn frame(kind: u8, dest: NestId, body: &[u8]) -> Vec<u8> {
    let mut frame = vec![WIRE_VERSION, kind, 0, 0];
    for word in [Hlc::at(Time::from_micros(1_700_000_000_000_000)).0, ONE.0, dest.0] {
        frame.extend_from_slice(&word.to_le_bytes());
    }
    frame.extend_from_slice(body);
    frame
}

fn packed(body: &Value) -> Vec<u8> {
    rmp_serde::to_vec_named(body).expect("the value can be encoded")
}

fn card(version: u64) -> Value {
    json!({
        "id": 0xcccc, "name": "third", "address": "third", "state": "Up", "weight": 1, "unlinked": [],
        "left": false, "renewed": false, "version": version,
    })
}

#[test]
fn a_control_frame_of_an_unknown_kind_is_skipped_and_counted() {
    let mut core = Core::new();
    let me = core.nest.id();
    core.on_frame(&frame(UNKNOWN, me, b"\xc1 no MessagePack"));
    let counters = core.nest.counters();
    assert_eq!((counters.unknown_frames, counters.bad_frames), (1, 0));
}

#[test]
fn a_control_frame_of_an_unknown_kind_is_forwarded_with_one_more_hop() {
    let mut core = Core::new();
    let mut sent = frame(UNKNOWN, OTHER, b"\xc1 no MessagePack");
    // Set all flags, including those that the released build doesn't know.
    sent[2] = 0xff;
    let passed = core.on_frame(&sent);
    sent[3] = 1;
    assert!(passed.contains(&(OTHER, sent.clone().into())), "{passed:?}");
    sent[3] = MAX_HOPS;
    let passed = core.on_frame(&sent);
    assert!(
        passed.iter().all(|(_, frame)| frame[1] != UNKNOWN),
        "the frame was forwarded too often"
    );
}

#[test]
fn a_card_is_forwarded_without_unknown_fields_and_the_complete_card_is_then_ignored() {
    let complete = |version| {
        let mut card = card(version);
        card["news"] = json!("what a later build says of itself");
        card
    };
    let cards_of = |sent: Vec<(NestId, Bytes)>| -> Vec<Value> {
        let rosters = sent.into_iter().filter(|(to, frame)| *to == OTHER && frame[1] == 12);
        let cards = rosters.flat_map(|(_, frame)| {
            let body: Value = rmp_serde::from_slice(&frame[HEADER..]).expect("the value is a map");
            body["cards"].as_array().cloned().unwrap_or_default()
        });
        cards.filter(|card| card["id"] == 0xcccc).collect()
    };
    let mut core = Core::new();
    let me = core.nest.id();
    let roster = |card: Value| frame(12, me, &packed(&json!({ "cards": [card] })));
    let passed = cards_of(core.on_frame(&roster(complete(3))));
    assert_eq!(passed, [card(3)]);
    // A card is a member's versioned metadata. The released build forwarded the card above without
    // the unknown field `news`, but kept the version number. If a second nest receives this
    // stripped card first, it ignores the complete card, because the versions are equal.
    let mut next = Core::new();
    let me = next.nest.id();
    let roster = |card: &Value| frame(12, me, &packed(&json!({ "cards": [card] })));
    next.on_frame(&roster(&passed[0]));
    assert_eq!(cards_of(next.on_frame(&roster(&complete(3)))), [Value::Null; 0]);
    assert_eq!(cards_of(next.on_frame(&roster(&complete(4)))), [card(4)]);
}

#[test]
fn an_unknown_field_is_ignored_and_an_unknown_variant_invalidates_the_frame() {
    let seal = json!({
        "view": 7, "seq": 1, "known": 2, "vector": null, "wanted": false, "listing": [], "parts": 0,
        "news": [1, { "of": "any form" }],
    });
    assert!(matches!(Frame::decode(&frame(30, ONE, &packed(&seal))), Ok(Frame::Seal(_))));

    let mut odd = card(3);
    odd["state"] = json!("Resting");
    let mut core = Core::new();
    let me = core.nest.id();
    core.on_frame(&frame(12, me, &packed(&json!({ "cards": [card(3), odd] }))));
    assert_eq!(core.nest.counters().bad_frames, 1);
    assert_eq!(
        core.nest.acquaintances(),
        Core::new().nest.acquaintances(),
        "the valid card must be dropped with the invalid one"
    );

    let request = |wish: Value| {
        json!({
            "origin": 7, "hops": 0, "known": 0, "oldest": 0, "requests": [{
                "id": 1, "name": "robin", "wish": wish, "token": 2, "again": false,
                "remaining": { "secs": 1, "nanos": 0 },
            }],
        })
    };
    let read = |wish| Frame::decode(&frame(42, ONE, &packed(&request(wish))));
    assert!(matches!(read(json!("Stop")), Ok(Frame::Requests(_))));
    assert!(matches!(read(json!("Rename")), Err(FrameError::Body(_))));
}

#[test]
fn a_missing_field_invalidates_the_frame_unless_it_was_added_before_the_release() {
    let whole = json!({
        "view": 7, "seq": 1, "known": 2, "vector": null, "wanted": false, "listing": [], "parts": 0,
    });
    for (field, may_be_missing) in [
        ("view", false),
        ("seq", false),
        ("known", false),
        ("vector", true),
        ("wanted", false),
        ("listing", false),
        ("parts", true),
    ] {
        let mut seal = whole.clone();
        seal.as_object_mut().expect("the value is a map").remove(field);
        let read = Frame::decode(&frame(30, ONE, &packed(&seal)));
        assert_eq!(read.is_ok(), may_be_missing, "{field}: {read:?}");
    }
}

fn bird(text: &str) -> BirdName {
    BirdName::new(text).expect("the name is valid")
}

/// The encoded operations, with one byte changed.
fn changed(delta: &Delta, at: usize, change: impl Fn(u8) -> u8) -> Delta {
    let mut bytes = rmp_serde::from_slice::<serde_bytes::ByteBuf>(
        &rmp_serde::to_vec(delta).expect("the operations are encoded as bytes"),
    );
    let bytes = bytes.as_mut().expect("the operations are encoded as bytes");
    bytes[at] = change(bytes[at]);
    rmp_serde::from_slice(&rmp_serde::to_vec(bytes).expect("the operations are encoded as bytes"))
        .expect("the operations are encoded as bytes")
}

#[test]
fn operations_with_an_unknown_flag_are_rejected_completely() {
    let mut author = Registry::new(ONE, RegistryConfig::default());
    for (n, name) in ["robin", "wren"].into_iter().enumerate() {
        author.start(&bird(name), SpeciesId(5), b"", n as u64, Hlc(4096));
    }
    author.remove(&bird("robin"), Cause::Stopped);
    let delta = author.take_delta().expect("there are new operations");
    let joined = |delta: &Delta| {
        let mut reader = Registry::new(OTHER, RegistryConfig::default());
        let joined = reader.join(delta);
        (matches!(joined, Joined::Applied(_)), reader.len())
    };
    assert_eq!(joined(&delta), (true, 1));
    // Byte 0 of the delta is its format version, and byte 1 holds its flags. An unknown value in
    // either must be rejected.
    assert_eq!(joined(&changed(&delta, 0, |version| version + 1)), (false, 0));
    assert_eq!(joined(&changed(&delta, 1, |flags| flags | 0x80)), (false, 0));
    // Find the last operation, which removes "robin". Its encoding starts with one byte for kind
    // and flags, then the hash of the name, then the cause of the removal.
    let bytes = rmp_serde::to_vec(&delta).expect("the operations are encoded as bytes");
    let hash = hash64("robin").to_le_bytes();
    let from_end =
        bytes.windows(8).rev().position(|it| it == hash).expect("the removal is encoded") + 8;
    let head = delta.len() - from_end - 1;
    assert_eq!(joined(&changed(&delta, head, |flags| flags | 0x80)), (false, 0));
    // A removal with an unknown cause is accepted. The nest assumes that the bird stopped itself.
    assert_eq!(joined(&changed(&delta, head + 9, |_| 99)), (true, 1));

    // If a nest rejects a batch of operations, it applies none of them and counts one bad frame.
    let mut core = Core::new();
    let me = core.nest.id();
    let bad = changed(&delta, head, |flags| flags | 0x80);
    let header = Header { hops: 0, stamp: Hlc::at(core.now), author: ONE, dest: me };
    core.on_frame(&Frame::Ops(Ops { delta: bad, ack: true }).encode(header));
    assert_eq!((core.nest.counters().bad_frames, core.nest.records()), (1, 0));
}

#[test]
fn additional_header_bytes_are_taken_for_payload_and_unknown_flags_are_lost() {
    let mut call = vec![WIRE_VERSION, 100, 0xff, 0];
    call.extend_from_slice(&[0; 60]);
    call.extend_from_slice(b"\x05robin");
    let (head, added) = (call.len(), b"added");
    call.extend_from_slice(added);
    let Ok(DataFrame::Call(read, payload)) = DataFrame::read(&call) else { panic!("{call:?}") };
    assert_eq!((read.kind, read.name, payload), (CallKind::Call, "robin", &added[..]));
    // Re-encode the header, as a nest does when it forwards the call.
    let mut passed = Vec::new();
    read.write(&mut passed);
    assert_eq!(passed[2], 1, "only the known flag may be left");
    assert_eq!(passed[3..], call[3..head]);
    // Replies behave like calls: any bytes after the known header fields are read as payload.
    let mut reply = vec![WIRE_VERSION, 102, 0, 0];
    reply.extend_from_slice(&[0; 25]);
    reply.extend_from_slice(added);
    assert!(
        matches!(DataFrame::read(&reply), Ok(DataFrame::Reply(_, payload)) if payload == added)
    );
    // If a frame's kind is unknown, the released build stops parsing before it reaches the
    // destination. It therefore can't forward the frame.
    call[1] = 106;
    assert_eq!(DataFrame::read(&call), Err(HeadError::Kind(106)));
}
