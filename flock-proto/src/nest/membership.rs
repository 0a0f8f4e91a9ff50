//! Who belongs to the flock, and with which share of the ring.
//!
//! - `join.rs`: when a joining nest may come up.
//! - `card_gossip.rs`: gossip of cards, the metadata that each nest publishes.
//! - `card_requests.rs`: fetching the cards that gossip has missed.
//! - `names.rs`: which nest may have a name.
//! - `admission.rs`: keeping out nests that would run durable birds without their store.
//! - `views.rs`: from the list of members to the view.
//! - `reachability.rs`: a nest has no share of the ring while calls can't reach it.
//! - `rebalance.rs`: when a new nest takes its share of the ring.
//! - `builds.rs`: when placement tells the builds of a program apart.
//! - `withholding.rs`: the species that this nest leaves to others for a while.
//!
//! The results are written to `Peers`. The failure detector (SWIM) and the table of cards are in
//! `crate::membership`.

pub(super) mod admission;
pub(super) mod builds;
pub(super) mod card_gossip;
pub(super) mod card_requests;
pub(super) mod join;
pub(super) mod names;
pub(super) mod reachability;
pub(super) mod rebalance;
pub(super) mod views;
pub(super) mod withholding;
