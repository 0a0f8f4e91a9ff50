//! Writes the seed corpus for each fuzz target: valid inputs of every kind, in the current
//! encoding. This is an example of `flock-tests`, so that every build of the workspace checks it.

use std::collections::BTreeMap as Map;
use std::path::Path;
use std::{fs, io};

use bytes::Bytes;
use flock_actix::testing::decoders::{encoded, encoded_plainly};
use flock_proto::wire::{Frame, HEADER, Header, Ops, Swim, WIRE_VERSION};
use flock_proto::{
    BirdName, Cause, Fence, Hlc, NestId, RangesWanted, Registry, RegistryConfig, Status, Vector,
};
use flock_tests::samples::{SENDER, TALLY, control_frames, data_frames};
use serde::Serialize;
use serde_bytes::ByteBuf;

fn main() -> io::Result<()> {
    let seeds = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../exploration/fuzz/seeds");
    write(&seeds.join("control"), frames().iter().map(|frame| frame.encode(header()).to_vec()))?;
    write(&seeds.join("data"), data_frames(NestId(4), SENDER, "robin"))?;
    write(&seeds.join("registry"), registry_steps())?;
    let fed = frames().into_iter().map(|frame| step(0, frame.encode(header()))).chain(swim());
    write(&seeds.join("nest"), fed)?;
    write(&seeds.join("swim"), (0..11).map(|tag| packet(tag).to_vec()))?;
    write(&seeds.join("names"), names())?;
    write(&seeds.join("word"), words())?;
    write(&seeds.join("knock"), knocks())?;
    write(&seeds.join("record"), records())?;
    write(&seeds.join("frames"), streams())?;
    write(&seeds.join("payload"), payloads())?;
    write(&seeds.join("socket"), socket_messages().map(String::into_bytes))
}

fn socket_messages() -> [String; 5] {
    let nested = format!("{}{}", "[".repeat(32), "]".repeat(32));
    [
        r#"{"hello":{"version":1,"last":64}}"#.into(),
        r#"{"hello":{"version":1,"from":{"log":"7","position":120}}}"#.into(),
        r#"{"command":{"id":"a-1","age":5,"body":{"say":["]\"\u00e4",-1.5e3,null,true]}}}"#.into(),
        format!(r#"{{"command":{{"id":"1","age":0,"body":{nested}}}}}"#),
        format!(r#"{{"signal":{nested}}}"#),
    ]
}

fn write(to: &Path, seeds: impl IntoIterator<Item = Vec<u8>>) -> io::Result<()> {
    let _ = fs::remove_dir_all(to);
    fs::create_dir_all(to)?;
    for (n, seed) in seeds.into_iter().enumerate() {
        fs::write(to.join(format!("{n:02}")), seed)?;
    }
    Ok(())
}

fn header() -> Header {
    Header { hops: 0, stamp: Hlc(1_700_000_000_000_000 << 12), author: SENDER, dest: NestId(4) }
}

fn register(me: u64) -> Registry {
    Registry::new(NestId(me), RegistryConfig::default())
}

/// A registry with operations of every kind.
fn full() -> Registry {
    let (mut a, mut b) = (register(SENDER.0), register(0xbbbb));
    for n in 0..4 {
        let name = BirdName::new(&format!("bird-{n}")).expect("the name is valid");
        a.start(&name, TALLY, b"xyz", 300 + n, Hlc(4096 + n));
    }
    let named = |n: u8| BirdName::new(&format!("bird-{n}")).expect("the name is valid");
    let _ = b.join(&a.delta_since(&Vector::new()).expect("the registry has operations"));
    let grounding = flock_proto::Grounding { reason: "ow".into(), crashes: 3 };
    b.overwrite(&named(1), Hlc(9000), Some(flock_proto::Halt::Grounded(grounding)));
    b.end(&named(2), Fence(0x0102_0304));
    b.remove(&named(3), Cause::Stopped);
    let _ = a.join(&b.delta_since(&Vector::new()).expect("the registry has operations"));
    a
}

fn status(vector: bool) -> Status {
    let all = full();
    let vector = vector.then(|| all.vector().clone());
    Status { known: all.vector_digest(), digest: all.digest(), vector, answer: true, wants: true }
}

fn wanted() -> RangesWanted {
    match register(3).compare(SENDER, &full().opening(false, false)) {
        flock_proto::Compared::Going(_, Some(wanted)) => wanted,
        other => panic!("{other:?}"),
    }
}

/// The samples, and frames about a registry with operations of every kind.
fn frames() -> Vec<Frame> {
    let delta = full().delta_since(&Vector::new()).expect("the registry has operations");
    let more = [Frame::Status(status(true)), Frame::Ops(Ops { delta, ack: true })];
    control_frames().into_iter().chain(more).collect()
}

/// Builds a SWIM packet in the format of the crate `foca`: sender, receiver, kind of message, and
/// updates about members.
fn packet(tag: u8) -> Bytes {
    let put = |to: &mut Vec<u8>, id: u64, name: &str| {
        to.extend_from_slice(&id.to_le_bytes());
        to.extend_from_slice(&[0, 0, 0, 0, name.len() as u8]);
        to.extend_from_slice(name.as_bytes());
    };
    let mut bytes = Vec::new();
    put(&mut bytes, SENDER.0, "peer-0");
    bytes.extend_from_slice(&[1, 0]);
    put(&mut bytes, 4, "nest");
    bytes.push(tag);
    if (2..6).contains(&tag) {
        put(&mut bytes, 0xbbbb, "peer-1");
    }
    if tag < 6 {
        bytes.push(1);
    }
    bytes.extend_from_slice(&[0, 1]);
    put(&mut bytes, 0xbbbb, "peer-1");
    bytes.extend_from_slice(&[0, 0, 1]);
    bytes.into()
}

/// Wraps a frame in the input format of the fuzz target `nest`.
fn step(who: u8, frame: Bytes) -> Vec<u8> {
    let body = &frame[HEADER..];
    let len = (body.len() as u16).to_le_bytes();
    [&[who, frame[1]], &len[..], body].concat()
}

/// SWIM packets, and the frames that two nests exchange when they connect.
fn swim() -> Vec<Vec<u8>> {
    let swim =
        |tag| step(0, Frame::Swim(Swim { packet: packet(tag), clock: None }).encode(header()));
    let mut all: Vec<_> = (0..11).map(swim).collect();
    let frames = frames().into_iter().map(|frame| step(0x40, frame.encode(header())));
    all.push([vec![swim(6)], frames.take(12).collect()].concat().concat());
    all
}

/// Inputs for the fuzz target `registry`. Each consists of one or more steps.
fn registry_steps() -> Vec<Vec<u8>> {
    let step = |what: u8, how: u8, bytes: &[u8]| {
        [&[what, how], &(bytes.len() as u16).to_le_bytes()[..], bytes].concat()
    };
    let flat = |value: &dyn Fn() -> Vec<u8>| {
        rmp_serde::from_slice::<ByteBuf>(&value()).expect("the value is encoded as bytes")
    };
    let named = |vector| flat(&|| named(&status(vector)));
    let (full, wanted) = (full(), wanted());
    let delta = flat(&|| self::named(&full.delta_since(&Vector::new())));
    let own = flat(&|| self::named(&full.delta_of_mine(0)));
    let opening = full.opening(false, false);
    let told = full.ranges(&wanted).expect("the request is valid");
    let records = &told.first().expect("the answer isn't empty").items;
    let all = [
        step(0, 0, &delta),
        step(0, 0, &own),
        step(1, 0x20, &opening.items),
        [step(1, 0x20, &opening.items), step(1, 0x23, records)].concat(),
        step(2, 0, &wanted.items),
        step(3, 0, &named(true)),
        step(3, 0, &named(false)),
        [step(0, 0, &delta), step(2, 0, &wanted.items), step(0, 0, &own)].concat(),
    ];
    all.into()
}

fn named(value: &impl Serialize) -> Vec<u8> {
    rmp_serde::to_vec_named(value).expect("the value can be encoded")
}

fn names() -> Vec<Vec<u8>> {
    let key = "5c2c0a71d4e85b36c7118fa2604de39b7c5512e0ad9846f3b1d70e6a28c4953f";
    ["robin", "Zaunkönig", "bird/7", "\u{85}", key, "XCwKcdToWzbHEY+iYE3jm3xVEuCtmEbzsdcOaijElT8="]
        .map(|text| text.as_bytes().to_vec())
        .into_iter()
        .chain([named(&"robin"), named(&"x".repeat(255))])
        .collect()
}

#[derive(Clone, Serialize)]
struct Hello {
    magic: &'static str,
    flock: &'static str,
    min: u8,
    max: u8,
    nest: &'static str,
    id: u64,
    address: &'static str,
    clock: u64,
    link: &'static str,
    nonce: u64,
    workers: u8,
    worker: Option<u8>,
    accepted: bool,
}

#[derive(Serialize)]
struct Refuse {
    code: u8,
    why: &'static str,
    above: u64,
}

fn words() -> Vec<Vec<u8>> {
    let hello = Hello {
        magic: "flock",
        flock: "canaries",
        min: WIRE_VERSION,
        max: WIRE_VERSION,
        nest: "nest-1",
        id: 7,
        address: "127.0.0.1:7101",
        clock: 9,
        link: "Control",
        nonce: 11,
        workers: 2,
        worker: None,
        accepted: false,
    };
    let welcome = Hello { link: "Data", worker: Some(1), ..hello.clone() };
    let refuse = Refuse { code: 4, why: "no", above: 8 };
    let word = |kind, body: Vec<u8>| [&[1, kind], &body[..]].concat();
    vec![word(1, named(&hello)), word(2, named(&welcome)), word(3, named(&refuse)), vec![1, 6, 2]]
}

fn knocks() -> Vec<Vec<u8>> {
    let message: Vec<u8> = (0..48).collect();
    vec![[&[1, 4], &message[..]].concat(), [&[1, 5], &message[..]].concat(), vec![1, 6, 2]]
}

fn records() -> Vec<Vec<u8>> {
    let flushes =
        |how| [&[how, 3, 5, 0][..], b"first", &[6, 0], b"second", &[5, 0], b"third"].concat();
    let edit = |what: u8, at: u8, byte| [&flushes(0x43)[..], &[what, at, 0, byte]].concat();
    let made_up = [&[1, 0, 30, 0][..], &[7; 40]].concat();
    vec![
        made_up,
        flushes(2),
        edit(0, 9, 1),
        edit(1, 30, 0),
        edit(2, 23, 9),
        edit(3, 0, 23),
        edit(4, 0, 10),
    ]
}

fn streams() -> Vec<Vec<u8>> {
    let frames = |how| [&[how, 5, 3, 0, 0, 0][..], b"abc", &[0; 4], &[1, 0, 0, 0], b"x"].concat();
    let large = |how| [&[how, 5, 3, 0, 0, 0][..], b"abc", &[0x20, 0x4e, 0, 0]].concat();
    let too_long = vec![0, 5, 1, 4, 0, 0];
    vec![frames(0), frames(1), frames(5), large(3), large(7), too_long]
}

fn payloads() -> Vec<Vec<u8>> {
    let shape = |shape: u8, bytes: Option<Vec<u8>>| {
        [&[shape], &bytes.expect("the value can be encoded")[..]].concat()
    };
    let order = Order {
        id: 300,
        note: Some("quick"),
        lines: (Line::Nothing, [("Price", Price { of: 'x', cents: -300, rate: 0.5 })].into()),
        blob: ByteBuf::from(vec![7; 20]),
        bird: Some("robin"),
        at: 4096,
    };
    macro_rules! shapes {
        ($encoded:ident) => {
            [
                shape(0, $encoded(&ByteBuf::from(vec![7; 40]))),
                shape(1, $encoded(&"some text")),
                shape(2, $encoded(&vec![1u64, 300, 70_000, 1 << 40])),
                shape(3, $encoded(&vec![vec![Some("a"), None], vec![]])),
                shape(
                    4,
                    $encoded(&vec![Map::from([
                        ("a", Some(ByteBuf::from(vec![7; 3]))),
                        ("b", None),
                    ])]),
                ),
                shape(5, $encoded(&Map::from([("a", Map::from([(1u8, vec!["x", "y"])]))]))),
                shape(6, $encoded(&order)),
                shape(7, $encoded(&Some(vec![(-100i8, Some(0.5f32), 'x', ())]))),
                shape(2, $encoded(&vec![200u8; 40])),
            ]
        };
    }
    [shapes!(encoded_plainly), shapes!(encoded)].concat()
}

#[derive(Serialize)]
struct Order {
    id: u64,
    note: Option<&'static str>,
    lines: (Line, Map<&'static str, Price>),
    blob: ByteBuf,
    bird: Option<&'static str>,
    at: u64,
}

#[derive(Serialize)]
enum Line {
    Nothing,
}

#[derive(Serialize)]
struct Price {
    of: char,
    cents: i32,
    rate: f64,
}
