//! Named groups of actors and birds. A group can broadcast to its members, or serve as a pool of workers.
//!
//! ```
//! use actix::prelude::*;
//! use flock_actix::Flock;
//!
//! #[derive(Message, serde::Serialize, serde::Deserialize)]
//! #[rtype(result = "u64")]
//! struct Square(u64);
//!
//! struct Worker;
//!
//! impl Actor for Worker {
//!     type Context = Context<Self>;
//! }
//!
//! impl Handler<Square> for Worker {
//!     type Result = u64;
//!     fn handle(&mut self, Square(n): Square, _: &mut Context<Self>) -> u64 {
//!         n * n
//!     }
//! }
//!
//! #[actix::main]
//! async fn main() -> anyhow::Result<()> {
//!     let flock = Flock::builder("maths").local().await?;
//!     let workers = flock.group::<Square>("workers")?;
//!     workers.join(Worker.start().recipient())?; // on each nest
//!     assert_eq!(workers.call_one(Square(7)).await?, 49); // from any nest
//!     assert_eq!(workers.members().await?.len(), 1);
//!     Ok(())
//! }
//! ```
//!
//! A group exists while it has members, and needs no registration. A bird joins through [`BirdGroups`].
//!
//! Each nest knows only its own members. So a join takes effect at once, and a membership ends with its actor or its
//! nest. In a partition, each side sees only its own members. The price is that each broadcast or listing sends a
//! message to every nest, even to one without members.
//!
//! A leaving nest waits for its members to reply to other nests, for up to a sixth of its
//! [`leave_timeout`](crate::Builder::leave_timeout). Meanwhile, [`Group::call_one`] on those nests picks members
//! elsewhere.
//!
//! Messages have the same delivery and limits as those to [recipients](crate::recipient#delivery). They are always
//! serialized, so they needn't be `Clone`.
//!
//! # Several types in one group
//!
//! An actor joins once for each type of message that it wants. A `Group<M>` lists and reaches only the members that
//! have joined for `M`.
//!
//! Nests identify a type by the name that serde gives it, or else by its Rust name without path and parameters. They
//! also accept the type's [wire names and aliases](crate::bird!) in a nest's species. A nest uses up to 32 names of a
//! type, and the first 255 bytes of each.
//!
//! - If you rename a type, keep its old name with `#[serde(rename = "…")]`, or as an `alias`.
//! - serde gives no name to a type with `tag`, `untagged` or `flatten`. Flock identifies such a type by its Rust name,
//!   and also by its *shape*: its tag and variants, or its required fields if there are several. Two executables match
//!   types of the same shape, unless either nest has used two types of that shape. Each nest of a `TestFlock` counts as
//!   a separate executable.
//! - So don't change such a type's shape in the deploy that renames it. If it has no shape, or shares its shape with
//!   another type in its group, wrap it in a newtype struct, which serde does name.
//! - `Event<A>` and `Event<B>` have the same name, and so do `a::Event` and `b::Event`. A nest refuses to let actors
//!   join one group for both.

// For contributors: `delivery::recipients` keeps the members, and carries the messages.
//
// - `group`: the handles of a group and of a member.
// - `bird_groups`: how a bird joins.
// - `message_type`: the names of a type of message. `shape`: recognizes a type that serde doesn't name.
// - `request`: the future of a list or a call.
// - `operations`: what these do, without the type of the message.

pub(crate) mod bird_groups;
mod group;
mod message_type;
mod operations;
mod request;
mod shape;

pub use crate::base::error::GroupError;
pub use crate::groups::bird_groups::BirdGroups;
pub use crate::groups::group::{Answers, Group, Member};
pub use crate::groups::request::GroupRequest;
