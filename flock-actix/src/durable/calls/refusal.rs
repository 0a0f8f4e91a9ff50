//! What a bird answers to a message from an outbox or the inbox, and why it hasn't taken one.
//!
//! The answer is a boolean that says whether the bird has handled the message, or the text of its method's error.

use bytes::Bytes;

use crate::base::codec;
use crate::base::error::CallError;

/// The text of a method's error is cut to this many bytes, because its sender may store it.
const MAX_REASON: usize = 1000;

/// The answers `false` and `true`, encoded.
const IS_HANDLED: [&[u8]; 2] = [&[0xc2], &[0xc3]];

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Refusal {
    /// The method has returned this error. The sender may give up.
    #[error("its method has returned an error: {0}")]
    Undone(String),
    #[error(transparent)]
    Failed(#[from] CallError),
}

impl Refusal {
    /// The outcome that a span shows.
    pub(crate) const fn label(&self) -> &'static str {
        match self {
            Self::Undone(_) => "undone",
            Self::Failed(error) => error.label(),
        }
    }
}

/// The error of a method that has failed after Flock had refused it something for a temporary reason.
pub(crate) fn transient(why: &str) -> CallError {
    CallError::try_later(cut(why))
}

pub(crate) const fn encode_is_handled(is_handled: bool) -> Bytes {
    Bytes::from_static(IS_HANDLED[is_handled as usize])
}

pub(crate) fn encode_undone(why: &str) -> Result<Bytes, CallError> {
    Ok(codec::encode(&cut(why).to_owned())?.into())
}

/// Returns whether the bird has handled the message.
pub(crate) fn read_answer(answer: &[u8]) -> Result<bool, Refusal> {
    match IS_HANDLED.iter().position(|encoded| *encoded == answer) {
        Some(at) => Ok(at == 1),
        None => Err(Refusal::Undone(codec::decode(answer)?)),
    }
}

fn cut(why: &str) -> &str {
    &why[..why.floor_char_boundary(MAX_REASON)]
}

#[cfg(test)]
mod tests {
    use crate::durable::calls::refusal::*;

    #[test]
    fn each_answer_is_read_back_and_a_long_error_is_cut() {
        for is_handled in [false, true] {
            assert_eq!(read_answer(&encode_is_handled(is_handled)), Ok(is_handled));
        }
        let undone = |why: &str| read_answer(&encode_undone(why).unwrap());
        assert_eq!(undone("no"), Err(Refusal::Undone("no".into())));
        assert_eq!(undone(&"€".repeat(400)), Err(Refusal::Undone("€".repeat(333))));
        assert!(matches!(read_answer(&[]), Err(Refusal::Failed(CallError::NotDecodable(_)))));
    }
}
