//! Which nests are alive: the SWIM protocol (by the crate foca), and the metadata that nests
//! publish about themselves.

mod packet;
mod roster;
mod swim;

#[cfg(feature = "sim")]
pub(crate) use crate::membership::packet::reread;
pub(crate) use crate::membership::packet::{Ping, ping_in};
pub(crate) use crate::membership::roster::Roster;
pub(crate) use crate::membership::swim::Swim;
