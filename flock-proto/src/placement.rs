//! Which nest owns a name, and which nest runs a bird.
//!
//! - `view`: the members.
//! - `ring`: the consistent hash ring.
//! - `slots`: the rule that evens out the nests' shares of the ring.
//! - `profile`: what a nest can run.
//! - `arguments`: what a bird needs. `fields` has the encoding.
//! - `non_durable_hosts`: which nests may join a flock that has durable species.
//! - `eligibility`: finds the first nest on the ring that can run a bird.
//!
//! Existing features cover most rules. To keep all birds off a nest, give it weight 0. To restrict
//! single birds, use a label, which an idle or stored bird
//! keeps. A nest's settings are in `Hosting`. Users set them through `api/builder/hosting.rs` and
//! `settings.rs` of `flock-actix`, and `docs/reference/configuration.md` lists them.
//!
//! The steps for a new rule depend on its kind:
//!
//! - a rule about a species and a nest's own settings: see `SpeciesRules` in `base/hosting.rs`;
//! - any other rule: see the header of `profile.rs`.
//!
//! Calls are routed by name and species alone (`calls/call_route.rs`), and the core corrects a
//! wrong guess. A rule can't make a bird run twice, on two conditions. It must read only what the
//! view's fingerprint covers. And between two uniform views, it may move a name only to a nest that has
//! joined or gained weight, or from one that has left or lost weight, as `Ring::may_gain` and
//! `View::keeps_names_of` assume.
//!
//! All nests must compute the same owners and fingerprints, so a change of either needs a new wire
//! version. If nests differ in the birds that they can run, requests, seals and hand-overs work
//! differently, too: see the callers of `View::is_uniform`.

pub(crate) mod arguments;
pub(crate) mod eligibility;
mod fields;
pub(crate) mod non_durable_hosts;
pub(crate) mod profile;
pub(crate) mod ring;
mod slots;
pub(crate) mod view;
