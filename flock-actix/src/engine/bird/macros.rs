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
/// This implements `Actor`, [`Bird`](crate::Bird) and [`ById`](crate::birds::ById). It defines the message
/// `CounterAddMessage { amount }` with its `Handler`, and the trait `CounterCalls`, which gives a
/// [`BirdRef`](crate::BirdRef) the method `add`. The manual has a [guide].
///
#[doc = concat!("[guide]: ", env!("CARGO_PKG_REPOSITORY"), "/blob/HEAD/docs/durable/methods.md")]
///
/// A method takes `&self` or `&mut self`, owned serde values, and optionally `&mut Context<Self>`. It
/// returns any serde type. In a durable bird, `Err` undoes the turn: see also
/// [`MethodError`](crate::MethodError). A method that takes [`Due<T>`](crate::reminders::Due),
/// [`Reminder`](crate::reminders::Reminder), [`Undelivered<M>`](crate::state::Undelivered) or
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
/// | `migrates`, `rehatches`, `keeps_instance`, `fenced` | as in [`bird!`](crate::bird!) |
/// | `supervised` | checks that the actor is [supervised](crate::bird!#supervised-actors); `restarting` belongs in your `impl Supervised` |
/// | `scoped` | as in [`bird!`](crate::bird!#scoped-actors) |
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
/// | `#[message(not_compared(a, b))]` | a method | the repeat of a [keyed call](crate::calls::Outgoing::once) may differ in these arguments, such as a request id |
/// | `#[schedule("0 3 * * *", zone = "UTC")]` | a method | Flock calls it at these times, once for the whole flock. Needs the feature `cron`, and a species without an id. |
/// | `#[serde(…)]` | an argument | as on a field, such as `default`, `rename` or `alias` |
/// | `#[message]` | the only argument | it is an existing message, and keeps its name and bytes |
///
/// A method can't have the name of a method of `BirdRef`, such as `send`. If it calls another method on
/// `self`, only the outer result decides whether the turn is undone. Nothing is undone in a bird that is
/// `in_memory`.
///
/// A method that takes a whole message has that type as its wire name, as it is written, such as
/// `Due<u64>`. A species' wire name has 1 to 255 bytes. Leading underscores of an argument don't count. The
/// expansion needs the dependency `flock-actix` under that name.
///
/// # Ids
///
/// An id's text becomes part of the bird's name. So `Display` must write different texts for different ids,
/// and the same text in all builds.
///
/// A bird's name appears in the nests' log files, and outlives an erasure. If an id such as an e-mail
/// address must stay out of both, use a keyed hash of it as the id.
///
/// # Hooks and hand-written handlers
///
/// Write hooks such as `hatch` and `started` in the block, without `pub`. A message that awaits gets a
/// `Handler`, whose `Err` undoes nothing.
///
/// ```
/// use actix::prelude::*;
/// use flock_actix::birds::{Gone, Hatching};
/// use flock_actix::prelude::*;
///
/// #[derive(Hatch)]
/// struct Seat(Stored<Option<String>>);
///
/// #[derive(Message, serde::Serialize, serde::Deserialize)]
/// #[rtype(result = "u64")]
/// struct Price;
///
/// #[species("seat", id = u32, handlers(Price))]
/// impl Seat {
///     async fn hatch(id: u32, bird: &Hatching) -> anyhow::Result<Self> {
///         anyhow::ensure!(id < 500, Gone);
///         Self::fill(id, bird) // or, without the derive: Ok(Self(bird.state()?))
///     }
/// }
///
/// impl Handler<Price> for Seat {
///     type Result = ResponseFuture<u64>;
///     fn handle(&mut self, _: Price, _: &mut Context<Self>) -> Self::Result {
///         Box::pin(async { 42 }) // may await
///     }
/// }
/// ```
///
/// # Renaming a species
///
/// Keep the original name and prefix for good, as in
/// `#[species("purchase", id = u64, prefix = "order-", formerly = "order")]`. Metrics, traces and health
/// show the new name. If you have deployed without one of them, you can fix that:
///
/// **The build lacks `formerly`.** Health reports the stored birds as `Problem::UnknownStoredSpecies`, as
/// it does for a removed species, and their work waits. Add `formerly = "order"`. If the faulty build has
/// already stored birds under the new name, also add `formerly = "purchase"`, after the first. The nests
/// then take these birds over, too.
///
/// **The build has another prefix.** Health reports the birds with the earlier prefix as
/// `Problem::BirdsWithoutId`. Go back to that prefix. If both prefixes have birds by then, keep the first
/// prefix, and move the birds of the second:
///
/// 1. List them with `Flock::stored_birds`.
/// 2. Read the `stored_state` of each, and pass it in a call to the bird with the first prefix.
/// 3. Delete them.
///
/// # From `bird!` to methods
///
/// A species can change in a rolling deploy, with its stored data, reminders, waiting messages and keys.
/// Keep its wire name and prefix, and leave its map without a name. Remove `bird!` and the impls of
/// `Actor`, `Bird` and `ById`. Add `in_memory` if it wasn't `durable`. List the messages in `handlers(…)`,
/// and then replace handlers by methods as you like:
///
/// | message | method with the same wire name and bytes |
/// |---|---|
/// | any type `Add` | `fn add(&mut self, #[message] add: Add)`, which returns the message's result |
/// | `struct Add { amount: u64 }` | `fn add(&mut self, amount: u64)` |
/// | `struct Add(u64)` | the same with `#[message(transparent)]`; it can't gain arguments |
/// | `struct Get;` | `fn get(&self)` |
/// | listed as `Due<u64> as "due"` | `#[message(name = "due")]` |
///
/// `MethodError` has the bytes of a `String`. Check each handler that changes the state and then returns
/// `Err`: as a method, it loses that change.
///
pub use flock_actix_macros::species;

/// Fills the fields of a bird whenever it hatches.
///
/// | field | value |
/// |---|---|
/// | without an attribute | from its [`FromHatching`](crate::birds::FromHatching): the state, the map without a name, the feed, the `Flock` and other handles |
/// | `#[hatch(map = "name")]` | the [`StoredMap`](crate::state::StoredMap) that is stored under this name |
/// | `#[hatch(log = "name")]` | the [`StoredLog`](crate::logs::StoredLog) that is stored under this name |
/// | `#[hatch(id)]`, `#[hatch(args)]` | the bird's id or arguments |
/// | `#[hatch(data)]` | a clone of the nest's [data](crate::Builder::data) of this type |
/// | `#[hatch(default)]` | the type's default; the field is neither stored nor undone |
///
pub use flock_actix_macros::Hatch;

/// Registers an impl of [`Versioned`](crate::state::Versioned), which doesn't compile without it.
///
pub use flock_actix_macros::versioned;
