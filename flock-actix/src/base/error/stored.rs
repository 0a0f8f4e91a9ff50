//! The form of a [`CallError`] in a receipt. It has the code and the text of the wire, except for three errors. Each of
//! those is stored with the code of another error, and is told from it by its text.

use crate::base::error::CallError;

const TIMED_OUT: u8 = 7;
const NOT_STORED: u8 = 17;
const ERASED: u8 = 21;

/// Tells `Discarded` from `Erased`.
const DISCARDED: &str = "discarded";

/// Begins the reason of a `TryLater`, and tells it from `NotStored`.
const FOR_NOW: &str = "its method has failed for now: ";

impl CallError {
    /// `why` is the text of the method's error.
    pub(crate) fn try_later(why: &str) -> Self {
        Self::TryLater { reason: [FOR_NOW, why].concat() }
    }

    pub(crate) fn to_stored(&self) -> (u8, &str) {
        match self {
            Self::NotHatched { reason } => (TIMED_OUT, reason),
            Self::TryLater { reason } => (NOT_STORED, reason),
            Self::Discarded => (ERASED, DISCARDED),
            error => (error.code(), error.text()),
        }
    }

    pub(crate) fn from_stored(code: u8, text: &str) -> Self {
        match code {
            TIMED_OUT if !text.is_empty() => Self::NotHatched { reason: text.into() },
            NOT_STORED if text.starts_with(FOR_NOW) => Self::TryLater { reason: text.into() },
            ERASED if text == DISCARDED => Self::Discarded,
            code => Self::from_code(code, text),
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::base::error::CallError;

    #[test]
    fn errors_that_share_a_stored_code_keep_their_bytes() {
        for (error, code, text) in [
            (CallError::TimedOut, 7, ""),
            (CallError::NotHatched { reason: "no database".into() }, 7, "no database"),
            (CallError::NotStored { reason: "full".into() }, 17, "full"),
            (CallError::try_later("full"), 17, "its method has failed for now: full"),
            (CallError::Erased, 21, ""),
            (CallError::Discarded, 21, "discarded"),
        ] {
            assert_eq!(error.to_stored(), (code, text));
            assert_eq!(CallError::from_stored(code, text), error);
        }
    }
}
