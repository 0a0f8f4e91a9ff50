//! The codes of [`CallError`] on the wire. Receipts store them too, through `stored`, so a code never changes.

use crate::base::error::CallError;

impl CallError {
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
            Self::NoQuorum => 15,
            Self::NoEligibleNest => 16,
            Self::NotStored { .. } => 17,
            Self::KeyReused => 18,
            Self::Unfinished => 19,
            Self::BadKey => 20,
            Self::Erased => 21,
            Self::NotHatched { .. } => 22,
            Self::TryLater { .. } => 23,
            Self::Discarded => 24,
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
            _ => "",
        }
    }

    /// Creates an error from its code and text on the wire. Later versions may send codes that this
    /// version doesn't know. These become `OutcomeUnknown`, because the bird may have handled the
    /// call.
    pub(crate) fn from_code(code: u8, text: &str) -> Self {
        match code {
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
            15 => Self::NoQuorum,
            16 => Self::NoEligibleNest,
            17 => Self::NotStored { reason: text.into() },
            18 => Self::KeyReused,
            19 => Self::Unfinished,
            20 => Self::BadKey,
            21 => Self::Erased,
            22 => Self::NotHatched { reason: text.into() },
            23 => Self::TryLater { reason: text.into() },
            24 => Self::Discarded,
            _ => Self::OutcomeUnknown,
        }
    }
}
