//! [`Hatch`] and [`FromHatching`], which fill the fields of a bird.

use flock_proto::{BirdName, NestName};

use crate::engine::bird::{
    Awake, Bird, Checkpoints, Clock, Feed, FenceHandle, HatchWhy, Hatching, Publishes,
};
use crate::engine::durability::{StoredField, StoredPart};
use crate::engine::flock::Flock;
use crate::store::Capabilities;

/// A bird whose fields Flock can fill. [Derive](macro@crate::Hatch) it.
#[diagnostic::on_unimplemented(
    message = "Flock doesn't know how to fill the fields of `{Self}`",
    label = "add `#[derive(Hatch)]` to the struct",
    note = "or write `async fn hatch(args: …, bird: &Hatching) -> anyhow::Result<Self>` in this block"
)]
pub trait Hatch: Bird {
    #[doc(hidden)]
    const FIELDS_NEED: Capabilities = Capabilities::NONE;
    #[doc(hidden)]
    const FIELDS_STORE: &'static [StoredField] = &[];
    #[doc(hidden)]
    const FIELDS_ARE_PLAIN: bool = true;
    #[doc(hidden)]
    const FIELDS_MAY_HAVE_CELLS: bool = true;

    /// Builds the bird. [`#[species]`](macro@crate::species) calls this unless you write `hatch`,
    /// which can call it, too.
    ///
    /// # Errors
    /// That of the first field that can't be filled.
    fn fill(args: Self::Args, bird: &Hatching) -> anyhow::Result<Self>;
}

/// The type of a field that [`#[derive(Hatch)]`](macro@crate::Hatch) fills without an attribute.
#[diagnostic::on_unimplemented(
    message = "Flock doesn't know how to fill a field of the type `{Self}`",
    label = "to keep this value, move it into the bird's `Stored<…>`",
    note = "otherwise mark the field with `#[hatch(default)]`, `#[hatch(id)]`, `#[hatch(args)]` or `#[hatch(data)]`"
)]
pub trait FromHatching: Sized {
    #[doc(hidden)]
    const PART: Part = Part::Other;
    #[doc(hidden)]
    const STORED: Option<StoredPart> = None;
    #[doc(hidden)]
    const IS_PLAIN: bool = matches!(Self::PART, Part::Other);

    /// Returns the value for a new instance of the bird.
    ///
    /// # Errors
    /// An error becomes that of [`Bird::hatch`].
    fn from_hatching(bird: &Hatching) -> anyhow::Result<Self>;
}

impl<B: Publishes> FromHatching for Feed<B> {
    const PART: Part = Part::Feed;

    fn from_hatching(bird: &Hatching) -> anyhow::Result<Self> {
        bird.feed()
    }
}

macro_rules! infallible {
    ($bird:ident: $($field:ty = $value:expr;)*) => {
        $(#[diagnostic::do_not_recommend]
        impl FromHatching for $field {
            const IS_PLAIN: bool = false;

            fn from_hatching($bird: &Hatching) -> anyhow::Result<Self> {
                Ok($value)
            }
        })*
    };
}

infallible! { bird:
    Awake = bird.awake();
    BirdName = bird.name().clone();
    Checkpoints = bird.checkpoints();
    Clock = bird.clock();
    FenceHandle = bird.fence();
    Flock = bird.flock();
    HatchWhy = bird.why();
    NestName = bird.nest().clone();
}

/// The type of a field with `#[migrate(flock)]`. It differs from [`FromHatching`] only in the compiler's error.
#[diagnostic::on_unimplemented(
    message = "the flock has no `{Self}` for a bird",
    label = "`#[migrate(flock)]` fills a `Flock`, a `FenceHandle`, an `Awake`, or another `FromHatching` type",
    note = "for a value of your own, write `#[migrate(data)]`, and pass it to `Builder::data`"
)]
pub trait FromFlock: Sized {
    /// Returns the value for a restored bird.
    fn from_flock(bird: &Hatching) -> anyhow::Result<Self>;
}

#[diagnostic::do_not_recommend]
impl<T: FromHatching> FromFlock for T {
    fn from_flock(bird: &Hatching) -> anyhow::Result<Self> {
        T::from_hatching(bird)
    }
}

/// What a field is to its bird.
#[derive(Clone, Copy, Debug)]
pub enum Part {
    /// The [`Stored`](crate::Stored).
    State,
    /// The [`StoredMap`](crate::state::StoredMap) without a name.
    UnnamedMap,
    /// A [`StoredMap`](crate::state::StoredMap) with a name.
    NamedMap,
    /// A log.
    Log,
    /// The [`Feed`].
    Feed,
    /// A field that any bird can have, any number of times.
    Other,
}

impl Part {
    /// Panics, while the user's crate compiles, if `B` can't have this field beside the earlier ones.
    #[track_caller]
    pub const fn check<B: Bird>(self, mut earlier: &[Self]) {
        assert!(
            B::DURABLE || matches!(self, Self::Feed | Self::Other),
            "this field needs a store; remove `in_memory` from `#[species]`, or use a plain field \
             with `#[hatch(default)]`"
        );
        while let [other, rest @ ..] = earlier {
            match (self, other) {
                (Self::State, Self::State) => {
                    panic!("a bird has one `Stored`; put all its values into one struct")
                }
                (Self::UnnamedMap, Self::UnnamedMap) => panic!(
                    "only one map can be without a name; mark the new one with `#[hatch(map = \"name\")]`"
                ),
                (Self::Feed, Self::Feed) => {
                    panic!("a bird has one feed; use an enum for several kinds of event")
                }
                _ => earlier = rest,
            }
        }
    }
}
