//! Keys, certificates, and encrypted connections. Uses only `runtime`.
//!
//! - `cluster_key`, `certificates`: the credentials that users configure.
//! - `user_key`: the key of nests that have none, on systems that don't tell who owns a socket.
//! - `secure_stream`: the two directions of a connection, encrypted or plain.
//! - `noise`: key exchange for nests that share a cluster key.
//! - `noise_record`: encryption for those nests.
//! - `tls_session`: key exchange and encryption for nests with certificates.
//! - `noise_messages`: the frames of the key exchange, and refusals if keys or certificates don't
//!   match. `handshake_error`: why a handshake failed.

#[cfg(feature = "tls")]
pub(crate) mod certificates;
#[cfg(feature = "noise")]
pub(crate) mod cluster_key;
pub(crate) mod handshake_error;
#[cfg(feature = "noise")]
pub(crate) mod noise;
pub(crate) mod noise_messages;
#[cfg(feature = "noise")]
pub(crate) mod noise_record;
pub(crate) mod secure_stream;
#[cfg(feature = "tls")]
pub(crate) mod tls_session;
#[cfg(all(feature = "noise", unix))]
pub(crate) mod user_key;

/// The first byte of each handshake frame, which is also part of the Noise prologue. It never changes with the wire
/// version, so that any two versions of Flock get far enough to tell each other why they can't link.
pub(crate) const HANDSHAKE: u8 = 1;

/// Maximum length of a handshake frame in bytes, without its length prefix.
pub(crate) const MAX_HELLO: usize = 1024;

/// Size of a frame's length prefix, in bytes.
pub(crate) const PREFIX: usize = 4;
