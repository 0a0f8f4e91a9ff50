//! The codes of [`CallError`] on the wire.

use crate::calls::CallError;

/// Tells `Discarded` from `Erased`. They share a code, because older nests would repeat a call after an
/// unknown one.
const DISCARDED: &str = "discarded";

/// Begins the reason of a `TryLater`, and tells it from `NotStored`, for which older nests take it.
const FOR_NOW: &str = "its method has failed for now: ";

impl CallError {
    /// `why` is the text of the method's error.
    pub(crate) fn try_later(why: &str) -> Self {
        Self::TryLater { reason: [FOR_NOW, why].concat() }
    }

    /// The error's code on the wire. 0 means that there is no error.
    pub(crate) const fn code(&self) -> u8 {
        match self {
            Self::NoSuchBird => 1,
            Self::WrongSpecies { .. } => 2,
            Self::NotHeard => 3,
            Self::Crashed => 4,
            Self::Grounded { .. } => 5,
            Self::Interrupted => 6,
            Self::TimedOut => 7,
            Self::OutcomeUnknown => 8,
            // `Busy` arises on the calling nest, and is never sent.
            Self::Overloaded | Self::Busy => 9,
            Self::Leaving => 10,
            Self::NotDecodable(_) => 11,
            // A transaction's refusal is never sent as an error.
            Self::NotEncodable(_) | Self::Transaction(_) => 12,
            Self::Unbound => 13,
            Self::UnknownSpecies => 14,
            Self::NoQuorum => 15,
            Self::NoEligibleNest => 16,
            Self::NotStored { .. } | Self::TryLater { .. } => 17,
            Self::KeyReused => 18,
            Self::Unfinished => 19,
            Self::BadKey => 20,
            Self::Erased | Self::Discarded => 21,
            Self::NotHatched { .. } => 7,
        }
    }

    /// The text that is sent along with the code.
    pub(crate) fn text(&self) -> &str {
        match self {
            Self::WrongSpecies { actual } => actual.as_deref().unwrap_or_default(),
            Self::Grounded { reason }
            | Self::NotHatched { reason }
            | Self::NotStored { reason }
            | Self::TryLater { reason } => reason,
            Self::NotDecodable(text) | Self::NotEncodable(text) => text,
            Self::Discarded => DISCARDED,
            _ => "",
        }
    }

    /// Creates an error from its code and text on the wire. Later versions may send codes that this
    /// version doesn't know. These become `OutcomeUnknown`, because the bird may have handled the
    /// call.
    pub(crate) fn from_code(code: u8, text: &str) -> Self {
        match code {
            7 if !text.is_empty() => Self::NotHatched { reason: text.into() },
            1 => Self::NoSuchBird,
            2 => Self::WrongSpecies { actual: (!text.is_empty()).then(|| text.into()) },
            3 => Self::NotHeard,
            4 => Self::Crashed,
            5 => Self::Grounded { reason: text.into() },
            6 => Self::Interrupted,
            7 => Self::TimedOut,
            9 => Self::Overloaded,
            10 => Self::Leaving,
            11 => Self::NotDecodable(text.into()),
            12 => Self::NotEncodable(text.into()),
            13 => Self::Unbound,
            14 => Self::UnknownSpecies,
            15 => Self::NoQuorum,
            16 => Self::NoEligibleNest,
            17 if text.starts_with(FOR_NOW) => Self::TryLater { reason: text.into() },
            17 => Self::NotStored { reason: text.into() },
            18 => Self::KeyReused,
            19 => Self::Unfinished,
            20 => Self::BadKey,
            21 if text == DISCARDED => Self::Discarded,
            21 => Self::Erased,
            _ => Self::OutcomeUnknown,
        }
    }
}
