//! The base: what all other layers use. It imports none of them.
//!
//! - `error`: the errors that programs see.
//! - `codec`: encodes and decodes messages and states.
//! - `documents`: the answers of the JSON API, which `flockctl` shares.
//! - `runtime`: the sockets, threads and clocks of a nest, real or simulated.
//! - `spans`: the spans for traces.
//! - `shell`: quotes the words of printed commands.
//! - `collections`: maps, sets and sorting that are quick to compile.
//! - `spare_buffers`: reuses large buffers.

pub(crate) mod codec;
pub(crate) mod collections;
#[doc(hidden)]
pub(crate) mod documents;
pub(crate) mod error;
pub(crate) mod runtime;
pub(crate) mod shell;
pub(crate) mod spans;
pub(crate) mod spare_buffers;
