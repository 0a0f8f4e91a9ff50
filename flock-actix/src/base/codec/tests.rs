//! Encodes and decodes values of many types.

mod shapes;

use std::collections::{BTreeMap, HashMap, HashSet};
use std::fmt::Debug;
use std::net::{IpAddr, SocketAddr};
use std::time::{Duration, SystemTime};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use crate::base::codec::format::Format::{self, Extended, Plain};
use crate::base::codec::tests::shapes::{Shape, TestRng};
use crate::base::codec::{encode_for_storage, read, write};

fn written<T: Serialize>(format: Format, value: &T) -> (Vec<u8>, write::EncodeNotes) {
    let mut bytes = Vec::new();
    let notes = write::write_value(&mut bytes, format, value).expect("it can be encoded");
    (bytes, notes)
}

fn read<'de, T: Deserialize<'de>>(
    bytes: &'de [u8],
) -> Result<T, crate::base::codec::format::Error> {
    let mut slot = None;
    read::Input::of_payload(bytes, None)?.read_into(&mut slot)?;
    Ok(slot.unwrap())
}

fn there_and_back<T: Serialize + DeserializeOwned>(format: Format, value: &T) -> Result<T, String> {
    read(&written(format, value).0).map_err(|error| error.to_string())
}

#[track_caller]
fn arrives<T: Serialize + DeserializeOwned + PartialEq + Debug>(value: T) {
    assert_eq!(there_and_back(Extended, &value).as_ref(), Ok(&value));
}

#[derive(Serialize, Deserialize, PartialEq, Debug, Clone, Copy)]
struct Unit;

#[derive(Serialize, Deserialize, PartialEq, Debug)]
struct Chain(Option<Box<Chain>>);

#[derive(Serialize, Deserialize, PartialEq, Debug)]
struct Tree(Vec<Tree>, u8);

#[derive(Serialize, Deserialize, PartialEq, Debug)]
struct Node {
    next: Option<Box<Node>>,
}

#[derive(Serialize, Deserialize, PartialEq, Debug)]
#[serde(untagged)]
enum Host {
    Ip(IpAddr),
    Socket(SocketAddr),
    Raw(Vec<u8>),
    Name(String),
    Maybe(Option<Option<Unit>>),
}

#[derive(Serialize, Deserialize, PartialEq, Debug)]
#[serde(tag = "kind")]
enum Tagged {
    Empty,
    Host { host: IpAddr, key: Vec<u8>, patch: Option<Option<u8>> },
    Of(Flat),
    Wei { amount: u128 },
}

#[derive(Serialize, Deserialize, PartialEq, Debug)]
struct Flat {
    id: u64,
    #[serde(flatten)]
    inner: Inner,
    #[serde(flatten)]
    rest: BTreeMap<String, Option<Option<char>>>,
}

#[derive(Serialize, Deserialize, PartialEq, Debug)]
struct Inner {
    at: IpAddr,
    #[serde(with = "serde_bytes")]
    blob: Vec<u8>,
    digest: [u8; 32],
    ratio: f32,
}

/// Can hold any value, like `serde_json::Value`.
#[derive(Serialize, Deserialize, PartialEq, Debug, Clone)]
#[serde(untagged)]
enum Any {
    Nothing(()),
    Number(i64),
    Large(u64),
    Float(f64),
    Text(String),
    List(Vec<Any>),
    Map(BTreeMap<String, Any>),
}

fn flat() -> Flat {
    let inner = Inner { at: [1, 2, 3, 4].into(), blob: vec![9; 40], digest: [200; 32], ratio: 0.1 };
    Flat { id: 7, inner, rest: BTreeMap::from([("a".into(), Some(None)), ("b".into(), None)]) }
}

#[test]
fn an_option_in_an_option_arrives_as_it_was_sent() {
    arrives(());
    arrives(Some(()));
    arrives(None::<()>);
    arrives([None, Some(None), Some(Some(None)), Some(Some(Some(0_u8)))]);
    arrives(vec![Some(Unit), None]);
    arrives(Some(Ok::<Option<()>, Option<()>>(Some(()))));
    arrives((Some(Any::Nothing(())), 1_u8, Some(Some("x".to_owned()))));
    arrives(BTreeMap::from([(Some(()), Some(None::<u8>)), (None, None)]));
}

#[test]
fn a_messagepack_ext_arrives_as_it_was_sent() {
    #[derive(Serialize, Deserialize, PartialEq, Debug)]
    #[serde(rename = "_ExtStruct")]
    struct Ext((i8, ByteBuf));

    for len in [0, 1, 3, 4, 16, 17, 300, 70_000] {
        let value = vec![Some(Ext((-5, ByteBuf::from(vec![7; len]))))];
        for format in [Plain, Extended] {
            assert_eq!(there_and_back(format, &value).as_ref(), Ok(&value));
        }
        assert_eq!(
            rmp_serde::to_vec_named(&value).expect("it can be encoded"),
            written(Plain, &value).0
        );
    }
}

#[test]
fn types_that_serde_buffers_arrive_as_they_were_sent() {
    arrives(Host::Ip([10, 0, 0, 1].into()));
    arrives(Host::Ip("::1".parse().unwrap()));
    arrives(Host::Socket("[::1]:80".parse().unwrap()));
    arrives(Host::Name("a.b".into()));
    arrives(Host::Raw(vec![1; 300]));
    arrives(Host::Raw(vec![1, 2]));
    arrives(Host::Maybe(Some(None)));
    arrives(Tagged::Empty);
    for patch in [None, Some(None), Some(Some(1))] {
        arrives(Tagged::Host { host: [1, 1, 1, 1].into(), key: vec![255; 20], patch });
    }
    arrives(Tagged::Of(flat()));
    arrives(flat());
}

#[test]
fn numbers_of_128_bits_arrive_where_serde_reads_them() {
    for wide in [0, 1, u64::MAX.into(), u128::from(u64::MAX) + 1, u128::MAX] {
        arrives((wide, wide as i128, -(wide as i128 >> 1)));
        assert_eq!(there_and_back(Plain, &wide), Ok(wide));
        let tagged = Tagged::Wei { amount: wide };
        assert!(written(Extended, &tagged).1.wide_number);
        assert!(there_and_back(Extended, &tagged).is_err());
    }
}

#[test]
fn other_types_of_the_standard_library_arrive_as_they_were_sent() {
    arrives((f32::MIN_POSITIVE, f64::NEG_INFINITY, -0.0_f64, 'ß', '\0', "🐦".to_owned()));
    let nan = f64::from_bits(0x7ff8_0000_dead_beef);
    assert_eq!(there_and_back(Extended, &nan).map(f64::to_bits), Ok(nan.to_bits()));
    assert!(there_and_back(Extended, &vec![Some(f32::NAN)]).unwrap()[0].unwrap().is_nan());
    arrives(SystemTime::UNIX_EPOCH + Duration::from_nanos(1_234_567_890_123));
    arrives(HashMap::from([(-5_i8, [1_u8; 3]), (100, [2; 3])]));
    arrives(BTreeMap::from([((1, 'a'), Unit), ((2, 'b'), Unit)]));
    arrives(BTreeMap::from([(IpAddr::from([1, 2, 3, 4]), std::ops::Bound::Excluded(3))]));
    arrives((0..=255).collect::<HashSet<u8>>());
    arrives((ByteBuf::from(vec![1; 70_000]), vec![1_u8; 70_000], [1_u8; 32], Vec::<u8>::new()));
    let list = Any::List(vec![Any::Number(-2), Any::Float(3.5), Any::Nothing(())]);
    arrives(Any::Map(BTreeMap::from([("a".into(), list), ("b".into(), Any::Text("x".into()))])));
}

#[test]
fn borrowed_data_is_not_copied() {
    let (bytes, _) = written(Extended, &("wren", serde_bytes::Bytes::new(b"abc")));
    let value: (&str, &[u8]) = read(&bytes).expect("it can be decoded");
    assert_eq!(value, ("wren", &b"abc"[..]));
}

#[test]
fn a_list_of_bytes_takes_a_byte_for_each() {
    let many: Vec<u8> = (0..100_000).map(|n| n as u8).collect();
    assert!(written(Extended, &many).0.len() < many.len() + 10);
    // With an untagged enum, one list can mix `u8` elements with elements of other types.
    #[derive(Serialize, Deserialize, PartialEq, Debug, Clone)]
    #[serde(untagged)]
    enum Mixed {
        Byte(u8),
        Text(String),
    }
    let mut mixed = vec![Mixed::Byte(200); 300];
    arrives(mixed.clone());
    mixed.push(Mixed::Text("x".into()));
    arrives(mixed);
    // A value that was written as a list can be read as bytes, and the other way round.
    let (bytes, _) = written(Extended, &many);
    assert_eq!(read::<ByteBuf>(&bytes).unwrap(), many);
    let (bytes, _) = written(Extended, &ByteBuf::from(many.clone()));
    assert_eq!(read::<Vec<u8>>(&bytes).unwrap(), many);
}

#[test]
fn a_struct_takes_a_list_of_bytes_only_if_that_has_its_length() {
    #[derive(Deserialize, PartialEq, Debug)]
    struct Pair {
        low: u8,
        high: u32,
    }
    // A list of two values: the byte list, and the number 7.
    let payload =
        |bytes: &[u8]| [&[0xc1, 2, 0x92, 0xc1, 4, 0xc4, bytes.len() as u8], bytes, &[7]].concat();
    let read =
        |bytes: &[u8]| read::<(Pair, u8)>(&payload(bytes)).map_err(|error| error.to_string());
    assert_eq!(read(&[0, 255]), Ok((Pair { low: 0, high: 255 }, 7)));
    assert_eq!(read(&[1, 2, 3, 4]), Err("a list or map has 2 extra elements".into()));
    assert!(read(&[1]).is_err());
}

#[test]
fn an_array_takes_a_list_of_bytes_only_if_that_has_its_length() {
    let (bytes, _) = written(Extended, &vec![200_u8; 20]);
    assert_eq!(read::<[u8; 20]>(&bytes).unwrap(), [200; 20]);
    let error = read::<[u8; 17]>(&bytes).unwrap_err();
    assert_eq!(error.to_string(), "a list or map has 3 extra elements");
    assert!(read::<[u8; 21]>(&bytes).is_err());
}

#[test]
fn a_type_may_be_wrong_about_its_own_length() {
    struct Miscounted(usize, u32);
    impl Serialize for Miscounted {
        fn serialize<S: serde::Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
            use serde::ser::SerializeSeq;
            let mut list = to.serialize_seq(Some(self.0))?;
            (0..self.1).try_for_each(|n| list.serialize_element(&(n as u8)))?;
            list.end()
        }
    }
    for (declared_len, count) in
        [(0, 20), (20, 0), (3, 5), (5, 3), (16, 300), (300, 16), (70_000, 1)]
    {
        for format in [Plain, Extended] {
            let (bytes, _) = written(format, &Miscounted(declared_len, count));
            let read = read::<Vec<u8>>(&bytes).expect("it can be decoded");
            assert_eq!(
                read,
                (0..count).map(|n| n as u8).collect::<Vec<_>>(),
                "{declared_len}, {count}"
            );
        }
    }
}

#[test]
fn numbers_of_serde_json_arrive_as_numbers_with_any_of_its_features() {
    /// Serialises like `serde_json::Number` with `arbitrary_precision`.
    #[derive(Serialize)]
    #[serde(rename = "$serde_json::private::Number")]
    struct Number {
        #[serde(rename = "$serde_json::private::Number")]
        text: &'static str,
    }
    let read = |text| {
        let (bytes, _) = written(Extended, &[Number { text }]);
        read::<[Any; 1]>(&bytes).expect("it can be decoded")[0].clone()
    };
    assert_eq!(read("0"), Any::Number(0));
    assert_eq!(read("18446744073709551615"), Any::Large(u64::MAX));
    assert_eq!(read("-7"), Any::Number(-7));
    assert_eq!(read("1.5"), Any::Float(1.5));
    assert_eq!(read("1e300"), Any::Float(1e300));
    // Converting these numbers to `u64`, `i64` or `f64` would change their text. So they keep
    // serde_json's encoding, which is a map.
    for text in ["1.50", "-0", "18446744073709551616", "0.1000000000000000000001", "1e999"] {
        assert!(matches!(read(text), Any::Map(_)), "{text}");
    }
}

#[test]
fn values_nested_128_deep_arrive_and_deeper_ones_are_refused() {
    // 2 MiB is the default stack size of a thread.
    let small = std::thread::Builder::new().stack_size(2 << 20);
    let done = small.spawn(|| {
        let tree = |depth| (1..depth).fold(Tree(vec![], 0), |tree, n| Tree(vec![tree], n as u8));
        arrives(tree(64));
        let nodes =
            |n| (1..n).fold(Node { next: None }, |next, _| Node { next: Some(next.into()) });
        arrives(nodes(128));
        let chain = |n| (0..n).fold(Chain(None), |chain, _| Chain(Some(chain.into())));
        arrives(chain(256));
        let value = |n| (0..n).fold(Any::Nothing(()), |value, _| Any::List(vec![value]));
        arrives(value(128));
        let fails = |written: Result<write::EncodeNotes, String>| {
            assert!(written.unwrap_err().contains("more than"));
        };
        fails(write::write_value(&mut Vec::new(), Extended, &tree(65)));
        fails(write::write_value(&mut Vec::new(), Extended, &nodes(129)));
        fails(write::write_value(&mut Vec::new(), Extended, &chain(257)));
        fails(write::write_value(&mut Vec::new(), Extended, &value(129)));
        // A payload that is nested too deeply must cause an error, not a stack overflow.
        for deep in [
            &[0x91; 1000][..],
            &[0x81; 1000],
            &[0xc1, 3].repeat(1000),
            &[1],
            &[0xc1, 4].repeat(1000),
        ] {
            let deep = [&[0xc1, 2], deep].concat();
            assert!(read::<Chain>(&deep).is_err());
            assert!(read::<Tree>(&deep).is_err());
            assert!(read::<Any>(&deep).is_err() || deep == [0xc1, 2, 1]);
            assert!(read::<serde::de::IgnoredAny>(&deep).is_err() || deep == [0xc1, 2, 1]);
        }
    });
    done.expect("a thread").join().expect("no stack overflows");
}

#[test]
fn an_error_contains_only_the_beginning_of_a_large_value() {
    let error =
        read::<u8>(&written(Extended, &"ß\u{1}".repeat(100_000)).0).unwrap_err().to_string();
    assert!(error.starts_with("invalid type: string") && error.len() < 600, "{error}");
}

#[test]
fn random_values_arrive_as_they_were_sent() {
    let (mut lossy, mut kept) = (0, 0);
    for seed in 1..3000 {
        let value = Shape::random(&mut TestRng(seed), 5);
        assert_eq!(there_and_back(Extended, &value).as_ref(), Ok(&value), "seed {seed}");
        // The plain format is what rmp-serde writes.
        let (bytes, notes) = written(Plain, &value);
        assert_eq!(bytes, rmp_serde::to_vec_named(&value).unwrap(), "seed {seed}, {value:?}");
        match read::<Shape>(&bytes) {
            Ok(ours) if !notes.some_became_none && !notes.asked_if_human_readable.get() => {
                assert_eq!(ours, value, "seed {seed}");
                assert_eq!(rmp_serde::from_slice::<Shape>(&bytes).unwrap(), value, "seed {seed}");
                kept += 1;
            }
            _ => lossy += 1,
        }
    }
    assert!(lossy > 100 && kept > 1000, "{lossy}, {kept}");
}

#[test]
fn stored_values_are_plain_if_that_keeps_them_unchanged() {
    let (mut plain, mut extended) = (0, 0);
    for seed in 1..600 {
        let value = Shape::random(&mut TestRng(seed), 4);
        let kept = encode_for_storage(&value).expect("it can be encoded");
        assert_eq!(kept.round_trip_error, None, "seed {seed}, {value:?}");
        assert_eq!(read::<Shape>(&kept.bytes).as_ref().ok(), Some(&value), "seed {seed}");
        match kept.bytes.first() {
            Some(0xc1) => extended += 1,
            _ => {
                assert_eq!(rmp_serde::from_slice::<Shape>(&kept.bytes).unwrap(), value);
                plain += 1;
            }
        }
    }
    assert!(plain > 200 && extended > 40, "{plain}, {extended}");
    // `Id` calls `is_human_readable`, but it can be decoded from both bytes and text. It therefore
    // survives the round trip, so `encode_for_storage` should choose the plain format.
    #[derive(Serialize, Deserialize)]
    #[serde(tag = "kind")]
    enum Args {
        User { id: Id, seen: HashMap<u8, Id> },
    }
    let seen = (0..20).map(|n| (n, Id(n))).collect();
    let kept = encode_for_storage(&Args::User { id: Id(7), seen }).expect("it can be encoded");
    assert!(kept.round_trip_error.is_none() && kept.bytes[0] != 0xc1);
}

#[test]
fn stored_values_are_plain_only_within_the_limits_of_that_format() {
    #[derive(Serialize, Deserialize)]
    enum Nested {
        List(Vec<Nested>),
        End(u8),
    }
    // Each list adds two levels, and the end one.
    let nested = |lists| (0..lists).fold(Nested::End(0), |inner, _| Nested::List(vec![inner]));
    let is_plain = |kept: Result<super::StorableValue, String>| kept.unwrap().bytes[0] != 0xc1;
    assert!(is_plain(encode_for_storage(&vec![nested(15)])));
    assert!(!is_plain(encode_for_storage(&nested(16))));
    assert!(!is_plain(encode_for_storage(&vec![(); 4 << 20])));
}

/// Like `Uuid`: bytes, or text in human-readable formats.
struct Id(u8);

impl Serialize for Id {
    fn serialize<S: serde::Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        if to.is_human_readable() { to.collect_str(&self.0) } else { to.serialize_bytes(&[self.0]) }
    }
}

impl<'de> Deserialize<'de> for Id {
    fn deserialize<D: serde::Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        struct Either;
        impl serde::de::Visitor<'_> for Either {
            type Value = Id;
            fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str("an id")
            }
            fn visit_str<E: serde::de::Error>(self, text: &str) -> Result<Id, E> {
                text.parse().map(Id).map_err(E::custom)
            }
            fn visit_bytes<E: serde::de::Error>(self, bytes: &[u8]) -> Result<Id, E> {
                bytes.first().copied().map(Id).ok_or_else(|| E::custom("empty"))
            }
        }
        if from.is_human_readable() {
            from.deserialize_str(Either)
        } else {
            from.deserialize_bytes(Either)
        }
    }
}

#[test]
fn truncated_or_changed_bytes_never_cause_a_panic() {
    for seed in 1..300 {
        let mut rng = TestRng(seed);
        let (mut bytes, _) = written(Extended, &Shape::random(&mut rng, 4));
        for cut in 0..bytes.len() {
            assert!(read::<Shape>(&bytes[..cut]).is_err(), "seed {seed}, {cut}");
        }
        bytes.push(0);
        assert!(read::<Shape>(&bytes).is_err(), "seed {seed}");
        bytes.pop();
        for _ in 0..30 {
            let at = rng.below(bytes.len());
            bytes[at] = rng.below(256) as u8;
            let _ = read::<Shape>(&bytes);
            let _ = read::<Any>(&bytes);
        }
    }
}
