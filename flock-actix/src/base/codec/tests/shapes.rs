//! A test enum whose variants cover many types, and a generator of random values for it.

use std::collections::BTreeMap;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

/// A small random number generator (xorshift).
pub(super) struct TestRng(pub(super) u64);

impl TestRng {
    pub(super) fn below(&mut self, end: usize) -> usize {
        for (left, by) in [(true, 13), (false, 7), (true, 17)] {
            self.0 ^= if left { self.0 << by } else { self.0 >> by };
        }
        (self.0.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 33) as usize % end
    }

    fn number(&mut self) -> u64 {
        let bits = self.below(65) as u32;
        let all = (self.below(1 << 30) as u64) << 34 ^ (self.below(1 << 30) as u64) << 10;
        all.checked_shr(64 - bits).unwrap_or(0)
    }

    fn some<T>(&mut self, make: impl Fn(&mut Self) -> T) -> Vec<T> {
        let len = [0, 1, 2, 15, 16, 40][self.below(6)];
        (0..len).map(|_| make(self)).collect()
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) enum Shape {
    Unit,
    UnitStruct(Nothing),
    Options(Option<Option<Option<u8>>>),
    Units(Vec<Option<()>>),
    Numbers(i64, u64, i8, f64),
    Wide { signed: i128, unsigned: u128 },
    Text(String, char),
    Bytes(Vec<u8>),
    Blob(#[serde(with = "serde_bytes")] Vec<u8>),
    Digest([u8; 20]),
    Keys(BTreeMap<(u8, bool), Option<String>>),
    Ip(IpAddr),
    List(Vec<Shape>),
    Maybe(Option<Box<Shape>>),
    Fields { one: Box<Shape>, two: Option<Box<Shape>> },
    Untagged(Untagged),
    Internal(Internal),
    Adjacent(Adjacent),
    Flat(Flat),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Nothing;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
pub(super) enum Untagged {
    Ip(IpAddr),
    Number(i64),
    Pair(String, Option<()>),
    Named { shape: Box<Shape> },
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "t")]
pub(super) enum Internal {
    Nothing,
    Named { id: Option<Option<u64>>, bytes: Vec<u8> },
    Flat(Flat),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "t", content = "c")]
pub(super) enum Adjacent {
    Nothing,
    One(Box<Shape>),
    Two(Option<()>, char),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Flat {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    note: Option<Option<String>>,
    #[serde(flatten)]
    more: More,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct More {
    at: IpAddr,
    bits: Vec<bool>,
}

impl Shape {
    pub(super) fn random(rng: &mut TestRng, deep: usize) -> Self {
        // Cases 15 and above are recursive, so exclude them once `deep` reaches 0.
        match rng.below(if deep == 0 { 15 } else { 21 }) {
            0 => Self::Unit,
            1 => Self::UnitStruct(Nothing),
            2 => Self::Options(
                [None, Some(None), Some(Some(None)), Some(Some(Some(9)))][rng.below(4)],
            ),
            3 => Self::Units(rng.some(|rng| (rng.below(2) == 0).then_some(()))),
            4 => Self::Numbers(
                (rng.number() as i64).wrapping_neg(),
                rng.number(),
                rng.number() as i8,
                rng.number() as f64 / 7.0,
            ),
            5 => {
                let wide = u128::from(rng.number()) * u128::from(rng.number());
                Self::Wide { signed: -(wide as i128 / 2), unsigned: wide }
            }
            6 => Self::Text("ö".repeat(rng.below(200)), ['a', 'ß', '🐦'][rng.below(3)]),
            7 => Self::Bytes(rng.some(|rng| rng.below(256) as u8)),
            8 => Self::Blob(rng.some(|rng| rng.below(256) as u8)),
            9 => Self::Digest([rng.below(256) as u8; 20]),
            10 => Self::Keys(BTreeMap::from_iter(rng.some(|rng| {
                ((rng.below(9) as u8, rng.below(2) == 0), (rng.below(2) == 0).then(String::new))
            }))),
            11 => Self::Ip([1, 2, 3, rng.below(256) as u8].into()),
            12 => Self::Untagged(match rng.below(3) {
                0 => Untagged::Ip(IpAddr::from([rng.below(256) as u8; 16])),
                1 => Untagged::Number(rng.number() as i64),
                _ => Untagged::Pair("x".into(), (rng.below(2) == 0).then_some(())),
            }),
            13 => Self::Internal(match rng.below(3) {
                0 => Internal::Nothing,
                1 => Internal::Named {
                    id: [None, Some(None), Some(Some(rng.number()))][rng.below(3)],
                    bytes: rng.some(|rng| rng.below(256) as u8),
                },
                _ => Internal::Flat(Flat::random(rng)),
            }),
            14 => Self::Flat(Flat::random(rng)),
            15 => Self::List((0..rng.below(4)).map(|_| Self::random(rng, deep - 1)).collect()),
            16 => Self::Maybe((rng.below(3) > 0).then(|| Self::random(rng, deep - 1).into())),
            17 => Self::Fields {
                one: Self::random(rng, deep - 1).into(),
                two: (rng.below(2) == 0).then(|| Self::random(rng, deep - 1).into()),
            },
            18 => Self::Adjacent(match rng.below(3) {
                0 => Adjacent::Nothing,
                1 => Adjacent::One(Self::random(rng, deep - 1).into()),
                _ => Adjacent::Two((rng.below(2) == 0).then_some(()), 'x'),
            }),
            _ => {
                let shape = Self::random(rng, deep - 1);
                // Don't put 128-bit numbers in an untagged enum. serde decodes such enums through a
                // buffer that doesn't support these numbers.
                if format!("{shape:?}").contains("Wide") {
                    shape
                } else {
                    Self::Untagged(Untagged::Named { shape: shape.into() })
                }
            }
        }
    }
}

impl Flat {
    fn random(rng: &mut TestRng) -> Self {
        let note = [None, Some(None), Some(Some(String::new()))][rng.below(3)].clone();
        let more = More { at: [9; 4].into(), bits: rng.some(|rng| rng.below(2) == 0) };
        Self { note, more }
    }
}
