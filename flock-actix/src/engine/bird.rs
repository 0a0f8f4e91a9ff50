//! The API for defining a bird: [`Bird`] for the actor, [`Wire`] for its messages, and the
//! [`bird!`](crate::bird!) macro, which lists the messages that a species accepts.
//!
//! Uses `delivery`, which routes messages to birds.
//!
//! - `macros`: `#[species]`, the shorthand for all this. `expansion`: what its output uses.
//! - `fields`: fills the fields of a bird that derives `Hatch`.
//! - `hatching`: what `hatch` can read about the bird: its name, nest and fencing token, and why it
//!   hatches.
//! - `message_handler`: decodes a message, calls the actor's `Handler`, and passes on the answer.
//! - `method`: handlers whose error undoes their turn.
//! - `handlers`, `any_actor`: a species' messages and its actor, without their types.
//! - `shared`: what the handlers of one instance share. `responses`: wraps their futures.
//! - `field_rules`: refuses renamed fields in messages.
//! - `stored_message`: reads a stored message without its bird.
//! - `feed`: the events that a bird publishes to its followers.
//! - `migrate`: birds whose state moves with them to another nest.
//! - `checkpoint`: copies of a bird's state on another nest.
//! - `on_demand`: birds that the first call starts.
//! - `by_id`: birds on demand whose name is a prefix and an id.
//! - `clock`: the time that a bird reads.
//! - `awake`: guards that keep a bird from becoming idle.
//! - `default_save`: tells whether a species saves its state at its end.
//! - `wire_name`: computes and checks wire names at compile time.

pub(crate) mod any_actor;
mod awake;
pub(crate) mod by_id;
mod checkpoint;
mod clock;
pub(crate) mod default_save;
pub(crate) mod expansion;
mod feed;
pub(crate) mod field_rules;
pub(crate) mod fields;
pub(crate) mod handlers;
pub(crate) mod hatching;
pub(crate) mod macros;
pub(crate) mod message_handler;
pub(crate) mod method;
pub(crate) mod migrate;
mod on_demand;
mod responses;
pub(crate) mod shared;
mod stored_message;
mod wire_name;

use std::future::Future;

use actix::prelude::*;
use serde::Serialize;
use serde::de::DeserializeOwned;

use flock_proto::MessageId;

use crate::cluster::delivery::ending::Ending;
pub use crate::engine::bird::awake::{Awake, KeepAwake};
pub use crate::engine::bird::checkpoint::{Checkpoints, Standby};
pub use crate::engine::bird::clock::Clock;
pub use crate::engine::bird::feed::{Feed, PresenceChange, Publishes};
pub use crate::engine::bird::hatching::{FenceHandle, Gone, HatchWhy, Hatching};
pub use crate::engine::bird::message_handler::{MessageHandler, SpeciesInfo};
pub use crate::engine::bird::migrate::{Migrate, Migration, SnapshotError};
pub use crate::engine::bird::on_demand::{Demand, OnDemand};
pub use crate::engine::bird::wire_name::{all_distinct, last_segment};

/// An actor with a name. It runs on the nest that owns the name, and is restarted after a crash.
///
/// [`#[species]`](macro@crate::species) implements this trait for you. To do without it,
/// implement `Bird` alongside [`Actor`] and one [`Handler`] for each message. Then list the
/// messages with [`bird!`](crate::bird!), which also sets the wire name of the species:
///
/// ```
/// use actix::prelude::*;
/// use flock_actix::bird;
/// use flock_actix::birds::{Bird, Hatching};
/// use serde::{Deserialize, Serialize};
///
/// #[derive(Message, Serialize, Deserialize)]
/// #[rtype(result = "u64")]
/// struct Add(u64);
///
/// struct Counter { total: u64 }
///
/// impl Actor for Counter {
///     type Context = Context<Self>;
/// }
///
/// impl Handler<Add> for Counter {
///     type Result = u64;
///     fn handle(&mut self, Add(n): Add, _: &mut Context<Self>) -> u64 {
///         self.total += n;
///         self.total
///     }
/// }
///
/// impl Bird for Counter {
///     type Args = u64;
///     async fn hatch(start: u64, _: &Hatching) -> anyhow::Result<Self> {
///         Ok(Counter { total: start })
///     }
/// }
/// bird!(Counter as "counter" { Add });
/// # fn main() {}
/// ```
///
/// # Crashes
///
/// A panic in the bird's code ends only the bird's current instance. The call that panicked fails
/// with [`CallError::Crashed`](crate::calls::CallError::Crashed). Calls that wait in the mailbox are handled
/// by the next instance, and other birds on the thread aren't affected. After a panic, actix's
/// hooks (`stopping`, `stopped`) don't run.
///
/// Three kinds of crash abort the whole process, so Flock can't contain them:
///
/// - any panic in a build with `panic = "abort"`,
/// - a stack overflow,
/// - a panic in a message's `Drop` while the message's handler is already panicking.
///
/// # Messages
///
/// Calls through a [`BirdRef`](crate::BirdRef) wait in the bird's mailbox, which survives a crash of
/// the bird. Messages sent to `ctx.address()` wait in actix's own mailbox, which is lost with the
/// instance. Messages keep their order within each of the two queues, but not across them.
///
/// Before a stop, the bird has [`drain_timeout`](crate::Builder::drain_timeout) for the messages to its `Addr` and those
/// of `ctx.notify`. The nest reports the rest as [`Event::CallsInterrupted`](crate::watching::Event::CallsInterrupted).
///
/// `ctx.address()` ends with the instance. A [`Recipient` can follow the bird](crate::recipient#a-recipient-that-follows-its-bird)
/// instead. `ctx.connected()` is true until Flock stops the actor.
///
/// # Futures, tasks and children
///
/// *Set-up* is what `hatch` and `started` have begun, including the `ctx.wait`s of `started`. It ends with the instance,
/// because the next one begins it again. *Work* is all the rest: futures and timers in the context, tasks from
/// `actix::spawn`, actors that a handler starts, messages to itself, and an `Addr` that others hold.
///
/// | end | work | set-up |
/// |---|---|---|
/// | a move or a leave | It is waited for, up to 15 s. Tasks and children then go on. | It ends. |
/// | sleep | The bird isn't idle, for up to an hour after its last message. A held `Addr` doesn't count. | It ends. |
/// | a crash | Futures end. Tasks and children go on. | It ends. |
/// | a stop | As under actix, futures end. Tasks and children go on. | The same. |
///
/// [`Problem::WorkLost`](crate::watching::Problem::WorkLost) reports a crash, and work that outlasts its wait. The 15 s are three
/// times the drain timeout, and at most half of a leave's time. A bird whose turn comes late in a leave still gets the last
/// pause, unless less than a quarter of the leave timeout is left.
///
/// - A moving bird goes on answering. For the last 3.75 s (three quarters of the drain timeout or of the calls' deadline,
///   whichever is shorter), it takes no message, and loses the timers and streams of `started`.
/// - A leave waits only the drain timeout if nothing but a held `Addr` is left.
/// - actix doesn't tell who holds an `Addr`. So one that `started` has given to a broker or kept in a field delays
///   each move, too, and nothing reports a reply that comes too late. Use a
///   [`Recipient` that follows the bird](crate::recipient#a-recipient-that-follows-its-bird).
/// - If a task of the set-up may hold the `Addr`, the last pause begins as soon as only the `Addr` is left.
/// - What a future of `started` begins is work, such as the next run of a timer that schedules itself, and all that the
///   handler of its `ctx.notify` spawns. Begin endless things in `started` itself or in its `ctx.wait`, or cancel them in
///   [`Bird::will_end`].
/// - A child from the set-up first handles its mailbox, beside the next instance. If it doesn't stop by itself then, it is
///   aborted: the drain timeout after its last message, or after 15 s if it was busy. Its `stopped` then runs, but can't spawn.
///   Flock doesn't see the mailbox of a child that has been busy ever since its start, and aborts it like a task.
/// - Tasks from `tokio::spawn`, actors on other arbiters and `SystemService`s belong to no instance.
///
/// An `ArbiterService` or a library's connection may also begin in a set-up, and must outlive it. That can be so for the
/// species' first instance on a thread, and for whatever is spawned after an `.await`. Flock leaves such a task alone if
/// birds send it messages after its start. Otherwise it ends when anything else wakes it, such as its timer. A service that a
/// child starts may end with that child. To be sure that a service stays, see [`scoped`](crate::bird!#scoped-actors).
///
/// `stopping` and `stopped` run at the end of each instance, and [`Ending::current`] tells why. They don't run in a move
/// if [`#[derive(Migrate)]`](macro@crate::in_memory::Migrate) carries all of the actor's state.
///
/// # The end of a bird
///
/// `ctx.stop()` ends the bird for good, and its name becomes free. So does the end of a stream from
/// `ctx.add_stream`, by default. A [supervised](crate::bird!#supervised-actors) bird restarts instead.
///
/// **Don't call another bird within an `AtomicResponse` if that bird may call back.** While such a
/// response is pending, the bird handles no other message. If bird A calls bird B within an
/// `AtomicResponse`, and B calls A, both wait until a deadline passes. With `ResponseFuture` or
/// `ResponseActFuture` the bird handles other messages while it waits.
///
/// # Threads
///
/// A bird stays on one thread, which it shares with other birds
/// ([`Builder::workers`](crate::Builder::workers)). A handler that blocks this thread delays all of
/// them. If it blocks for a second, the nest logs a warning with the bird and the message. Run
/// blocking code in `tokio::task::spawn_blocking`.
///
/// A future spawned by `actix::spawn` runs on the bird's own thread. Birds share the actix `System` in which the
/// builder was made, and its services (`SystemService`): see [`Builder::system`](crate::Builder::system). If there
/// was none, the nest has its own `System`, whose arbiters stop when the nest shuts down.
///
/// If a bird stops its own thread's `Arbiter`, or a `System` of the nest's own, the whole nest shuts down at once,
/// as if the process had been killed. The nest logs an error, and the birds hatch on other nests.
///
/// # Timers
///
/// **`ctx.run_interval` catches up on missed ticks.** If the thread was busy or the process was
/// suspended for 4 s, a bird with an interval of 100 ms gets 40 ticks in a row. To prevent that,
/// add a stream that waits anew after each tick:
///
/// ```
/// use std::time::Duration;
///
/// use actix::prelude::*;
/// # use flock_actix::bird; use flock_actix::birds::{Bird, Hatching};
/// use futures_util::stream::{self, StreamExt};
///
/// struct Ticker { price: u64 }
///
/// impl Actor for Ticker {
///     type Context = Context<Self>;
///     fn started(&mut self, ctx: &mut Context<Self>) {
///         let ticks = stream::repeat(Duration::from_millis(100)).then(actix::clock::sleep);
///         ctx.spawn(ticks.into_actor(self).map(|(), ticker, _| ticker.price += 1).finish());
///     }
/// }
/// # impl Bird for Ticker {
/// #     type Args = u64;
/// #     async fn hatch(price: u64, _: &Hatching) -> anyhow::Result<Self> { Ok(Ticker { price }) }
/// # }
/// # bird!(Ticker as "ticker" {});
/// # fn main() {}
/// ```
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not a bird",
    label = "not a bird",
    note = "put `#[species(\"…\")]` on `impl {Self}`, or implement `Bird` and list the messages in `bird!`"
)]
pub trait Bird: Actor<Context = Context<Self>> + SpeciesInfo {
    /// Everything that `hatch` needs to build the actor on any nest. Every nest stores the encoded
    /// arguments for as long as the bird exists, so keep them small.
    type Args: Serialize + DeserializeOwned + Send + 'static;

    /// The [labels](crate::Builder::label) that a nest needs to run birds of this species.
    const NEST_LABELS: &'static [&'static str] = &[];

    /// Whether the live page, its API and `flockctl bird` show the state and the map of a
    /// [durable](crate::Stored) bird to those who have the token. Set it to `false` for secrets.
    ///
    /// That also hides its logs and kept copies. The birds' names stay visible, and so do the names,
    /// keys and errors of their jobs. It hides nothing from those who can read the database.
    const SHOWS_STATE: bool = true;

    /// The fields that this build has removed on purpose, by their stored names. A name applies at any
    /// depth, in all types that the species stores, takes and answers. Also list a removed map or log here, and a
    /// removed variant that `#[serde(other)]` takes.
    ///
    /// A state or an entry keeps any other stored field that its type lacks, so that a newer build finds it after
    /// a rollback. Such a field counts towards the limits. It stays at its path, even if you assign a whole new
    /// state. If that is the state's default, the nest reports [`Problem::FieldKeptInReset`](crate::watching::Problem::FieldKeptInReset).
    /// [`StoredMap::clear`](crate::state::StoredMap::clear) removes such fields with their entries, and keeps no copy.
    ///
    /// In the following cases, Flock can't tell where to put the field back. The commit then keeps a copy of the old
    /// value, and the nest reports [`Problem::FieldDropped`](crate::watching::Problem::FieldDropped), unless the field is nil
    /// or an empty collection:
    ///
    /// - Its holder is gone: an `Option` that becomes `None`, a removed entry or element, or another variant.
    /// - It is in a nested struct with several known fields, and one turn changes all of them. That is probably another
    ///   value, as when one bid replaces another.
    /// - It is a variant that `#[serde(other)]` takes.
    /// - It is in an element of a list, a set or a tuple, and that element changes or has an equal.
    /// - [`StoredMap::insert`](crate::state::StoredMap::insert) replaces its entry, or the value is
    ///   [upgraded](crate::state::Versioned).
    /// - Its enum has serde's `tag`, and gets another variant. Or its struct has `untagged` or `flatten`, and is
    ///   written with other fields than before.
    /// - The value begins to need the extended format, as `Some(None)` does.
    ///
    /// `OldState::decode` and `Flock::stored_state` don't report a drop inside serde's `flatten`, `tag` or
    /// `untagged`.
    const DROPPED_FIELDS: &'static [&'static str] = &[];

    /// Whether to refuse a value that looks as if a field was renamed: one struct drops a field that isn't
    /// in [`DROPPED_FIELDS`](Self::DROPPED_FIELDS), and gives another its default. A field that
    /// `skip_serializing_if` leaves out doesn't count, except in `OldState::decode` and in a job's checkpoint.
    /// The default is `true` for a durable species, and for any that [`#[species]`](macro@crate::species) defines.
    ///
    /// A refused state, entry or argument keeps the bird from hatching, and stays in the store. A refused
    /// message or answer fails with [`NotDecodable`](crate::calls::CallError::NotDecodable). Reminders, outbox
    /// messages and jobs are tried again, also if a job's checkpoint is refused. A refused row of a view fails
    /// its query. [`Builder::allow_renames`](crate::Builder::allow_renames) lifts the refusal.
    ///
    /// A rename in a [snapshot](crate::in_memory::Migrate::Snapshot) is refused even if this is `false`.
    const REFUSES_RENAMES: bool = Self::DURABLE;

    /// Whether a bird begins anew if this build can't [restore](crate::in_memory::Migrate::restore) its snapshot.
    /// [`hatch`](Self::hatch) then builds it, and [`Event::StateLost`](crate::watching::Event::StateLost) gives the
    /// reason. By default the bird keeps the snapshot, and waits for a build that can restore it.
    const DISCARDS_UNREADABLE_SNAPSHOTS: bool = false;

    /// Builds the actor for a new instance: the first one, or a later one after a crash or a move.
    ///
    /// It runs on the bird's own thread, so the future need not be `Send`. If the bird is stopped
    /// during the hatch, the future is dropped.
    ///
    /// A nest runs at most 256 concurrent hatches per species, so that a mass restart doesn't
    /// overload your database. After 250 ms a hatch stops counting towards this limit. The limit
    /// doesn't apply to a species whose `hatch` always finishes without waiting.
    ///
    /// # Errors
    /// The first hatch of a new bird isn't retried. If it returns an error, panics or takes longer
    /// than 30 s, the start request fails with
    /// [`RequestError::HatchFailed`](crate::requests::RequestError::HatchFailed), and the name is free again.
    /// Only on a nest that is leaving does the bird move instead, and try its first hatch again.
    /// In a later hatch:
    ///
    /// - After an error, or after 30 s, `hatch` is called again, without a limit on the number of
    ///   attempts. The first delay is 50 ms. Each further delay is twice as long, up to about 10 s.
    ///   Calls wait meanwhile; a call whose deadline passes fails with
    ///   [`CallError::NotHatched`](crate::calls::CallError::NotHatched).
    /// - The error [`Gone`] ends the bird for good.
    /// - A panic counts as a crash of the bird.
    fn hatch(args: Self::Args, bird: &Hatching) -> impl Future<Output = anyhow::Result<Self>>;

    /// Tells the bird that Flock has begun to end this instance, for example for a move. The instance
    /// ends once its calls in progress have finished, so answer long polls here. Their callers' next
    /// calls then reach the next instance.
    ///
    /// It is called once, and not for an idle bird, which has no calls in progress.
    fn will_end(&mut self, why: Ending, ctx: &mut Context<Self>) {
        let _ = (why, ctx);
    }

    /// Saves the bird's state before Flock ends this instance. [`Ending`] gives the reason.
    ///
    /// It is called after the calls in progress have finished, and before a [`Migrate`] snapshot is
    /// taken. The next instance hatches, and [`Flock::stop`](crate::Flock::stop) and
    /// [`Flock::leave`](crate::Flock::leave) return, only after the future has resolved. A nest lets
    /// 32 idle birds of a species save at a time, and 256 others.
    ///
    /// It isn't called after a panic, if the nest is killed, or if the bird calls
    /// `ctx.stop()`: actix gives nobody access to an actor that has stopped itself. Save before you
    /// call `ctx.stop()`, or let the bird stop itself with `Flock::stop`.
    ///
    /// A [superseded](Ending::Superseded) instance doesn't save either, because it could overwrite a newer state. It
    /// does if its species is durable or `fenced`, or if the remaining instance gets its snapshot to
    /// [merge](Migrate::merge).
    ///
    /// The futures that `started` has spawned no longer run, and may have been dropped.
    ///
    /// Other birds may be ending at the same time, so don't wait for their answers here.
    ///
    /// # Errors
    /// If saving fails or takes longer than [`drain_timeout`](crate::Builder::drain_timeout), an idle
    /// bird keeps running, as with [`before_idle_end`](Self::before_idle_end). Any other bird ends
    /// nevertheless, and the nest reports [`Event::EndedUnsaved`](crate::watching::Event::EndedUnsaved).
    fn before_end(&mut self, why: Ending) -> actix::ResponseFuture<anyhow::Result<()>> {
        let _ = why;
        default_save::run()
    }

    /// Saves the state of a bird that is about to end because it is
    /// [idle](crate::Builder::idle_after). It isn't called when the bird moves or is stopped, so most
    /// birds want [`before_end`](Self::before_end), which an idle bird runs after this method.
    ///
    /// A bird with [`Migrate`] ends as idle only if it has one of the two methods. If it may lose its state
    /// then, write this one, and let it save nothing.
    ///
    /// Messages wait while the bird saves, but only for the first 500 ms. If one waits then, the bird
    /// stays awake and handles it, while the future runs to its end.
    ///
    /// # Errors
    /// If saving fails or takes longer than [`drain_timeout`](crate::Builder::drain_timeout), the
    /// bird keeps running. It tries again after the next idle timeout.
    fn before_idle_end(&mut self) -> actix::ResponseFuture<anyhow::Result<()>> {
        default_save::run()
    }
}

/// A message that can be sent to a bird on another nest, and whose result can be sent back.
///
/// Every type that meets the bounds implements this trait.
#[diagnostic::on_unimplemented(
    message = "`{Self}` can't be sent to a bird",
    note = "derive `Message`, `Serialize` and `Deserialize` for the message; its result needs the latter two as well",
    note = "`anyhow::Error` and Flock's errors can't be sent; answer with `Result<…, flock_actix::MethodError>`, into which `?` converts them"
)]
pub trait Wire:
    Message<Result: Serialize + DeserializeOwned + Send + 'static>
    + Serialize
    + DeserializeOwned
    + Send
    + 'static
{
}

#[diagnostic::do_not_recommend]
impl<M> Wire for M where
    M: Message<Result: Serialize + DeserializeOwned + Send + 'static>
        + Serialize
        + DeserializeOwned
        + Send
        + 'static
{
}

/// Implemented for each species that accepts the message `M`. [`bird!`](crate::bird!) implements it
/// for each message in its list, and [`#[species]`](macro@crate::species) for each method.
#[diagnostic::on_unimplemented(
    message = "`{Self}` does not accept the message `{M}`",
    label = "this bird has no method and no listed handler for the message",
    note = "write a method that takes `#[message] message: {M}`, or list its `Handler` in `#[species(…, handlers({M}))]` or in `bird!`"
)]
pub trait Hears<M: Wire>: Bird + Handler<M> {
    /// The wire name of the message.
    const NAME: &'static str;
    /// The message's id on the wire: the hash of its wire name.
    const ID: MessageId;
    /// Set if a method handles the message.
    #[doc(hidden)]
    const METHOD: Option<method::Method<Self, M>> = None;
    /// Whether that method takes the actor's context.
    #[doc(hidden)]
    const TAKES_CONTEXT: bool = false;
    /// Whether it takes `&self`.
    #[doc(hidden)]
    const ONLY_READS: bool = false;
    /// Set if the message is the result of a job.
    #[doc(hidden)]
    const JOB: Option<crate::engine::durability::JobType> = None;
    /// Set if the message is a report of this type of job.
    #[doc(hidden)]
    const PROGRESS_OF: Option<std::any::TypeId> = None;
    /// The name of that method, if the inbox may call it.
    #[doc(hidden)]
    const INBOX: Option<&'static str> = None;
    /// The fields in which the repeat of a keyed call may differ.
    #[doc(hidden)]
    const NOT_COMPARED: &'static [&'static str] = &[];
    /// Whether a hand-written handler answers the message with a `Result`.
    #[doc(hidden)]
    const HANDLER_MAY_FAIL: bool = false;
    /// Whether a hand-written handler returns its answer, as it is or in a `MessageResult`.
    #[doc(hidden)]
    const ANSWERS_AT_ONCE: bool = false;
}

/// Implemented for each species whose birds a store keeps.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not durable",
    label = "keys, fresh reads and outboxes need a receiver that is kept in a store",
    note = "remove `in_memory` from its `#[species]`, or add `durable` to its `bird!`"
)]
pub trait Durable: Bird {}

/// A message that every bird accepts and answers with `()`. Send it to check that a bird handles
/// messages.
#[derive(Clone, Copy, Debug, Message, serde::Serialize, serde::Deserialize)]
#[rtype(result = "()")]
pub struct Chirp;

/// An uninhabited message type that every species accepts. It exists only to improve compiler
/// errors.
///
/// Without `Never`, a species with an empty message list would accept only [`Chirp`], and the
/// compiler would infer that type for every call. Sending an unlisted message would then be
/// reported as a type mismatch with `Chirp`, rather than as a message that the species doesn't
/// accept.
#[derive(Debug, Message, serde::Serialize, serde::Deserialize)]
#[rtype(result = "()")]
pub enum Never {}

/// Sets the wire name of a species and lists the messages that it accepts.
///
/// `bird!(Counter as "counter" { Add, Take as "take.v2" });`
///
/// `bird!(Counter as "counter", durable { Add });` keeps the bird and its state in the nest's store:
/// see [`Stored`](crate::Stored).
///
/// Any other bird takes its state along to another nest if it implements [`Migrate`]. With
/// `bird!(Counter as "counter", migrates { Add });`, the compiler demands that trait. A species can't have both words:
///
/// ```compile_fail,E0080
/// # use actix::prelude::*; use flock_actix::bird; use flock_actix::birds::{Bird, Hatching}; use flock_actix::in_memory::{Migrate, SnapshotError};
/// # struct Counter;
/// # impl Actor for Counter { type Context = Context<Self>; }
/// # impl Bird for Counter {
/// #     type Args = ();
/// #     async fn hatch(_: (), _: &Hatching) -> anyhow::Result<Self> { Ok(Counter) }
/// # }
/// # impl Migrate for Counter {
/// #     type Snapshot = ();
/// #     fn snapshot(&mut self) {}
/// #     fn restore(_: (), _: Result<(), SnapshotError>, _: &Hatching) -> anyhow::Result<Self> { Ok(Counter) }
/// # }
/// bird!(Counter as "counter", durable, migrates {});
/// # fn main() {}
/// ```
///
/// `bird!(Ledger as "ledger", fenced { Post });` makes each new [fencing token](Hatching::fence) of
/// a bird greater than all earlier ones. This holds even if the bird's previous nest crashed and
/// that nest's clock was running ahead. The cost: after a nest dies, the restart of these birds is
/// delayed by [`clock_skew`](crate::Builder::clock_skew).
///
/// A bird that is neither `durable` nor [`Migrate`] ends and hatches again when its nest learns that another instance of
/// it has run, as after a partition. With `bird!(Tally as "tally", keeps_instance { Count });` it goes on instead, and
/// never sees what the other has done. That word has no effect on other birds.
///
/// `bird!(Room as "room", rehatches { Join });` is stricter, for birds whose state comes from elsewhere: from your own
/// database, or from sessions that register again. Such a bird ends and hatches again whenever another instance of it
/// *may* have run: after each partition, and after its process was frozen. It can't be `durable`, which includes this.
///
/// With `Migrate` and `rehatches`, the state moves in a deploy, and is dropped after a partition, a freeze or the loss of a
/// quorum. [`Migrate::merge`] is never called, and the species can have no [standby checkpoints](Migrate::STANDBY).
/// Each such hatch is an item of [`Flock::losses`](crate::Flock::losses).
///
/// `bird!(Purchase as "purchase" formerly "order", durable { Pay });` renames a species. Its first name
/// stays its wire name, so keep `formerly` and the [prefix](crate::birds::ById::PREFIX) for good.
///
/// `Credit as "Credit" alias "Deposit"` also accepts the message under its former wire name, which
/// stored messages, reminders and keys may have. Earlier builds don't know the new one.
///
/// Without `as "…"` the wire name is the last segment of the
/// type's path. Within a species, each message needs a unique wire name with a unique hash. So the
/// following doesn't compile:
///
/// ```compile_fail,E0080
/// # use actix::prelude::*; use flock_actix::bird; use flock_actix::birds::{Bird, Hatching}; use serde::*;
/// # #[derive(Message, Serialize, Deserialize)] #[rtype(result = "()")] struct Add;
/// # #[derive(Message, Serialize, Deserialize)] #[rtype(result = "()")] struct Sub;
/// # struct Counter;
/// # impl Actor for Counter { type Context = Context<Self>; }
/// # impl Handler<Add> for Counter { type Result = (); fn handle(&mut self, _: Add, _: &mut Context<Self>) {} }
/// # impl Handler<Sub> for Counter { type Result = (); fn handle(&mut self, _: Sub, _: &mut Context<Self>) {} }
/// # impl Bird for Counter {
/// #     type Args = ();
/// #     async fn hatch(_: (), _: &Hatching) -> anyhow::Result<Self> { Ok(Counter) }
/// # }
/// bird!(Counter as "counter" { Add, Sub as "Add" });
/// # fn main() {}
/// ```
///
/// A call with a message that isn't in the list doesn't compile, even if the list is empty. The
/// error names the message:
///
/// ```compile_fail,E0277
/// # use actix::prelude::*; use flock_actix::birds::{Bird, Hatching}; use flock_actix::{BirdRef, bird}; use serde::*;
/// # #[derive(Message, Serialize, Deserialize)] #[rtype(result = "()")] struct Add;
/// # struct Counter;
/// # impl Actor for Counter { type Context = Context<Self>; }
/// # impl Handler<Add> for Counter { type Result = (); fn handle(&mut self, _: Add, _: &mut Context<Self>) {} }
/// # impl Bird for Counter {
/// #     type Args = ();
/// #     async fn hatch(_: (), _: &Hatching) -> anyhow::Result<Self> { Ok(Counter) }
/// # }
/// bird!(Counter as "counter" {});
/// # fn main() {}
/// fn add(robin: &BirdRef<Counter>) {
///     robin.do_send(Add); // `Counter` does not accept the message `Add`
/// }
/// ```
///
/// A message in the list needs a handler:
///
/// ```compile_fail,E0277
/// # use actix::prelude::*; use flock_actix::bird; use flock_actix::birds::{Bird, Hatching}; use serde::*;
/// # #[derive(Message, Serialize, Deserialize)] #[rtype(result = "()")] struct Add;
/// # struct Counter;
/// # impl Actor for Counter { type Context = Context<Self>; }
/// # impl Bird for Counter {
/// #     type Args = ();
/// #     async fn hatch(_: (), _: &Hatching) -> anyhow::Result<Self> { Ok(Counter) }
/// # }
/// bird!(Counter as "counter" { Add });
/// # fn main() {}
/// ```
///
/// # Supervised actors
///
/// An actor that implements actix's `Supervised` restarts when it has stopped itself, as under a `Supervisor`. The
/// word `supervised` only checks that the trait is there. The actor keeps its value, its
/// `Addr` and its waiting messages. Its futures are dropped, and their calls fail with `Interrupted`. Then
/// `restarting` runs, and `started` after a pause.
///
/// - The pause is 50 ms, and doubles with each stop within 30 s, up to 10 s. Stops never ground the bird. A panic
///   is still a crash.
/// - To end the bird, call [`Flock::stop`](crate::Flock::stop). It also moves and [goes idle](crate::Builder::idle_after).
/// - If Flock ends it during a pause, `started` and `restarting` run once more, because actix gives no access to
///   a stopped actor. If it stops again without any wait, it ends without `before_end` and a snapshot, which the
///   nest reports.
/// - A method of a durable bird still can't stop it within a transaction, or while it has jobs.
///
/// # Scoped actors
///
/// With `bird!(Gateway as "gateway", scoped {});`, all tasks and children end with their instance, also those of its
/// handlers, and also at a stop. The word goes with all others. A move and a sleep [wait for work](crate::Bird#futures-tasks-and-children)
/// as without it.
///
/// - **A child ends with the messages that still wait in its mailbox.** To make a move wait for one, `send` it, and
///   spawn the request in `ctx`.
/// - At a stop, the tasks of handlers and of `stopped` get [`drain_timeout`](crate::Builder::drain_timeout). A crash ends
///   all tasks at once.
/// - **An `ArbiterService` is a child of the bird that uses it first,** and actix never starts it again. To prevent that,
///   let its `start_service` return `Supervisor::start_in_arbiter(&Arbiter::current(), |_| Self::default())`.
#[macro_export]
macro_rules! bird {
    (@name $m:ty, $name:literal) => { $name };
    (@name $m:ty,) => { $crate::__private::last_segment(stringify!($m)) };
    (@probe $of:ty, $constant:ident) => {{
        // An imported name would hide a species of that name.
        use $crate::__private::Otherwise as _;
        // Prevents a warning that the import is unused.
        let _ = <$crate::__private::Probe<()>>::$constant;
        <$crate::__private::Probe<$of>>::$constant
    }};
    (@option migrates) => {
        const DEMANDS_MIGRATE: bool = $crate::__private::Migration::<Self>::exists();
    };
    (@option durable) => {
        const DURABLE: bool = true;
    };
    (@option rehatches) => {
        const REHATCHES: bool = true;
    };
    (@option keeps_instance) => {
        const KEEPS_INSTANCE: bool = true;
    };
    (@option supervised) => {
        const DEMANDS_SUPERVISED: bool = <$crate::__private::Probe<Self>>::IS_SUPERVISED;
    };
    (@option scoped) => {
        const SCOPED: bool = true;
    };
    (@option fenced) => {
        const FENCED: bool = true;
    };
    (@marker durable $b:ty) => {
        impl $crate::state::Durable for $b {}
    };
    (@marker $other:ident $b:ty) => {};
    ($b:ty $(, $option:ident)* { $($rest:tt)* }) => {
        $crate::bird!(@bird $b, $crate::__private::last_segment(stringify!($b)), [$($option)*],
            { $($rest)* });
    };
    ($b:ty as $species:literal $(, $option:ident)* { $($rest:tt)* }) => {
        $crate::bird!(@bird $b, $species, [$($option)*], { $($rest)* });
    };
    ($b:ty as $now:literal formerly $first:literal $(formerly $also:literal)* $(, $option:ident)*
        { $($rest:tt)* }) => {
        $crate::bird!(@bird $b, $first, now $now $(also $also)*, [$($option)*], { $($rest)* });
    };
    // `#[species]` enters here, and appends the handlers of its methods.
    (@bird $b:ty, $species:expr, $(now $now:literal $(also $also:literal)*,)? [$($option:ident)*],
        { $($m:ty $(as $name:literal $(alias $alias:literal)*)?),* $(,)? } $($methods:tt)*) => {
        impl $crate::__private::SpeciesInfo for $b {
            const SPECIES: &'static str = $species;
            $(
                const SHOWN_AS: &'static str = $now;
                const ALSO_STORED_AS: &'static [&'static str] = &[$($also),*];
            )?
            const ID_PREFIX: ::core::option::Option<&'static str> =
                $crate::bird!(@probe $b, ID_PREFIX);
            $($crate::bird!(@option $option);)*
            const MIGRATION: ::core::option::Option<$crate::__private::Migration<Self>> =
                $crate::bird!(@probe $b, MIGRATION);
            const RESTART: ::core::option::Option<$crate::__private::Restart> =
                $crate::bird!(@probe $b, RESTART);
            const CHIRP_RECIPIENT: ::core::option::Option<
                fn($crate::__private::actix::Addr<Self>) -> $crate::__private::actix::Recipient<$crate::calls::Chirp>,
            > = ::core::option::Option::Some($crate::__private::actix::Addr::recipient);
            const DEMAND: ::core::option::Option<$crate::__private::Demand> =
                $crate::bird!(@probe $b, DEMAND);
            const NEEDS: $crate::store::Capabilities = $crate::bird!(@probe $b, NEEDS);
            const STORED_FIELDS: &'static [$crate::__private::StoredField] =
                $crate::bird!(@probe $b, STORED_FIELDS);
            const HAS_PLAIN_FIELDS: bool = $crate::bird!(@probe $b, HAS_PLAIN_FIELDS);
            const MAY_HAVE_CELLS: bool = $crate::bird!(@probe $b, MAY_HAVE_CELLS);
            const HANDLERS: &'static [$crate::__private::MessageHandler<Self>] = &[
                $crate::__private::MessageHandler::new::<$crate::calls::Chirp>(),
                $($crate::__private::MessageHandler::new::<$m>(),)*
                $($($($crate::__private::MessageHandler::new::<$m>().named($alias),)*)?)*
                $($methods)*
            ];
        }
        $($crate::bird!(@marker $option $b);)*
        impl $crate::birds::Hears<$crate::calls::Chirp> for $b {
            const NAME: &'static str = "flock.chirp";
            const ID: $crate::__private::MessageId =
                $crate::__private::MessageId::of("flock.chirp");
            const ANSWERS_AT_ONCE: bool = true;
        }
        impl $crate::__private::actix::Handler<$crate::calls::Chirp> for $b {
            type Result = ();
            fn handle(&mut self, _: $crate::calls::Chirp, _: &mut $crate::__private::actix::Context<Self>) {}
        }
        impl $crate::birds::Hears<$crate::__private::Never> for $b {
            const NAME: &'static str = "flock.never";
            const ID: $crate::__private::MessageId =
                $crate::__private::MessageId::of("flock.never");
        }
        impl $crate::__private::actix::Handler<$crate::__private::Never> for $b {
            type Result = ();
            fn handle(&mut self, never: $crate::__private::Never, _: &mut $crate::__private::actix::Context<Self>) {
                match never {}
            }
        }
        $(
            // With this bound, a message that can't be sent gets the error of `Wire`, and not several of serde's.
            impl $crate::birds::Hears<$m> for $b where for<'wire> $m: $crate::birds::Wire {
                const NAME: &'static str = $crate::bird!(@name $m, $($name)?);
                const ID: $crate::__private::MessageId =
                    $crate::__private::MessageId::of(<$b as $crate::birds::Hears<$m>>::NAME);
                const HANDLER_MAY_FAIL: bool =
                    $crate::bird!(@probe <$m as $crate::__private::actix::Message>::Result, IS_RESULT);
                const ANSWERS_AT_ONCE: bool = $crate::bird!(@probe ($b, $m), ANSWERS_AT_ONCE);
                const JOB: ::core::option::Option<$crate::__private::JobType> =
                    $crate::bird!(@probe $m, JOB);
                const PROGRESS_OF: ::core::option::Option<::core::any::TypeId> =
                    $crate::bird!(@probe $m, PROGRESS_OF);
            }
        )*
        const _: () = assert!(
            $crate::__private::all_distinct(<$b as $crate::__private::SpeciesInfo>::HANDLERS),
            "two messages of this bird share a wire name, or their wire names share a hash"
        );
        const _: () = assert!(
            !<$b as $crate::__private::SpeciesInfo>::DURABLE
                || !<$b as $crate::__private::SpeciesInfo>::DEMANDS_MIGRATE,
            "a durable bird gets its state from the store; remove `migrates`"
        );
        const _: () = assert!(
            !<$b as $crate::__private::SpeciesInfo>::REHATCHES
                || !<$b as $crate::__private::SpeciesInfo>::DURABLE,
            "a durable bird gets its state from the store; remove `rehatches`"
        );
        const _: () = assert!(
            !<$b as $crate::__private::SpeciesInfo>::REHATCHES
                || !$crate::__private::Migration::<$b>::has_checkpoints(
                    &<$b as $crate::__private::SpeciesInfo>::MIGRATION
                ),
            "a bird that `rehatches` never goes on with a state that may be out of date, as a \
             checkpoint is; remove `rehatches` or `Migrate::STANDBY`"
        );
    };
}
