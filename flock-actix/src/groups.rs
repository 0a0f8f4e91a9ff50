//! Groups of actors and birds under a name, for broadcasts, pools and a worker on each nest.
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
//! A group needs no registration, and exists while it has members. A bird joins through [`BirdGroups`].
//!
//! Only its own nest knows a member. So a join takes effect at once, and a member leaves with its actor or its nest. In
//! a partition, each side sees its own members, and afterwards all again. The price is that a broadcast and a list
//! take one message to each nest, even if that has no member.
//!
//! A nest that leaves waits for its members to answer the calls of other nests, for up to a sixth of its
//! [`leave_timeout`](crate::Builder::leave_timeout). Those nests no longer find members there, so [`Group::call_one`]
//! turns to the others.
//!
//! Messages travel as those to [recipients](crate::recipient#delivery) do, with the same limits. They are always
//! encoded, so they needn't be `Clone`.
//!
//! # Several types in one group
//!
//! An actor joins once for each type of message that it wants. A `Group<M>` lists and reaches only the members that
//! have joined for `M`.
//!
//! Nests know a type by the name that serde gives it, or else by its name in Rust, without its path and its
//! parameters. The [wire names and aliases](crate::bird!) that a nest's species have for the type count, too. A nest
//! uses up to 32 names of a type, and the first 255 bytes of each.
//!
//! - If you rename a type, keep its name with `#[serde(rename = "…")]`, or as an `alias`.
//! - serde hides that name for a type with `tag`, `untagged` or `flatten`. Flock knows such a type by its name in Rust, and
//!   also by its *shape*: its tag and variants, or its required fields if there are several. A nest takes a type from
//!   another executable for its own type of that shape, unless either nest has used two types of that shape. Each nest of a
//!   `TestFlock` counts as another executable.
//! - So keep the shape in a deploy that renames such a type. Wrap the type in a newtype struct, which serde names, if it
//!   has no shape, or if another type in its group has the same shape.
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
