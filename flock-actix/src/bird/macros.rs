//! The procedural macros. They are documented here, where links and examples can reach this crate.

/// Makes a struct a species, and each method in this `impl` block a message.
///
/// ```
/// use flock_actix::prelude::*;
///
/// #[derive(Hatch)]
/// struct Counter(Stored<u64>);
///
/// #[species("counter", id = u64)]
/// impl Counter {
///     pub fn add(&mut self, amount: u64) -> u64 {
///         *self.0.write() += amount;
///         *self.0.read()
///     }
/// }
///
/// async fn count(flock: &Flock) -> anyhow::Result<u64> {
///     Ok(flock.by_id::<Counter>(7)?.add(2).once("a key").await?)
/// }
/// ```
///
/// This implements `Actor`, [`Bird`](crate::Bird) and [`ById`](crate::ById). It defines the message
/// `CounterAddMessage { amount }` with its `Handler`, and the trait `CounterCalls`, which gives a
/// [`BirdRef`](crate::BirdRef) the method `add`. The manual has a [guide].
///
#[doc = concat!("[guide]: ", env!("CARGO_PKG_REPOSITORY"), "/blob/HEAD/docs/build/methods.md")]
///
/// A method takes `&self` or `&mut self`, owned serde values, and optionally `&mut Context<Self>`. It
/// returns any serde type. In a durable bird, `Err` undoes the turn: see also
/// [`MethodError`](crate::MethodError). A method that takes [`Due<T>`](crate::Due),
/// [`Reminder`](crate::Reminder), [`Undelivered<M>`](crate::Undelivered) or
/// [`Done<J>`](crate::jobs::Done) handles that message.
///
/// The block may also have the hooks of `Actor`, and the functions and constants of `Bird`. Without
/// `hatch`, the struct must derive [`Hatch`](macro@crate::Hatch). Helpers belong in another block.
///
/// | option after the wire name | meaning |
/// |---|---|
/// | `id = Type` | one bird for each id, started by its first call |
/// | `prefix = "…"` | what precedes the id in a bird's name; by default the wire name and `-` |
/// | `formerly = "…"` | the first name of a species that was renamed, which stays its wire name |
/// | `args = Type` | the arguments of a bird without an id |
/// | `in_memory` | the species isn't durable, and needs no store |
/// | `migrates`, `rehatches`, `fenced` | as in [`bird!`](crate::bird!) |
/// | `handlers(A, B as "b" alias "c")` | further messages, with hand-written handlers |
///
/// | attribute | on | meaning |
/// |---|---|---|
/// | `#[message(name = "…")]` | a method | the wire name; by default `AddCard` for `add_card` |
/// | `#[message(alias = "…")]` | a method | a further wire name that the bird accepts |
/// | `#[message(type = Name)]` | a method | the name of the message's type |
/// | `#[message(derive(…))]` | a method | further derives for that type |
/// | `#[message(transparent)]` | a method | the only argument is sent without its name |
/// | `#[message(inbox)]` | a method | rows of the [inbox](crate::inbox) and `flockctl call` may call it |
/// | `#[message(not_compared(a, b))]` | a method | the repeat of a [keyed call](crate::Outgoing::once) may differ in these arguments, such as a request id |
/// | `#[schedule("0 3 * * *", zone = "UTC")]` | a method | Flock calls it at these times, once for the whole flock. Needs the feature `cron`, and a species without an id. |
/// | `#[serde(…)]` | an argument | as on a field, such as `default`, `rename` or `alias` |
/// | `#[message]` | the only argument | it is an existing message, and keeps its name and bytes |
///
pub use flock_actix_macros::species;

/// Fills the fields of a bird whenever it hatches.
///
/// | field | value |
/// |---|---|
/// | without an attribute | from its [`FromHatching`](crate::FromHatching): the state, the map without a name, the feed, the `Flock` and other handles |
/// | `#[hatch(map = "name")]` | the [`StoredMap`](crate::StoredMap) that is stored under this name |
/// | `#[hatch(log = "name")]` | the [`StoredLog`](crate::logs::StoredLog) that is stored under this name |
/// | `#[hatch(id)]`, `#[hatch(args)]` | the bird's id or arguments |
/// | `#[hatch(data)]` | a clone of the nest's [data](crate::Builder::data) of this type |
/// | `#[hatch(default)]` | the type's default; the field is neither stored nor undone |
///
pub use flock_actix_macros::Hatch;

/// Registers an impl of [`Versioned`](crate::Versioned), which doesn't compile without it.
///
pub use flock_actix_macros::versioned;
