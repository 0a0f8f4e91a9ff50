//! Who belongs to the flock: how a nest joins and leaves, which metadata nests publish, and how the
//! view is computed from that metadata.
//!
//! - `join.rs`: from `Joining` to `Up`.
//! - `name_claim.rs`: how a joining nest waits while another nest has its name.
//! - `card_gossip.rs`: gossip of cards, the metadata that each nest publishes.
//! - `features.rs`: the protocol features that all nests of a view support.
//! - `profiles.rs`: what each nest can run, and when the placement rule changes.
//! - `admission.rs`: keeping out nests that would run durable birds without their store.
//! - `view_change.rs`: from the list of members to the view.
//! - `leave.rs`: leaving the flock.
//!
//! The failure detector (SWIM) and the cards themselves are in `crate::membership`.

pub(super) mod admission;
pub(super) mod card_gossip;
pub(super) mod join;
mod plain_ring;
pub(super) mod rebalance;
pub(super) mod views;
