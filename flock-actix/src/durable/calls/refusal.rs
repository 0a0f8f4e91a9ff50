//! Why a bird hasn't taken a wrapped message.
//!
//! On the wire, each refusal is a [`CallError`] to which nests of version 0.1.2 react in the right way. Only this
//! file knows which.

use crate::base::error::CallError;

/// The text of a method's error is cut to this many bytes, because its sender may store it.
const MAX_REASON: usize = 1000;

/// Marks a `NotEncodable` as [`Refusal::Undone`]. Released nests look for these bytes, so they must stay.
const UNDONE_ON_THE_WIRE: &str = "its method has returned an error: ";

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Refusal {
    /// The handler of an earlier attempt still runs, or the message before it in its outbox hasn't arrived, or
    /// the receiver is overloaded. The sender tries again.
    #[error("{}", CallError::Overloaded)]
    NotYet,
    /// The method for a message from an outbox or the inbox has returned this error. The sender may give up.
    #[error("its method has returned an error: {0}")]
    Undone(String),
    #[error(transparent)]
    Other(CallError),
}

impl Refusal {
    /// The method has returned this error after Flock had refused it something for a temporary reason.
    pub(crate) fn transient(why: &str) -> Self {
        Self::Other(CallError::try_later(cut(why)))
    }

    pub(crate) fn of(error: &CallError) -> Self {
        match error {
            CallError::Overloaded => Self::NotYet,
            CallError::NotEncodable(text)
                if let Some(why) = text.strip_prefix(UNDONE_ON_THE_WIRE) =>
            {
                Self::Undone(why.into())
            }
            error => Self::Other(error.clone()),
        }
    }
}

impl From<Refusal> for CallError {
    fn from(refusal: Refusal) -> Self {
        match refusal {
            Refusal::NotYet => Self::Overloaded,
            Refusal::Undone(why) => Self::NotEncodable([UNDONE_ON_THE_WIRE, cut(&why)].concat()),
            Refusal::Other(error) => error,
        }
    }
}

fn cut(why: &str) -> &str {
    &why[..why.floor_char_boundary(MAX_REASON)]
}

#[cfg(test)]
mod tests {
    use crate::durable::calls::refusal::*;

    #[test]
    fn each_refusal_has_its_released_code_and_text() {
        let quoted = "till: its method has returned an error: no";
        for (refusal, code, text) in [
            (Refusal::NotYet, 9, ""),
            (Refusal::Undone("no".into()), 12, "its method has returned an error: no"),
            (Refusal::Other(CallError::NotEncodable(quoted.into())), 12, quoted),
            (Refusal::transient("full"), 23, "its method has failed for now: full"),
            (Refusal::Other(CallError::Erased), 21, ""),
            (Refusal::Other(CallError::Discarded), 24, ""),
        ] {
            assert_eq!(Refusal::of(&CallError::from_code(code, text)), refusal);
            let error = CallError::from(refusal);
            assert_eq!((error.code(), error.text()), (code, text));
        }
    }
}
