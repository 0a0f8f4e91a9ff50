//! [`OnDemand`]: birds that the first call starts.

use crate::cluster::delivery::species::ArgsOfName;
use crate::engine::bird::Bird;

/// Starts a bird automatically on the first call or cast to its name, without an explicit
/// [start](crate::Flock::start).
///
/// If a bird's name is a prefix and an id, implement [`ById`](crate::birds::ById), which implements this
/// trait for you. Implement `OnDemand` yourself for other names:
///
/// ```
/// # use actix::prelude::*;
/// # use flock_actix::bird; use flock_actix::birds::{Bird, Hatching, OnDemand};
/// # struct Seat;
/// # impl Actor for Seat { type Context = Context<Self>; }
/// # impl Bird for Seat {
/// #     type Args = (u32, u32);
/// #     async fn hatch(_: (u32, u32), _: &Hatching) -> anyhow::Result<Self> { Ok(Seat) }
/// # }
/// # bird!(Seat as "seat" {});
/// impl OnDemand for Seat {
///     fn args(name: &str) -> Option<(u32, u32)> {
///         let (row, seat) = name.strip_prefix("row-")?.split_once("/seat-")?;
///         let (row, seat) = (row.parse().ok()?, seat.parse().ok()?);
///         // `parse` also accepts `07` and `+7`, which would be further birds for the same seat.
///         (name == format!("row-{row}/seat-{seat}")).then_some((row, seat))
///     }
/// }
/// # fn main() {
/// #     assert_eq!(Seat::args("row-1/seat-7"), Some((1, 7)));
/// #     assert_eq!(Seat::args("row-1/seat-07"), None);
/// # }
/// ```
///
/// If [`hatch`](Bird::hatch) returns [`Gone`](crate::birds::Gone), the calls fail with
/// [`NoSuchBird`](crate::calls::CallError::NoSuchBird). After any other error of the first hatch they fail
/// with [`NotHatched`](crate::calls::CallError::NotHatched). In both cases the name is free again.
///
/// To end birds that nobody calls, use [`Builder::idle_after`](crate::Builder::idle_after).
pub trait OnDemand: Bird {
    /// Returns the arguments of the bird with this name, or `None` to refuse the name. Each
    /// accepted name is a separate bird, so accept only one spelling of each id.
    ///
    /// This function may run several times and on any nest. It must not block.
    fn args(name: &str) -> Option<Self::Args>;
}

/// [`OnDemand::args`] with the types erased.
#[derive(Clone, Copy, Debug)]
pub struct Demand(pub(crate) ArgsOfName);
