//! What a nest does when an event concerns several components. These are methods of
//! [`Nest`](crate::Nest). A file calls only files further down:
//!
//! - `leaving.rs`, `joining.rs`: this nest leaves, or comes up.
//! - `cards.rs`: a card or profile arrives, or a user changes this nest's card.
//! - `links.rs`: a link opens or closes, or the failure detector has news.
//! - `dial_backs.rs`: this nest learns whom it can dial, or who can dial it.
//! - `pruning.rs`: dead nests leave the version vector.
//! - `rejoining.rs`: this nest takes a new ID.
//! - `views.rs`: the view changes.
//! - `confirming.rs`: another nest joins.

mod cards;
mod confirming;
mod dial_backs;
mod joining;
mod leaving;
mod links;
mod pruning;
mod rejoining;
mod views;
