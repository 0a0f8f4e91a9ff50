//! Which nest owns a name, and which nest runs a bird.
//!
//! - `view`: the members.
//! - `ring`: the consistent hash ring.
//! - `slots`: the rule that evens out the nests' shares of the ring.
//! - `profile`: what a nest can run, and what a bird needs.
//! - `plain_hosts`: which nests may join a flock that has durable species.
//! - `eligibility`: finds the first nest on the ring that can run a bird.
//!
//! To add a rule about which nests may run a bird:
//!
//! 1. Add the nest's property to `Profile` (filled by `own_profile` in `nest/io/peers.rs`), and the
//!    bird's to `Needs`. Test it in `Profile::meets`. The property travels in `WireProfile`, and
//!    the need in the bird's `Arguments`, from which `Needs` is read.
//! 2. Add the property to `Profile::hash_into`, because views with equal fingerprints must place
//!    all birds alike.
//! 3. In `eligibility.rs`, add it to `differ`. Otherwise the view counts as uniform, and the rule
//!    is never asked. `runner` asks only for birds for which `Needs::has_labels` is true.
//!
//! To add a way to spread names over nests, add a `Rule` in `ring.rs`, and choose it in
//! `agreed_rule` in `eligibility.rs`. `nest/membership/plain_ring.rs` delays the switch.
//!
//! Everything else asks [`View`](crate::View), so hand-overs, checkpoints, the routes of calls and
//! forecasts follow a new rule without a change. A rule decides where birds run; it can't make a
//! bird run twice, provided that it reads only what the fingerprint covers. Released nests must
//! compute the same owners, so apply it only while all members support it, or spell it as a label,
//! as `older.rs` does for durable species. Placement can't see `Features`, so announce that support
//! in `Profile`. A view that isn't uniform also changes how requests, seals and hand-overs work: see
//! the callers of `View::is_uniform`.

pub(crate) mod eligibility;
pub(crate) mod plain_hosts;
pub(crate) mod profile;
pub(crate) mod ring;
mod slots;
pub(crate) mod view;
