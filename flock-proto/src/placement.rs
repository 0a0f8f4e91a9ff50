//! Which nest owns a name, and which nest runs a bird.
//!
//! - `view`: the members.
//! - `ring`: the consistent hash ring.
//! - `slots`: the rule that evens out the nests' shares of the ring.
//! - `profile`: what a nest can run, and what a bird needs.
//! - `eligibility`: finds the first nest on the ring that can run a bird.

pub(crate) mod eligibility;
pub(crate) mod profile;
pub(crate) mod ring;
mod slots;
pub(crate) mod view;
