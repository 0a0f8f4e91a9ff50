//! The species that the other modules run. The fixtures have birds of them, so don't change what they store.

pub(crate) mod account;
pub(crate) mod club;
pub(crate) mod jar;
#[cfg(feature = "full")]
pub(crate) mod office;
pub(crate) mod poller;
pub(crate) mod room;
pub(crate) mod stall;
pub(crate) mod till;
pub(crate) mod wallet;
