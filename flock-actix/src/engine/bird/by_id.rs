//! [`ById`]: birds on demand whose name is a prefix and an id.

use std::any::TypeId;
use std::fmt::{self, Display, Write as _};
use std::str::FromStr;

use flock_proto::NameError;

use crate::Bird;
use crate::engine::bird::OnDemand;

/// Gives a species one bird for each id. The first call starts the bird, as with [`OnDemand`].
///
/// The id is the bird's [`Args`](Bird::Args): a number, a `String`, a UUID, or any other type with
/// `Display` and `FromStr`. The bird's name is [`PREFIX`](Self::PREFIX) followed by the id.
/// [`Flock::by_id`](crate::Flock::by_id) finds the bird.
///
/// ```
/// # use actix::prelude::*;
/// # use flock_actix::birds::{Bird, ById, Hatching}; use flock_actix::calls::{CallError, Chirp}; use flock_actix::{Flock, bird};
/// # struct Room(u64);
/// # impl Actor for Room { type Context = Context<Self>; }
/// # bird!(Room as "room" {});
/// impl Bird for Room {
///     type Args = u64;
///     async fn hatch(id: u64, _: &Hatching) -> anyhow::Result<Self> {
///         Ok(Room(id))
///     }
/// }
///
/// impl ById for Room {
///     const PREFIX: &str = "room-";
/// }
///
/// # #[actix::main]
/// # async fn main() -> anyhow::Result<()> {
/// # let flock = Flock::builder("chat").species::<Room>().local().await?;
/// let room = flock.by_id::<Room>(7)?;
/// assert_eq!(room.name().as_str(), "room-7");
/// room.send(Chirp).await?;
/// assert_eq!(flock.bird::<Room>("room-07")?.send(Chirp).await, Err(CallError::NoSuchBird));
/// # Ok(())
/// # }
/// ```
///
/// Each id has one spelling: the one that `Display` writes. `07` and `+7` also parse as 7, but a
/// call to `room-07` or `room-+7` starts no second bird for room 7. `Display` must write different
/// texts for different ids, and the same text in all builds of a flock.
///
/// `ById` implements [`OnDemand`], so a species can't implement both. Arguments that can't be
/// written and parsed are no id:
///
/// ```compile_fail,E0277
/// # use actix::prelude::*;
/// # use flock_actix::bird; use flock_actix::birds::{Bird, ById, Hatching};
/// # struct Room;
/// # impl Actor for Room { type Context = Context<Self>; }
/// # bird!(Room as "room" {});
/// impl Bird for Room {
///     type Args = ();
///     async fn hatch((): (), _: &Hatching) -> anyhow::Result<Self> { Ok(Room) }
/// }
/// impl ById for Room {
///     const PREFIX: &str = "room-";
/// }
/// # fn main() {}
/// ```
#[diagnostic::on_unimplemented(
    message = "birds of the species `{Self}` have no ids",
    label = "this species doesn't implement `ById`",
    note = "add `id = Type` to its `#[species]`, implement `ById`, or find the bird by its name with `Flock::bird`"
)]
pub trait ById: Bird<Args: Display + FromStr> {
    /// The start of each bird's name, such as `room-`. All species share one namespace.
    ///
    /// If the ids of two species on a nest lead to the same name, that name is reserved for the species with the longer
    /// prefix. So beside `team-invite-`, the prefix `team-` gets no bird for the id `invite-acme`: calls fail with
    /// [`WrongSpecies`](crate::calls::CallError::WrongSpecies), and a start with `HatchFailed`. The name of a species with
    /// a schedule is reserved, too. A bird that already has a reserved name keeps it.
    const PREFIX: &'static str;
}

// Without the attribute, the compiler would ask for `ById` wherever `OnDemand` is missing.
#[diagnostic::do_not_recommend]
impl<B: ById> OnDemand for B {
    fn args(name: &str) -> Option<B::Args> {
        let text = name.strip_prefix(B::PREFIX)?;
        text.parse().ok().filter(|id| is_written_as(id, text))
    }
}

/// An id of type `T`, owned or borrowed: `T`, `&T`, or `&str` if `T` is `String`.
#[diagnostic::on_unimplemented(
    message = "the ids of this species have the type `{T}`, not `{Self}`",
    label = "expected `{T}` or `&{T}`",
    note = "a bird's id is its `Bird::Args`; if you have the id as text, `parse` it first"
)]
pub trait AsId<T>: Display {}

impl<T: Display> AsId<T> for T {}
impl<T: Display> AsId<T> for &T {}
impl AsId<String> for &str {}

/// Returns the name of the bird with this id. Doesn't check the name's length and characters.
pub(crate) fn name_of<B: ById>(id: &dyn Display) -> Result<String, NameError> {
    // Most ids fit, including a UUID, so that the name needs one allocation.
    let mut name = String::with_capacity(B::PREFIX.len() + 40);
    name.push_str(B::PREFIX);
    write!(name, "{id}").map_err(|_| NameError::UnstableId)?;
    // An integer reads back as it was written, and checking that is a large part of a call to a local bird.
    if is_integer::<B::Args>() || <B as OnDemand>::args(&name).is_some() {
        Ok(name)
    } else {
        Err(NameError::UnstableId)
    }
}

fn is_integer<T: 'static>() -> bool {
    [TypeId::of::<u64>(), TypeId::of::<u32>(), TypeId::of::<i64>(), TypeId::of::<i32>()]
        .contains(&TypeId::of::<T>())
}

/// Whether `Display` writes exactly this text. Compares without allocating.
fn is_written_as(id: &impl Display, text: &str) -> bool {
    struct Expected<'a>(&'a str);

    impl fmt::Write for Expected<'_> {
        fn write_str(&mut self, part: &str) -> fmt::Result {
            self.0 = self.0.strip_prefix(part).ok_or(fmt::Error)?;
            Ok(())
        }
    }

    let mut rest = Expected(text);
    write!(rest, "{id}").is_ok() && rest.0.is_empty()
}
