//! Which nest owns a name, and which nest runs a bird.
//!
//! - `view`: the members.
//! - `ring`: the consistent hash ring.
//! - `slots`: the rule that evens out the nests' shares of the ring.
//! - `profile`: what a nest can run, and what a bird needs.
//! - `plain_hosts`: which nests may join a flock that has durable species.
//! - `eligibility`: finds the first nest on the ring that can run a bird.
//!
//! `eligibility.rs` has the two functions that decide placement:
//!
//! - `is_eligible` says whether a nest may run a bird. It is also true for a nest that waits for
//!   a rebalance. `Birds::can_run` and the choice of a standby nest
//!   (`nest/snapshots/checkpoint_sender.rs`) use only this function.
//! - `runner` chooses the nest that should run a bird. Owners, hand-overs and forecasts use it.
//!
//! The two must agree: `runner` must return the first eligible nest on the ring. So put a rule that
//! depends on other nests, such as "only if no other nest can", into `is_eligible`, and make
//! `runner` skip its shortcut for such birds. Under such a rule, the standby nest may not be the
//! bird's next runner, because it is chosen while the bird's current nest is still a member.
//!
//! Existing features cover most rules. To keep all birds off a nest, give it weight 0. To restrict
//! single birds, use a label: older releases understand labels, and an idle or stored bird keeps
//! them. A nest's settings are in `Hosting`. Users set them through `api/builder/hosting.rs` and
//! `settings.rs` of `flock-actix`, and `docs/reference/configuration.md` lists them.
//!
//! **A rule about a species and a nest's own settings** changes no message or record. Add it to
//! `SpeciesRules` (`base/hosting.rs`), and leave the species out in `own_profile`
//! (`nest/io/peers.rs`), as `Bird::NEST_LABELS` does. `supervision/bird_supervisor.rs` of
//! `flock-actix` builds `SpeciesRules`, and so does `sim/placement.rs`. Placement ignores labels
//! and species while a member runs version 0.1.0, so a rule that must hold even then also belongs
//! in `Birds::can_run`. In `flock-actix`, `delivery/missing_labels.rs`, `error.rs`,
//! `monitor/health.rs` and `inspector/birds.rs` tell users why a bird has no nest.
//!
//! Such a rule has two side effects. `View::is_uniform` becomes false if nests then differ in their
//! species (see the last paragraph). And if all members leave a durable species out,
//! `plain_hosts.rs` no longer refuses a nest that runs this species without a store.
//!
//! **Any other rule** takes these steps. Skip steps 2 and 5 if it treats all birds of a species
//! alike.
//!
//! 1. Add the nest's property to `Hosting`, and in `profile.rs` to `Profile` and, as an `Option`,
//!    to `WireProfile`. Fill it in `own_profile`, which runs once. A later change must raise the
//!    profile's `version` and send it again, as `nest/membership/plain_ring.rs` does.
//! 2. In `profile.rs`, add the bird's need to `Needs`, and test it in `Profile::meets`. `older.rs`
//!    spells it into the bytes of `Arguments`. `Arguments::with_store` and a durable bird's row
//!    rebuild those, so they must keep it: see step 4 in `registry/record.rs`. `Needs` doesn't know
//!    the bird's name. For a rule about names, derive a need where the record is written
//!    (`nest/birds/starts.rs` and `nest/birds/first_call.rs`).
//! 3. In `eligibility.rs`, add the property to `differ`, and the need to the shortcut in
//!    `Placement::runner`. Otherwise the ring alone picks the owner, which then can't run the bird.
//! 4. Add the property to `Profile::hash_into`, for views in which all members support it. Views
//!    with equal fingerprints must place all birds alike.
//! 5. Released nests take an unknown need for a label that no nest has. Add a `Newer`, and its
//!    bit to `Features::OURS` (`base/features.rs`). Refuse such starts beside older nests, as
//!    `nest/requests/requester.rs` and `nest/birds/starts.rs` do for labels.
//!
//! To add a way to spread names over nests, add a `Rule` in `ring.rs`, and choose it in
//! `agreed_rule` in `eligibility.rs`. The compiler doesn't flag `Ring::owner`, `Ring::arcs` and
//! `Ring::gained`, which tell the rules apart only by their slots. Switching to a new rule moves
//! most birds at once. To delay the switch, follow `nest/membership/plain_ring.rs`, and also update
//! `nest/membership/rebalance.rs` and `nest/forecast.rs`.
//!
//! Calls are routed by name and species alone (`calls/call_route.rs`), and the core corrects a
//! wrong guess. A rule can't make a bird run twice, on two conditions. It must read only what the
//! view's fingerprint covers. And between two uniform views, it may move a name only to a nest that has
//! joined or gained weight, or from one that has left or lost weight, as `Ring::may_gain` assumes.
//!
//! Released nests must compute the same owners and fingerprints as new ones. So a nest must
//! announce in its `Profile` that it supports the rule, and `Placement::new` and `fingerprint`
//! (`view.rs`) must ignore the rule until all members support it. For a `Rule` of the ring,
//! `agreed_rule` does that for both. If nests differ in the birds that they can run, requests,
//! seals and hand-overs work differently, too: see the callers of `View::is_uniform`.

pub(crate) mod eligibility;
pub(crate) mod plain_hosts;
pub(crate) mod profile;
pub(crate) mod ring;
mod slots;
pub(crate) mod view;
