//! Which nest owns a name, and which nest runs a bird.
//!
//! - `view`: the members.
//! - `ring`: the consistent hash ring.
//! - `slots`: the rule that evens out the nests' shares of the ring.
//! - `profile`: what a nest can run, and what a bird needs.
//! - `plain_hosts`: which nests may join a flock that has durable species.
//! - `eligibility`: finds the first nest on the ring that can run a bird.

pub(crate) mod eligibility;
pub(crate) mod plain_hosts;
pub(crate) mod profile;
pub(crate) mod ring;
mod slots;
pub(crate) mod view;
