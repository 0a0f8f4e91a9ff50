//! Tests of the links over real sockets. Mocks replace the layers above the links, and record what
//! they receive.

mod data;
mod fixture;
mod handshakes;
mod keep_alive;
#[cfg(feature = "noise")]
mod keys;
mod resuming;
#[cfg(feature = "tls")]
mod tls;
mod unauthenticated;
mod versions;
