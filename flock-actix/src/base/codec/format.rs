//! Marker bytes, limits and errors shared by the encoder and the decoder. The format is described
//! in docs/internals/wire.md.

use std::fmt::{self, Display, Write};

/// Starts an escape sequence. MessagePack never uses this byte. The next byte is one of the
/// constants below.
pub(super) const ESCAPE: u8 = 0xc1;
pub(super) const EXTENDED: u8 = 2;
/// Wraps the next value in `Some`. Needed for values such as `Some(None)`, which would otherwise be
/// decoded as `None`.
pub(super) const SOME: u8 = 3;
/// A list of `u8`. The bytes follow as a MessagePack `bin`.
pub(super) const BYTE_LIST: u8 = 4;
/// Marks a number that fits in neither `u64` nor `i64`. The number's 16 bytes follow.
pub(super) const U128: u8 = 5;
pub(super) const I128: u8 = 6;
/// Starts a stored value whose type has a version above 1. Four bytes follow, and then the payload.
pub(super) const VERSION: u8 = 7;

pub(super) const NIL: u8 = 0xc0;
/// The marker for a one-entry map, which is how an enum variant with data is encoded.
pub(super) const VARIANT: u8 = 0x81;

/// rmp-serde and rmpv represent MessagePack's `ext` type as a newtype struct with this name.
pub(super) const EXT: &str = rmp_serde::MSGPACK_EXT_STRUCT_NAME;

/// How payloads are encoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Format {
    /// MessagePack as rmp-serde writes it, with structs encoded as maps of named fields. Only
    /// stored values have this format.
    Plain,
    /// MessagePack with escapes for values that `Plain` can't represent. Types are encoded in their
    /// human-readable form, as in JSON. Messages and answers always have this format.
    Extended,
}

impl Format {
    pub(super) fn of(payload: &[u8]) -> Self {
        if payload.starts_with(&[ESCAPE, EXTENDED]) { Self::Extended } else { Self::Plain }
    }
}

/// Whether a deserializer with this type of error is Flock's own.
#[inline(always)]
pub(crate) fn is_own_error<E>() -> bool {
    std::any::type_name::<E>() == std::any::type_name::<Error>()
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Depth {
    /// The number of lists and maps around the value.
    levels: u8,
    /// The number of `Some`s around the value. This count needs its own limit, because a type like
    /// `struct Chain(Option<Box<Chain>>)` can nest deeply without any list or map.
    somes: u16,
}

impl Depth {
    /// How deep lists and maps may be nested. serde_json has the same limit.
    const MAX_LEVELS: u8 = 128;
    const MAX_SOMES: u16 = 256;

    #[inline]
    pub(super) fn in_list(self) -> Result<Self, Error> {
        match self.levels {
            0..Self::MAX_LEVELS => Ok(Self { levels: self.levels + 1, ..self }),
            most => Err(Error::new(format!("it is nested more than {most} levels deep"))),
        }
    }

    pub(super) const fn levels(self) -> u8 {
        self.levels
    }

    #[inline]
    pub(super) fn in_some(self) -> Result<Self, Error> {
        match self.somes {
            0..Self::MAX_SOMES => Ok(Self { somes: self.somes + 1, ..self }),
            most => Err(Error::new(format!("more than {most} `Some`s are nested"))),
        }
    }
}

/// Why a value can't be encoded or decoded. Boxed to keep `Result`s small: every nested value
/// returns one.
#[derive(Debug, thiserror::Error)]
#[error("{}", .0.0)]
pub(crate) struct Error(Box<Text>);

#[derive(Debug)]
struct Text(String);

impl Error {
    #[cold]
    pub(super) fn new(text: impl Into<String>) -> Self {
        Self(Box::new(Text(text.into())))
    }
}

/// Adds the name of a type to an encoding or decoding error message.
pub(super) fn of_type(name: &str, why: &str) -> String {
    format!("`{name}`: {why}")
}

/// An error message truncated to a maximum length, because serde's type errors can quote the entire
/// value.
struct Short(String);

impl fmt::Write for Short {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        const MOST: usize = 500;
        let room = MOST.saturating_sub(self.0.len());
        self.0.push_str(text.get(..text.floor_char_boundary(room)).unwrap_or_default());
        if text.len() <= room {
            return Ok(());
        }
        self.0.push('…');
        // Return an error so that the formatter stops writing.
        Err(fmt::Error)
    }
}

impl serde::ser::Error for Error {
    #[cold]
    fn custom<T: Display>(text: T) -> Self {
        let mut short = Short(String::new());
        let _ = write!(short, "{text}");
        Self::new(short.0)
    }
}

impl serde::de::Error for Error {
    #[cold]
    fn custom<T: Display>(text: T) -> Self {
        serde::ser::Error::custom(text)
    }
}
