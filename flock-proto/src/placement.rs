//! Which nest owns a name, and which nest runs a bird.
//!
//! - `view`: the members.
//! - `ring`: the consistent hash ring.
//! - `slots`: the rule that evens out the nests' shares of the ring.
//! - `profile`: what a nest can run, and what a bird needs.
//! - `plain_hosts`: which nests may join a flock that has durable species.
//! - `eligibility`: finds the first nest on the ring that can run a bird.
//!
//! The topics ask two questions, both answered in `eligibility.rs`. `runner` says where a bird
//! belongs: owners, hand-overs and forecasts follow it. `is_eligible` says whether a nest may run
//! the bird, and is also true for a nest that waits for a rebalance. `Birds::can_run` (starts,
//! hatches, conflicts, redirects) and the choice of a standby
//! (`nest/snapshots/checkpoint_sender.rs`) ask only that. So `runner` must stay the first eligible
//! nest on the ring. A rule that depends on other nests, such as "only if no other nest can",
//! belongs in `is_eligible`, and `runner` must skip its shortcut for it. The standby is chosen
//! while the bird's own nest counts, so it may then not be the next runner.
//!
//! Most rules about which nests may run a bird need no new mechanism. A nest of weight 0 runs none.
//! A rule for single birds is best an ordinary label, which reaches released nests, the store, and
//! the bird after a sleep. A fixed rule for a whole species belongs in `own_profile`
//! (`nest/io/peers.rs`), which leaves out the species that a nest can't run. Placement ignores
//! labels and species beside version 0.1.0, so a rule that must hold even then also belongs in
//! `Birds::can_run`. For any other rule (one about nests alone skips steps 2 and 5):
//!
//! 1. Add the nest's property to `Hosting`, and in `profile.rs` to `Profile` and, as an `Option`,
//!    to `WireProfile`. Fill it in `own_profile`, which runs once. A later change must raise the
//!    profile's `version` and send it again, as `nest/membership/plain_ring.rs` does. Users set it
//!    through `api/builder/hosting.rs` and `settings.rs` of `flock-actix`.
//! 2. In `profile.rs`, add the bird's need to `Needs`, and test it in `Profile::meets`. `older.rs`
//!    spells it into the bytes of `Arguments`. `Arguments::with_store` and a durable bird's row
//!    rebuild those, so they must keep it: see step 4 in `registry/record.rs`. `Needs` doesn't know
//!    the bird's name. For a rule about names, derive a need where the record is written
//!    (`nest/birds/starts.rs` and `nest/birds/first_call.rs`).
//! 3. In `eligibility.rs`, add the property to `differ`, and the need to the shortcut in
//!    `Placement::runner`. Otherwise the ring alone picks the owner, which then can't run the bird.
//! 4. Add the property to `Profile::hash_into`, for views in which all members support it. Views
//!    with equal fingerprints must place all birds alike.
//! 5. Released nests take an unknown need for a label that no nest has. Add a `Newer`, and refuse
//!    such starts beside them, as `nest/requests/requester.rs` and `nest/birds/starts.rs` do for
//!    labels. In `flock-actix`, `delivery/missing_labels.rs` explains an unmet need to users.
//!
//! To add a way to spread names over nests, add a `Rule` in `ring.rs`, and choose it in
//! `agreed_rule` in `eligibility.rs`. The switch moves most birds at once, unless it is delayed as
//! `nest/membership/plain_ring.rs` delays the one to `Rule::Balanced`.
//!
//! Calls are routed by name and species alone (`calls/call_route.rs`), and the core corrects a
//! wrong guess. A rule decides where birds run; it can't make a bird run twice, provided that it
//! reads only what the fingerprint covers. Released nests must compute the same owners and
//! fingerprints. So announce support in `Profile`, and let `Placement::new` and `fingerprint` in
//! `view.rs` ignore the property unless all members do. A view that isn't uniform also changes how
//! requests, seals and hand-overs work: see the callers of `View::is_uniform`.

pub(crate) mod eligibility;
pub(crate) mod plain_hosts;
pub(crate) mod profile;
pub(crate) mod ring;
mod slots;
pub(crate) mod view;
