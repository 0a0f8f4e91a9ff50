//! The decoders for data from other nests and from browsers, for fuzzing.
//!
//! This module is for the tests of this project. It may change at any time.

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::base::codec;
pub use crate::testing::link_decoders::{LIMITS, SealedLink, frames, knock, word};

/// Decodes a message or a reply as if it came from another nest.
pub fn payload<T: DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    codec::decode(bytes).ok()
}

/// Encodes a message or a reply.
pub fn encoded<T: Serialize>(value: &T) -> Option<Vec<u8>> {
    codec::encode(value).ok()
}

/// Encodes a value in the plain format, which most stored values have.
pub fn encoded_plainly<T: Serialize>(value: &T) -> Option<Vec<u8>> {
    codec::encode_plainly(value).ok()
}

/// Decodes a socket's message as if it came from a browser. Returns the id of a command, and its body or that of
/// a signal. Needs the feature `actix-ws` or `axum-ws`.
#[cfg(feature = "ws")]
pub fn socket_message<T: DeserializeOwned>(text: &[u8]) -> Option<(Option<String>, Option<T>)> {
    use crate::web::socket::protocol::{Request, body};

    Some(match Request::decode(text).ok()? {
        Request::Hello(_) => (None, None),
        Request::Command { id, .. } => (Some(id), body(text).ok()),
        Request::Signal => (None, body(text).ok()),
    })
}
