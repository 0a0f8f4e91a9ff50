//! What a durable bird keeps beside its [`Stored`](crate::Stored) state: maps, versions and its outbox.
//!
//! Begin with `Stored`, whose changes Flock commits before the bird replies. This page covers the exceptional cases.
//!
//! # Outages
//!
//! **If the store is unavailable or full,** the nest retries its commits, and replies to the waiting calls when the
//! store is back. Further calls that write can fail. Awake birds with nothing to commit still serve reads.
//!
//! **If only one nest loses the store,** the other nests take over its durable birds and its share of the reminders
//! within 15 s. Changes that it couldn't commit fail with `NotStored` or `OutcomeUnknown`. The nest keeps its other
//! birds, forwards calls, and isn't ready (`Problem::StoreLost`). The birds return when the store has worked for 10 s,
//! or for up to 160 s after repeated losses. A species that no other nest can run stays, and a bird that needs this
//! nest's label runs nowhere.
//!
//! # Two instances
//!
//! In a partition or after a freeze, a bird can have two instances. The store rejects a commit that is based on
//! outdated state, whatever the clocks and the policy, and the rejected instance reloads its row. That is slow if both
//! keep writing; `Policy::Majority` avoids it.
//!
//! While a second instance is possible, a bird checks that its state is still current before it handles messages. The
//! check costs one read of the store. It runs while any nest is unreachable, and for 5 s after a partition has healed
//! or the bird's own nest was frozen. If a machine is gone for good, the checks go on for an hour, or until you call
//! `Flock::forget`. Nests that share the store but have never met find each other within 3 s, and may serve stale
//! reads until then.
//!
//! # Starts and stops
//!
//! A bird with an id is first stored when it first changes. A bird that you start under a name has no idle timeout by
//! default, and starts again after all nests were down. A stop removes a bird's arguments and reminders, and keeps its
//! state.
//!
//! - `start` returns when the bird's row is committed. It fails with `AlreadyExists` if a sleeping bird has the name.
//!   For a species that isn't durable, this check is skipped on nests without a store and while the store fails.
//! - `stop` wakes a sleeping bird in order to stop it. Stop durable birds from a nest that has the store: other nests
//!   don't find a sleeping bird, and don't reach the row of one that is crash-looping or moving.
//! - After a `delete` has timed out, the bird may be stopped or erased, and a commit that had begun may still be
//!   applied within 5 s.
//! - A crash-looping (*grounded*) bird keeps its state. A restart of all nests revives it.
//!
//! # Making a species durable
//!
//! During the deploy that makes a species durable, it is durable only on the *new* nests.
//!
//! - A bird that has run on a new nest never returns to an old one. If no new nest is up, its calls fail with
//!   `NoEligibleNest`.
//! - While an old nest remains, idle birds stay in the registry. An old nest can start a name afresh, without touching
//!   its row, if the bird was stopped, if all nests were stopped, or on its own side of a partition (`Policy::Majority`
//!   prevents that).
//! - After the last old nest has gone, a build in which the species isn't durable fails to join with `NotJoined`. A
//!   nest that only calls these birds needn't add the species, and needs no store.

pub use crate::base::error::OutboxError;
pub use crate::durable::outbox::undelivered::Undelivered;
pub use crate::durable::state::stored_map::StoredMap;
pub use crate::engine::bird::Durable;
pub use crate::engine::bird::macros::versioned;
pub use crate::engine::versions::OldState;
pub use crate::engine::versions::versioned::Versioned;
