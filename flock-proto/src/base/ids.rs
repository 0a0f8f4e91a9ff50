//! Names, ids and other numbers that identify something. Names are validated when they are created,
//! so no other code checks them again.

use std::fmt;
use std::sync::Arc;

use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use smol_str::SmolStr;
use xxhash_rust::xxh3::xxh3_64;

use crate::{Rng, Time};

/// Why a text can't be a name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum NameError {
    /// The text is empty.
    #[error("a name must not be empty")]
    Empty,
    /// The text is longer than 255 bytes. Contains the length.
    #[error("a name may have at most 255 bytes of UTF-8, but this one has {0}")]
    TooLong(usize),
    /// The text contains this control character.
    #[error("a name must not contain control characters, but this one contains {0:?}")]
    Control(char),
    /// The text that an id's `Display` writes doesn't parse to an id with the same text. No bird
    /// can have this id.
    #[error("the id's text changes or is refused when it is parsed; check `Display` and `FromStr`")]
    UnstableId,
}

/// Whether the bytes are a valid name that consists only of printable ASCII. Nearly all names do,
/// so this is the fast path of name validation. Speed matters because a nest validates each name in
/// its registry several times.
pub(crate) fn is_plain(name: &[u8]) -> bool {
    // Visits every byte instead of stopping early, so that the compiler can check sixteen bytes at
    // a time.
    let plain = name.iter().fold(true, |plain, byte| plain & matches!(byte, b' '..=b'~'));
    plain && (1..=255).contains(&name.len())
}

pub(crate) fn check(text: &str) -> Result<(), NameError> {
    if is_plain(text.as_bytes()) {
        return Ok(());
    }
    if text.is_empty() {
        return Err(NameError::Empty);
    }
    if text.len() > 255 {
        return Err(NameError::TooLong(text.len()));
    }
    match text.chars().find(|c| c.is_control()) {
        Some(c) => Err(NameError::Control(c)),
        None => Ok(()),
    }
}

/// Serialises `Arc<str>` fields of frames: `#[serde(with = "shared_text")]`.
pub(crate) mod shared_text {
    use crate::base::ids::{Arc, Deserialize, Deserializer, Serializer};

    pub(crate) fn serialize<S: Serializer>(text: &Arc<str>, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_str(text)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Arc<str>, D::Error> {
        String::deserialize(from).map(Into::into)
    }
}

/// The hash of a name given as text. Equals [`BirdName::hash64`] and [`NestName::hash64`] of that
/// name.
pub fn hash64(name: &str) -> u64 {
    xxh3_64(name.as_bytes())
}

macro_rules! name {
    ($(#[$doc:meta])* $name:ident($text:ty)) => {
        $(#[$doc])*
        #[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name($text);

        impl $name {
            /// Creates a name from 1 to 255 bytes of UTF-8 without control characters.
            ///
            /// # Errors
            /// [`NameError`] says which of these conditions the text breaks.
            pub fn new(text: &str) -> Result<Self, NameError> {
                check(text)?;
                Ok(Self(text.into()))
            }

            /// The name as text.
            pub fn as_str(&self) -> &str {
                &self.0
            }

            /// The name's xxh3 hash (64 bits, seed 0). It determines the position on the ring and
            /// in hash tables.
            pub fn hash64(&self) -> u64 {
                hash64(&self.0)
            }
        }

        impl Serialize for $name {
            fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
                to.serialize_str(&self.0)
            }
        }

        impl<'de> Deserialize<'de> for $name {
            fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
                String::deserialize(from)?.try_into().map_err(D::Error::custom)
            }
        }

        impl TryFrom<String> for $name {
            type Error = NameError;
            fn try_from(text: String) -> Result<Self, NameError> {
                Self::new(&text)
            }
        }

        impl From<$name> for String {
            fn from(name: $name) -> Self {
                name.as_str().into()
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{:?}", self.0)
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(&self.0)
            }
        }
    };
}

name! {
    /// The name of a bird, unique in its flock.
    ///
    /// Names of up to 23 bytes are stored inline. Reading such a name needs no further memory
    /// access.
    BirdName(SmolStr)
}

impl std::borrow::Borrow<str> for BirdName {
    fn borrow(&self) -> &str {
        &self.0
    }
}

impl BirdName {
    pub(crate) fn trusted(text: &str) -> Self {
        debug_assert_eq!(check(text), Ok(()));
        Self(text.into())
    }
}

name! {
    /// The name of a nest. Stays the same across restarts, and determines the nest's points on the
    /// ring.
    NestName(Arc<str>)
}

macro_rules! number {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(
            Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
        )]
        #[serde(transparent)]
        pub struct $name(pub u64);

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{}({:x})", stringify!($name), self.0)
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{:x}", self.0)
            }
        }
    };
}

number! {
    /// Identifies an incarnation, which is one run of a nest's process. The high bits hold the
    /// start time in milliseconds, so later runs have greater IDs. The low 22 bits are random.
    NestId
}
impl NestId {
    /// The number of random low bits. A collision would be serious: if two nests on two sides of a
    /// partition had the same incarnation, the sides could never merge.
    const RANDOM_BITS: u32 = 22;

    /// Generates the incarnation of a nest that starts now. The 42-bit millisecond timestamp
    /// overflows in the year 2109.
    pub(crate) fn draw(rng: &mut Rng, now: Time) -> Self {
        Self((now.as_micros() / 1000) << Self::RANDOM_BITS | rng.below(1 << Self::RANDOM_BITS))
    }

    /// Generates an ID greater than `above`. If the timestamp in `above` lies in the future, the ID is
    /// `above` plus a random offset. Many nests may pass the same `above`, so the offset has 22 bits to
    /// make a collision unlikely.
    pub(crate) fn draw_above(rng: &mut Rng, now: Time, above: Self) -> Self {
        let drawn = Self::draw(rng, now);
        drawn.max(Self(above.0.saturating_add(1 + rng.below(1 << Self::RANDOM_BITS))))
    }
}

number! {
    /// Identifies a species: the hash of its wire name.
    SpeciesId
}
number! {
    /// Identifies a message type: the hash of its wire name.
    MessageId
}
number! {
    /// A fencing token. Send it with each write to an external store, so that the store can reject
    /// writes from an old instance of the bird. The token grows whenever the bird continues on
    /// another nest. It stays the same when a crashed bird restarts on the same nest.
    ///
    /// The token is a timestamp from the nest's hybrid logical clock, so clock skew matters when a
    /// nest dies. If the dead nest's clock was far enough ahead, the next nest could issue a
    /// smaller token. Birds of the species in [`Me::fenced`](crate::Me::fenced) therefore wait to
    /// hatch until their new token is certain to be greater.
    ///
    /// During a partition, each side issues its own token. Afterwards, the surviving instance gets
    /// a token greater than both.
    Fence
}
number! {
    /// A hash of a nest's member list. Lists with the same members, states and weights have the
    /// same fingerprint. Joining members don't count.
    Fingerprint
}
number! {
    /// Identifies a request that the driver passes to the core. The answer contains the same ID.
    /// Later requests have greater numbers.
    ReqId
}

impl SpeciesId {
    /// The id of the species with this wire name.
    ///
    /// Don't use [`std::any::type_name`] as a wire name: its text may change with the compiler.
    pub const fn of(name: &str) -> Self {
        Self(xxhash_rust::const_xxh3::xxh3_64(name.as_bytes()))
    }
}

impl MessageId {
    /// The id of the message with this wire name.
    ///
    /// Don't use [`std::any::type_name`] as a wire name: its text may change with the compiler.
    pub const fn of(name: &str) -> Self {
        Self(xxhash_rust::const_xxh3::xxh3_64(name.as_bytes()))
    }
}

/// Identifies one registry operation by the incarnation that issued it, and a sequence number. Each
/// incarnation numbers its operations from 1 without gaps.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Dot {
    /// The incarnation that issued the operation.
    pub origin: NestId,
    /// The operation's sequence number. Each incarnation counts its operations from 1.
    pub seq: u64,
}

impl fmt::Debug for Dot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:x}.{}", self.origin.0, self.seq)
    }
}

/// Tells the builds of one species apart. It says nothing about their order.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct BuildId(pub u64);

#[cfg(test)]
mod tests {
    use crate::base::ids::*;

    #[test]
    fn a_name_has_1_to_255_bytes_and_no_control_characters() {
        assert_eq!(BirdName::new(""), Err(NameError::Empty));
        assert_eq!(BirdName::new(&"é".repeat(128)), Err(NameError::TooLong(256)));
        assert_eq!(BirdName::new("a\nb"), Err(NameError::Control('\n')));
        assert!(BirdName::new(&"x".repeat(255)).is_ok());
        assert!(BirdName::new("ein Rotkehlchen 🐦").is_ok());
    }

    #[test]
    fn nests_that_draw_above_the_same_id_from_the_future_get_different_ids() {
        let above = NestId(1 << 62);
        let draw = |seed| NestId::draw_above(&mut Rng::new(seed), Time::default(), above);
        let ids: std::collections::BTreeSet<_> = (0..300).map(draw).collect();
        assert_eq!(ids.len(), 300);
        assert!(ids.iter().all(|id| *id > above));
    }

    #[test]
    fn ids_of_wire_names_never_change() {
        assert_eq!(SpeciesId::of("counter").0, xxh3_64(b"counter"));
        assert_eq!(BirdName::new("robin").map(|n| n.hash64()), Ok(17_817_985_575_378_428_623));
    }
}
