//! Keeping the state of a bird that has no store.
//!
//! By default, a bird loses its state whenever it moves to another nest. Begin with [`Migrate`](trait@Migrate), which
//! takes the state along. `Standby` keeps a copy on another nest, `Losses` reports lost state, and a [`Fence`] (a
//! fencing token) lets your own database reject the writes of an outdated instance.
//!
//! # Limits of fencing tokens
//!
//! In a move, the old nest passes the bird's token on, and the new nest issues a higher one. When no nest can pass the
//! token on, the new nest has only its own clock to go by. The new token can then be lower than the old one:
//!
//! - **After all nests that knew the token have ended.**
//! - **In a partition.** Each side issues tokens by its own clocks. Tokens from the same microsecond can be equal.
//! - **After a nest's death,** if that nest's clock was ahead. To prevent this, give the species the option `fenced`.
//!   Its birds then wait for [`clock_skew`](crate::Builder::clock_skew) (500 ms) before they restart. Set that to at
//!   least the largest difference between your clocks.
//!
//! Keep the clocks within 10 s of each other. If one is wrong by more, the effect depends on the case:
//!
//! - **The clock is behind most others.** Flock tolerates that. A clock that was set back counts as wrong until it
//!   reaches its old time again.
//! - **The clock jumps while its nest runs.** The nest ignores the jump until another nest's clock confirms it.
//! - **The clock is ahead when its nest starts alone.** That nest's tokens are too high, so your database rejects the
//!   later writes of other nests. Correcting the clock doesn't lower the tokens of running birds. Once another nest has
//!   confirmed the correction, the next 16,384 birds that end or move also keep their high tokens.
//!
//! # Rare cases
//!
//! - A state may be merged twice if both sides of a partition have restored the same standby checkpoint. That can also
//!   happen if the bird goes idle within a minute of the heal, while a nest fails or is old.
//! - A bird may end as idle just as a partition begins. If it sleeps on the other side, and that side misses 65,536
//!   starts and stops, that side considers the bird stopped, and deletes its reminders.
//! - A new bird may get the reminders of an old one, if its name was stopped and started again while a nest missed
//!   65,536 starts and stops. That happens if this nest can't tell the stop from an idle end or a conflict.
//! - While a nest is unreachable, an idle on-demand bird isn't removed, but sleeps with its name and arguments. That
//!   lasts until ten seconds after the nest returns or is forgotten, and otherwise for an hour.
//! - [`before_end`](crate::Bird::before_end) gets only 400 ms on a leaving nest that has run out of time. On a nest
//!   without a quorum, it shares `drain_timeout` plus 1 s with the last calls.
//! - If only one nest's clock jumps by more than 10 s, that nest uses the time of the others for its reminders.

pub use flock_proto::Fence;

pub use crate::base::error::CheckpointError;
pub use crate::cluster::control::losses::Losses;
pub use crate::cluster::delivery::epoch::Loss;
pub use crate::engine::bird::{Checkpoints, FenceHandle, Migrate, SnapshotError, Standby};

/// Implements [`Migrate`](trait@Migrate), with the actor's fields as its snapshot.
///
/// Mark each field that can't be serialized, and say where the new nest finds its value:
///
/// | attribute | the value after a move |
/// |---|---|
/// | `#[migrate(data)]` | a clone of what [`Builder::data`](crate::Builder::data) has for this type |
/// | `#[migrate(flock)]` | the `Flock`, or another [`FromHatching`](crate::birds::FromHatching) type, such as a `FenceHandle` |
/// | `#[migrate(default)]` | `Default::default()` |
///
/// ```
/// # use actix::prelude::*; use flock_actix::{Flock, bird, birds::*, in_memory::Migrate};
/// # #[derive(Clone)] struct Pool;
/// #[derive(Migrate)]
/// struct Game {
///     #[serde(default)]
///     moves: Vec<u8>,
///     #[migrate(data)]
///     pool: Pool,
///     #[migrate(flock)]
///     flock: Flock,
///     #[migrate(default)]
///     timer: Option<SpawnHandle>,
/// }
///
/// bird!(Game as "game" {});
/// # impl Actor for Game { type Context = Context<Self>; }
/// # impl Bird for Game {
/// #     type Args = ();
/// #     async fn hatch((): (), _: &Hatching) -> anyhow::Result<Self> { Err(Gone.into()) }
/// # }
/// # fn main() {}
/// ```
///
/// The other fields must implement `Clone`, `Serialize` and `Deserialize`, and take serde's attributes. The snapshot is
/// encoded as the actor would be with `#[serde(skip)]` on the marked fields, so you can switch between the two.
///
/// **Without a marked field, the actor is its own snapshot,** and must implement these three traits itself.
///
/// **A move that carries the whole state isn't a stop,** so the actor's `stopping` and `stopped` don't run then. They do
/// if a field has `#[migrate(default)]` or `#[serde(skip)]`, because they may have to flush it. Code that must run at the end of
/// each instance belongs in [`Bird::before_end`](crate::Bird::before_end) or in `Drop`.
///
/// On the type, `#[migrate(standby = Standby::WHEN_ASKED)]` sets its [standby checkpoints](Migrate::STANDBY).
/// Implement the trait by hand to merge states.
///
pub use flock_actix_macros::Migrate;
