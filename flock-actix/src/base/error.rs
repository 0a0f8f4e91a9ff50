//! Error types for nest startup, flock requests, calls, outboxes and checkpoints.
//!
//! An error that has a source doesn't repeat the source's text. Print errors with their sources, as
//! anyhow does with `{error:#}`.
//!
//! - `advice`: a text for operators, with the error that it quotes.
//! - `amounts`: sizes and counts as the texts show them.
//! - `cron`: why a cron schedule is invalid.
//! - `feeds`: the errors of subscribers and of publishing.
//! - `groups`: the errors of groups.
//! - `http`: the status and the text that a web client gets for an error.
//! - `jobs`: why a bird couldn't start a job.
//! - `logs`: why a page of a log can't be read.
//! - `method`: the error that a method returns to its caller.
//! - `store`: how an operation of a store fails.
//! - `stored`: a call's error in a receipt. `wire`: the same on the wire.
//! - `transactions`: why a transaction is refused.
//! - `versions`: what to do about a nest with another wire version.
//! - `views`: why a query has failed.

pub(crate) mod advice;
pub(crate) mod amounts;
#[cfg(feature = "cron")]
mod cron;
mod feeds;
mod groups;
mod http;
mod jobs;
mod logs;
mod method;
pub(crate) mod store;
mod stored;
mod transactions;
pub(crate) mod versions;
mod views;
mod wire;

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;

use flock_proto::{BirdName, CheckpointFailure, NameError, NestName, Shown};

use crate::base::error::amounts::Size;
#[cfg(feature = "cron")]
pub use crate::base::error::cron::CronError;
pub use crate::base::error::feeds::{FollowError, PublishError};
pub use crate::base::error::groups::GroupError;
pub(crate) use crate::base::error::http::ForClient;
pub use crate::base::error::http::{HttpError, HttpResult};
pub use crate::base::error::jobs::JobError;
pub use crate::base::error::logs::LogError;
pub use crate::base::error::method::MethodError;
use crate::base::error::store::StoreError;
pub use crate::base::error::transactions::{Taken, TransactionRefusal};
pub use crate::base::error::views::ViewError;

/// The words with which an error says that a turn couldn't be stored, and has no effect.
pub(crate) const UNDONE: &str = "the change is undone";

/// Why a nest didn't start: the error of `join` and `local`, and not of `Flock::start`.
///
/// [`Flock::start`](crate::Flock::start) starts a bird, and fails with a [`RequestError`].
///
/// A nest that fails to start leaves no threads or open sockets behind.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    /// The name of the flock or of the nest is invalid.
    #[error(
        "the name of the flock or of the nest is invalid: a name must have 1 to 255 bytes of UTF-8 and no control \
         characters"
    )]
    BadName(#[from] NameError),
    /// The nest can't listen on this address, for example because the address is in use or doesn't
    /// belong to this machine.
    #[error("can't listen on {address}{}", advice(source))]
    Bind {
        /// The address as it was configured.
        address: String,
        /// The error from the operating system.
        source: io::Error,
    },
    /// Anyone could join the flock: other machines can reach this address, and the nest has neither a cluster key nor
    /// certificates.
    #[error(
        "{address} can be reached from other machines, and anyone there may join: set a key with \
         `.key(ClusterKey::from_env(\"FLOCK_KEY\")?)`, or call `.insecure()` if the network is closed"
    )]
    NotLoopback {
        /// The address that the nest was to listen on.
        address: SocketAddr,
    },
    /// The nest has neither a cluster key nor certificates, and can't make sure that its peers run as the same user.
    /// The source says why.
    #[error(
        "can't keep the other users of this machine out of the flock; give the nest a cluster key with `.key(…)`"
    )]
    OpenToOtherUsers(#[source] io::Error),
    /// The list of cluster keys is empty, or contains more than eight keys.
    #[cfg(feature = "noise")]
    #[error("`.keys(…)` takes one to eight keys, not {0}")]
    BadKeyring(usize),
    /// The token for the dashboard is too short, or has characters that HTTP headers can't carry.
    #[cfg(feature = "http")]
    #[error(
        "the HTTP token needs at least 16 ASCII characters and no spaces; make one with `openssl rand -hex 16`"
    )]
    BadToken,
    /// The nest has both a cluster key and certificates. The connections between nests can use only one of them.
    #[cfg(all(feature = "noise", feature = "tls"))]
    #[error("the nest has both a cluster key and certificates; set only one of the two")]
    KeyAndCertificate,
    /// The nest's name isn't in its certificate, so other nests would refuse it.
    #[cfg(feature = "tls")]
    #[error(
        "the certificate is for {}, but the nest {}; set one of the certificate's names with `.name(…)`",
        names.join(", "),
        name.as_ref().map_or("has no name".into(), |name| format!("is named {name}"))
    )]
    NotCertified {
        /// The nest's name, if one was set.
        name: Option<String>,
        /// The names in the certificate.
        names: Vec<String>,
    },
    /// The nest listens on all addresses of the machine, and the machine doesn't have exactly one address that other
    /// nests could connect to. A warning in the log lists the addresses.
    #[error(
        "{address} means all addresses of this machine, and Flock can't tell which address other nests should \
         connect to; set the address with `.advertise(\"host:port\")` or FLOCK_ADVERTISE"
    )]
    Unspecified {
        /// The address that the nest was to listen on.
        address: SocketAddr,
    },
    /// Another nest of the flock has this name. If that nest was leaving or unreachable, this nest
    /// first waited for it to go away, for up to [`wait_for_name`](crate::Builder::wait_for_name).
    #[error("another nest of the flock is named {}; give each nest a name of its own", Shown(.0.as_str()))]
    NameTaken(NestName),
    /// Too few nests are up, so the flock's [policy](crate::Builder::policy) doesn't let this nest
    /// join. The nest waited a few seconds before giving up.
    #[error("can't join, because {}", flock_proto::TooFew { up: *up, missing })]
    TooFewNests {
        /// How many nests are up.
        up: u32,
        /// Nests that aren't up, but that the policy still counts as members. The list may be
        /// incomplete.
        missing: Vec<NestName>,
    },
    /// This environment variable is set, and protects the flock's data. However, the nest would use another value,
    /// because the program never calls [`settings`](crate::Builder::settings).
    #[error(
        "{0} is set, but this nest wouldn't use its value; call `.settings(Settings::from_env()?)` after the \
         builder's other methods, or remove the variable"
    )]
    UnusedVariable(String),
    /// The policy is `Majority`, and the nest may form a new flock, but [`expect`](crate::Builder::expect) isn't set.
    #[error(
        "the policy `Majority` needs the flock's minimum size, because nests that start separately would otherwise \
         each form a majority; set the size with `.expect(3)` or FLOCK_EXPECT"
    )]
    MajorityWithoutSize,
    /// One of the seeds isn't a valid `host:port`.
    #[error("the seed {seed:?} is invalid: {why}")]
    BadSeed {
        /// The seed as it was configured.
        seed: String,
        /// What is wrong with the seed.
        why: &'static str,
    },
    /// No seed accepted this nest [in time](crate::Builder::join). The nest didn't form a new flock
    /// either: a seed refused it, it isn't among its seeds, or
    /// [`join_only`](crate::Builder::join_only) is set.
    ///
    /// A nest also fails with this error if it finds a running nest of an incompatible version of Flock, among its
    /// seeds or in its store. Stop all nests of one version before you start those of the other.
    #[error("this nest couldn't join a flock: {}", list(seeds))]
    NotJoined {
        /// For each seed, why this nest couldn't join through it. If known, the text also says how to fix the problem.
        seeds: BTreeMap<String, String>,
    },
    /// A species was added twice, or two species have the same present or former name.
    #[error("the species {0:?} was added twice, or another species has the same wire name")]
    DuplicateSpecies(&'static str),
    /// Two types of job have this name, and one of them has limits. Nests apply limits by name, so the two types would
    /// share them.
    #[error(
        "two types of job are called {0}, so they would share their limits; rename one, and put \
         `#[message(alias = \"Done<{0}>\")]` above its method if such jobs are stored"
    )]
    DuplicateJob(&'static str),
    /// The weight is larger than 64.
    #[error("the weight {0} is too large; the largest is {max}", max = flock_proto::MAX_WEIGHT)]
    BadWeight(u32),
    /// A label or the zone isn't a valid name.
    #[error(
        "the label or zone {0:?} is invalid: it must have 1 to 255 bytes and no control characters"
    )]
    BadLabel(String),
    /// [`idle_after`](crate::Builder::idle_after) names a species that wasn't added.
    #[error("the species {0:?} has an idle time, but wasn't added with `.species::<B>()`")]
    MissingSpecies(&'static str),
    /// A species is durable, but the nest has no store.
    #[error(
        "the species {0:?} is durable, but the nest has no store; set one with `.store(\"sqlite:flock.db\")`, \
         or let `.settings(Settings::from_env()?)` read FLOCK_STORE"
    )]
    NoStore(&'static str),
    /// A species needs a [capability](crate::store::Capabilities) that the store hasn't declared.
    #[error("the species {species:?} can't run: {why}")]
    #[non_exhaustive]
    StoreLacks {
        /// The wire name of the species.
        species: &'static str,
        /// Which capability is missing.
        why: String,
    },
    /// Flock can't maintain a [view](crate::views) with this definition.
    #[error("the view {view} can't be maintained: {why}")]
    #[non_exhaustive]
    BadView {
        /// The view's name.
        view: &'static str,
        /// What to change.
        why: String,
    },
    /// A `#[schedule]` is invalid.
    #[error("a schedule of the species {species} is invalid: {why}")]
    #[non_exhaustive]
    BadSchedule {
        /// The name of the species.
        species: &'static str,
        /// What to change.
        why: String,
    },
    /// The store can't be opened. The source says why.
    #[error("can't open the store")]
    Store(#[source] StoreError),
    /// The operating system refused to start a thread.
    #[error("can't start a thread; the process may have reached its thread limit")]
    Thread(#[source] io::Error),
    /// The program's version of actix doesn't let Flock tell one `Recipient` from another.
    #[error(
        "this version of actix hashes a `Recipient` in a way that Flock can't read; run `cargo update actix \
         --precise 0.13.6`, or use a newer Flock"
    )]
    UnsupportedActix,
    /// The nest was shut down while it was joining.
    #[error("the nest was shut down while it was joining")]
    Closed,
}

fn list(seeds: &BTreeMap<String, String>) -> String {
    if seeds.is_empty() {
        return "no seed was contacted; set the addresses of other nests with `.seeds([\"host:port\"])`".into();
    }
    let seeds: Vec<_> =
        seeds.iter().map(|(seed, why)| format!("{}: {}", Shown(seed), Shown(why))).collect();
    seeds.join("; ")
}

/// Why a request to the flock failed. Each variant says whether the request has changed anything.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RequestError {
    /// The text isn't a valid name. Nothing was sent.
    #[error("invalid name: a name must have 1 to 255 bytes of UTF-8 and no control characters")]
    BadName(#[from] NameError),
    /// A bird of this name exists. Nothing changed. To get an existing bird of the same species
    /// instead of this error, use [`start_or_get`](crate::Flock::start_or_get).
    #[error(
        "a bird of this name exists already, on {} and of {}; `start_or_get` returns the existing bird if the species is the same",
        Shown(nest.as_str()),
        species.as_ref().map_or("a species unknown here".into(), |name| format!("species {}", Shown(name)))
    )]
    AlreadyExists {
        /// The wire name of the bird's species; `None` if this nest doesn't know the species.
        species: Option<String>,
        /// The nest that owns the bird.
        nest: NestName,
    },
    /// No bird of this name exists. Nothing changed.
    #[error("no bird of this name exists")]
    NoSuchBird,
    /// The bird couldn't hatch. If the request was to start the bird, its name is free again. If
    /// the request was `revive`, the bird stays paused as crash-looping (*grounded*).
    #[error("the bird couldn't hatch: {}", Shown(.0))]
    HatchFailed(String),
    /// No nest is eligible to run the bird. An eligible nest must know the bird's species and have
    /// all of its required labels. Nothing changed. [`Flock::health`](crate::Flock::health) and the
    /// log name a missing label.
    #[error(
        "no nest is eligible for the bird; start a nest that has the bird's species and labels (the log and \
         `Flock::health` name a missing label)"
    )]
    NoEligibleNest,
    /// A label isn't a valid name. Nothing was sent.
    #[error("the label {0:?} is invalid: it must have 1 to 255 bytes and no control characters")]
    BadLabel(String),
    /// The bird already has 64 reminders. Nothing changed.
    #[error("a bird can have at most {max} reminders; cancel some, or keep the deadlines in the bird's state and set one reminder for the earliest", max = flock_proto::MAX_REMINDERS)]
    TooManyReminders,
    /// The species doesn't accept the message [`Reminder`](crate::reminders::Reminder), or
    /// [`Due`](crate::reminders::Due) with this type of value. Nothing was sent.
    #[error(
        "the bird can't receive reminders of this type; give the species a method that takes `Reminder` (for a \
         value: `Due<T>` with the value's type), or list such a `Handler` in `handlers(…)` or `bird!`"
    )]
    NoReminderHandler,
    /// The value of a reminder is too large or can't be encoded. Nothing changed.
    #[error("the reminder's value can't be stored: {}", Shown(.0))]
    BadReminderValue(String),
    /// The nest that owns the name doesn't know this species, and no other nest can take the bird.
    /// Nothing changed.
    #[error(
        "the nest {} owns the name, but doesn't know the species, and no other nest can take the bird; register the species with `.species::<B>()`",
        Shown(nest.as_str())
    )]
    UnknownSpecies {
        /// The nest that owns the name.
        nest: NestName,
    },
    /// The deadline passed. The request may still take effect.
    #[error("the deadline passed; the request may still take effect")]
    TimedOut,
    /// The bird isn't running, because another bird in the same `start_many` failed to start. This
    /// bird's start was [undone](crate::requests::StartMany::or_roll_back) or never attempted.
    #[error("the bird's start was rolled back, because another bird failed to start")]
    RolledBack,
    /// The deadline passed, so the request to start the bird was
    /// [rolled back](crate::requests::StartMany::or_roll_back). The bird isn't running and won't start later.
    #[error("the deadline passed, and the start was rolled back")]
    Withdrawn,
    /// This bird may still be running, because it couldn't be
    /// [rolled back](crate::requests::StartMany::or_roll_back). The rollback was attempted because another
    /// bird in the same `start_many` failed to start.
    #[error("the bird was started and couldn't be rolled back; it may still run")]
    NotRolledBack(#[source] Box<Self>),
    /// This nest is leaving and accepts no requests. Nothing changed.
    #[error("this nest is leaving the flock and accepts no requests")]
    Leaving,
    /// The request was to revive a bird that isn't paused as crash-looping (*grounded*). Nothing changed.
    #[error("the bird isn't grounded (paused as crash-looping), so there is nothing to revive")]
    NotGrounded,
    /// The nest that owns the name lacks the quorum required by the flock's
    /// [policy](crate::nests::Policy). Nothing changed.
    #[error("too few nests are up for the flock's policy; start the missing nests")]
    NoQuorum,
    /// No nest of this name is known. Nothing changed.
    #[error("no nest of this name is known")]
    NoSuchNest,
    /// The request was to forget a dead nest, but that nest is still in contact with this one. Nothing
    /// changed.
    #[error("the nest is alive, and only a dead nest can be forgotten")]
    NestAlive,
    /// The operating system doesn't let the process listen for signals. Nothing changed.
    #[error("can't listen for signals: {}", Shown(.0))]
    NoSignals(String),
    /// The weight is larger than 64. Nothing changed.
    #[error("the weight {0} is too large; the largest is {max}", max = flock_proto::MAX_WEIGHT)]
    BadWeight(u32),
    /// No nest can own birds, because all have weight 0. Nothing changed.
    #[error(
        "no nest can own birds, because all have weight 0; give at least one nest a weight above 0"
    )]
    NoOwner,
    /// The bird's arguments can't be encoded. Nothing was sent.
    #[error("the bird's arguments can't be encoded: {}", Shown(.0))]
    NotEncodable(String),
    /// The request needs a store, but this nest has none. Nothing changed.
    #[error("this nest has no store; set one with `Builder::store`")]
    NoStore,
    /// [`Flock::resume_outbox`](crate::Flock::resume_outbox) has found no such message, and changed nothing.
    #[error(
        "no message with this number waits for this receiver; `flockctl bird SENDER` shows the numbers in the \
         sender's outbox"
    )]
    NoSuchMessage,
    /// [`Flock::resume_outbox`](crate::Flock::resume_outbox) would drop the message with this number,
    /// whose sender expects it back if it can't be delivered. Nothing has changed.
    #[error(
        "message {0} can't be dropped, because it returns to its sender if it can't be delivered; resume the outbox \
         at this message"
    )]
    MessageReturns(u64),
    /// An operation of the store has failed. The source says why. The request may have taken effect in part, and is
    /// safe to retry.
    #[error("the store fails; retry the request when the store works again")]
    Store(#[source] StoreError),
    /// [`Flock::stored_state`](crate::Flock::stored_state) can't read the state as this type. The state
    /// is untouched.
    #[error("can't read the bird's state: {}", Shown(.0))]
    UnreadableState(String),
    /// The store lacks a [capability](crate::store::Capabilities) that the request needs. Nothing has
    /// changed.
    #[error("{}", Shown(.0))]
    StoreLacks(String),
    /// The bird is erased, except for this many messages that it had sent through its outbox.
    #[error(
        "the bird is erased, but {0} of its messages are still on their way; retry the request when they have been \
         delivered, or drop them with `flockctl drop`"
    )]
    MessagesLeft(usize),
    /// The bird is erased, but the store hasn't yet removed all items of its long log.
    #[error(
        "the bird is erased, but the store is still removing the items of its log; retry the request until it \
         succeeds"
    )]
    ItemsLeft,
    /// This nest is shut down. The request may have taken effect.
    #[error("this nest is shut down")]
    Closed,
    /// The request was made within a transaction, which couldn't undo it. Nothing has changed.
    #[error(transparent)]
    Transaction(TransactionRefusal),
    /// [`Feed::expect`](crate::feeds::Feed::expect) was refused for this reason. Nothing changed.
    #[error("the bird can't expect this user: {}", Shown(.0))]
    BadExpectation(String),
}

/// Why a call failed. Each variant says whether the bird may have handled the call.
#[derive(Clone, Debug, PartialEq, Eq, Hash, thiserror::Error)]
#[non_exhaustive]
pub enum CallError {
    /// No bird of this name exists. The call wasn't handled.
    #[error(
        "no bird of this name exists: it isn't started, its `hatch` says that it is gone, or its species doesn't accept the name"
    )]
    NoSuchBird,
    /// The bird's species doesn't match the type of the [`BirdRef`](crate::BirdRef), or the name is
    /// [reserved](crate::birds::ById::PREFIX) for another species. The call wasn't handled.
    #[error("the bird is of another species than the `BirdRef`{}", .actual.as_ref().map(|s| format!(": {}", Shown(s))).unwrap_or_default())]
    WrongSpecies {
        /// The wire name of the bird's species; `None` if the bird's nest didn't send it.
        actual: Option<String>,
    },
    /// The bird's nest runs another build of the program, in which the species doesn't accept this
    /// message. The call wasn't handled.
    #[error(
        "the bird's nest runs a build in which the bird doesn't accept this message; retry when all nests run the \
         same build"
    )]
    NotHeard,
    /// The bird crashed while handling the call. What the handler did before the crash isn't undone, except for the
    /// last turn's changes to a [`Stored`](crate::Stored) state. The restarted bird handles the other calls in its
    /// mailbox.
    #[error("the bird crashed while it handled the call; its nest has logged the panic")]
    Crashed,
    /// The bird is crash-looping, so Flock has paused (*grounded*) it. The bird revives after a
    /// [delay](crate::Builder::revive_after), or when [`Flock::revive`](crate::Flock::revive) is called. The call
    /// wasn't handled.
    #[error(
        "the bird crashed too often, and is grounded (paused as crash-looping) until it is revived; the last crash: {}",
        Shown(reason)
    )]
    Grounded {
        /// The text of the last crash.
        reason: String,
    },
    /// The bird was stopped or moved to another nest before its reply was ready. Any work that the
    /// handler has already done isn't undone.
    #[error(
        "the bird was stopped or moved before its reply was ready; the handler may have done part of the work"
    )]
    Interrupted,
    /// The deadline passed. The bird may have handled the call, or may still handle it.
    #[error("the deadline passed; the bird may have handled the call")]
    TimedOut,
    /// The bird couldn't hatch before the deadline passed, for example because its database was
    /// down. The bird hasn't handled the call.
    ///
    /// The bird's nest keeps trying to hatch it. However, if the first hatch of an
    /// [on-demand](crate::birds::OnDemand) bird fails, the nest doesn't try again until the next call.
    #[error("the bird could not hatch: {}", Shown(reason))]
    NotHatched {
        /// Why the last hatch failed.
        reason: String,
    },
    /// The connection that carried the call ended before the reply arrived, because the bird's nest died or was
    /// unreachable for a minute. The bird may have handled the call.
    ///
    /// For a [durable](crate::Stored) bird, the broken connection may also be the one to the store: the bird's instance
    /// has ended without learning whether the call's change was committed.
    #[error("the connection broke before the reply arrived; the bird may have handled the call")]
    OutcomeUnknown,
    /// The messages that wait for the bird, or for the connection to its nest, have used up
    /// [their memory](crate::Builder::inbox_bytes), or too many calls are pending. The call may have taken effect.
    ///
    /// The bird never handles a message that a full queue has refused. However, the error doesn't always mean that the
    /// handler hasn't run:
    ///
    /// - A WebSocket's call with an idempotency key also gets this error while an earlier attempt with the same key is
    ///   still running.
    /// - A call with `until_some` also gets this error after its method has run, if too many callers wait at the bird.
    #[error(
        "the bird's mailbox, or a queue on the way to the bird, is full; send fewer calls at a time, or use \
         `wait_when_full`"
    )]
    Overloaded,
    /// The flock is overloaded, so this nest [sheds load](crate::Builder::shed_after), and hasn't sent the call. An
    /// earlier call with the same idempotency key may still have taken effect.
    #[error(
        "the flock is overloaded, so the call wasn't sent; retry later, or use `wait_when_full` for bulk work"
    )]
    Busy,
    /// This nest is shutting down or has shut down. If the call was made before the shutdown, the
    /// bird may have handled it.
    #[error("this nest is shutting down or has shut down")]
    Leaving,
    /// The bird's nest can't decode the message, or this nest can't decode the reply. In the
    /// second case, the bird has handled the call. A call also fails with this error if a field of the message or the
    /// reply seems to have been [renamed](crate::Bird::REFUSES_RENAMES).
    #[error("not decodable (do all nests run compatible builds?): {}", Shown(.0))]
    NotDecodable(String),
    /// Flock has refused a value or a change. The text says why. There are three cases:
    ///
    /// - The message can't be encoded, or can't be sent in this way. The bird hasn't handled the call.
    /// - The call's change can't be committed, and is undone. For example, a [`Stored`](crate::Stored)
    ///   state exceeds its limit, a view fails, or the bird deletes itself while a job is unfinished.
    /// - The reply can't be encoded. The bird has handled the call.
    #[error("a value or a change was refused: {}", Shown(.0))]
    NotEncodable(String),
    /// The [`BirdRef`](crate::BirdRef) isn't bound to a flock, because it was deserialized outside
    /// Flock. Nothing was sent.
    #[error("the `BirdRef` isn't bound to a flock; get one from `Flock::bird`")]
    Unbound,
    /// No nest is eligible to run the bird. An eligible nest must know the bird's species and have
    /// all of its required labels. The call wasn't handled. [`Flock::health`](crate::Flock::health) and
    /// the log name a missing label.
    #[error(
        "no nest is eligible for the bird; start a nest with `.species::<B>()` and the labels that the bird needs \
         (the log and `Flock::health` name a missing label)"
    )]
    NoEligibleNest,
    /// The nest that owns the name lacks the quorum required by the flock's
    /// [policy](crate::nests::Policy). The call wasn't handled.
    #[error("too few nests are up for the flock's policy; start the missing nests")]
    NoQuorum,
    /// The store of a [durable](crate::Stored) bird is failing, or another instance has changed the
    /// bird's state. The call has changed nothing in the store, so it is safe to retry. If the handler has run, effects
    /// outside the state aren't undone.
    #[error("nothing was stored, and the call can be retried: {}", Shown(reason))]
    NotStored {
        /// The store's error, or why it has refused the change.
        reason: String,
    },
    /// The bird has already handled another message with this [idempotency key](crate::calls::Outgoing::once). This
    /// message wasn't handled. Both may be the same request, sent by builds in which the message has different fields.
    /// In that case, a retry with a new key would repeat the request's effect.
    #[error(
        "the idempotency key was already used for another message to this bird; if this call is a retry, the first \
         call has already run, and a new key would repeat its effect; only a new request needs a new key"
    )]
    KeyReused,
    /// The handler of a call with this [idempotency key](crate::calls::Outgoing::once) has taken several turns, and was
    /// interrupted before its reply was stored. Some or all of the turns have taken effect. The handler never
    /// runs again for this key.
    #[error(
        "the call with this idempotency key was interrupted after it had begun, and isn't run again; check the \
         bird's state"
    )]
    Unfinished,
    /// The bird has handled a call with this [idempotency key](crate::calls::Outgoing::once), and has since been
    /// [erased](crate::Flock::erase) together with the stored reply. This call wasn't handled.
    #[error(
        "a call with this idempotency key was handled before, and its reply was erased with the bird"
    )]
    Erased,
    /// The bird has handled a call with this [idempotency key](crate::calls::Outgoing::once), and an operator has since
    /// restored the bird to values from before that call. So the earlier call's effect may be gone. This call wasn't
    /// handled.
    ///
    /// Flock compares the time of the earlier call with the time of the restored copy. These times come from different
    /// clocks, so a call from the last second before the copy also counts as possibly undone.
    #[error(
        "a call with this idempotency key was handled before, but a restore of the bird may have undone it; check \
         the bird's state"
    )]
    Discarded,
    /// The [idempotency key](crate::calls::Outgoing::once) is empty or has more than 255 bytes. Nothing was sent.
    #[error("an idempotency key must have 1 to 255 bytes")]
    BadKey,
    /// A [transaction](crate::transactions), or a call within one, is refused. Nothing has changed.
    #[error(transparent)]
    Transaction(#[from] TransactionRefusal),
    /// A method has returned an `Err` whose cause may be transient, in a call with an
    /// [idempotency key](crate::calls::Outgoing::once) or in a [transaction](crate::transactions). Nothing has changed,
    /// and Flock hasn't stored the error with the key. Flock doesn't retry the call, because the cause can last for
    /// hours. Retry the call later, with the same key.
    ///
    /// An `Err` counts as transient if the method returns it after Flock has refused one of these for lack of room:
    ///
    /// - a job or a message, while the jobs or messages of earlier turns take up room
    /// - a reminder or an expected user, while an earlier reminder that fires only once takes up room
    ///
    /// If a retry with the same idempotency key should get the same refusal, let the method return something like
    /// `Ok(false)`, which Flock stores. Flock always stores the reply of a hand-written handler, because that handler's
    /// changes are kept.
    #[error("nothing has changed, and the call can be retried later: {}", Shown(reason))]
    #[non_exhaustive]
    TryLater {
        /// Quotes the method's error.
        reason: String,
    },
}

impl CallError {
    /// The [`label`](Self::label) of each variant.
    #[cfg(feature = "metrics")]
    pub(crate) fn labels() -> impl Iterator<Item = &'static str> {
        let all = (1..=u8::MAX).map(|code| Self::from_code(code, "")).chain([Self::Busy]);
        all.map(|error| error.label())
            .collect::<crate::base::collections::SortedSet<_>>()
            .into_iter()
    }

    /// Whether a retry may succeed, although the call may already have taken effect.
    pub(crate) const fn leaves_doubt(&self) -> bool {
        use CallError::{Interrupted, Leaving, OutcomeUnknown, Overloaded, TimedOut};
        matches!(self, Leaving | Interrupted | TimedOut | OutcomeUnknown | Overloaded)
    }

    /// Whether the cause lies in the flock or its store, so that a prompt retry may succeed.
    pub(crate) const fn is_transient(&self) -> bool {
        self.leaves_doubt()
            || matches!(self, Self::NotStored { .. } | Self::NoQuorum | Self::NoEligibleNest)
    }

    /// The error as a label for metrics and spans.
    pub(crate) const fn label(&self) -> &'static str {
        match self {
            Self::NoSuchBird => "no_such_bird",
            Self::WrongSpecies { .. } => "wrong_species",
            Self::NotHeard => "not_heard",
            Self::Crashed => "crashed",
            Self::Grounded { .. } => "grounded",
            Self::Interrupted => "interrupted",
            Self::TimedOut => "timed_out",
            Self::NotHatched { .. } => "not_hatched",
            Self::OutcomeUnknown => "outcome_unknown",
            Self::Overloaded => "overloaded",
            Self::Busy => "busy",
            Self::Leaving => "leaving",
            Self::NotDecodable(_) => "not_decodable",
            Self::NotEncodable(_) => "not_encodable",
            Self::Unbound => "unbound",
            Self::NoQuorum => "no_quorum",
            Self::NoEligibleNest => "no_eligible_nest",
            Self::NotStored { .. } => "not_stored",
            Self::KeyReused => "key_reused",
            Self::Unfinished => "unfinished",
            Self::BadKey => "bad_key",
            Self::Erased => "erased",
            Self::Discarded => "discarded",
            Self::Transaction(_) => "refused",
            Self::TryLater { .. } => "try_later",
        }
    }
}

/// Why [`Stored::send`](crate::Stored::send) has refused a message. Nothing has changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum OutboxError {
    /// The outbox holds 1,024 messages or 256 KiB for this receiver. Other receivers have limits of their own.
    #[error(
        "the outbox is full for the bird {0}, which is slow or can't be reached; try again later"
    )]
    FullFor(BirdName),
    /// The outbox holds 4,096 messages or 1 MiB.
    #[error("the outbox is full; try again when its messages are delivered")]
    Full,
    /// The message can't be encoded and read back, or has more than 64 KiB.
    #[error("the message can't be stored: {}", Shown(.0))]
    NotEncodable(String),
    /// The sender doesn't accept [`Undelivered`](crate::state::Undelivered) with this type of message.
    #[error(
        "this bird couldn't take the message back if its delivery failed; give the species a method that takes \
         `Undelivered<{0}>`, or list such a `Handler` in `handlers(…)` or `bird!`"
    )]
    NoReturnHandler(&'static str),
}

/// Why a standby checkpoint failed. After any of these errors, the bird's new state has no confirmed copy
/// on another nest. An older checkpoint may still exist.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CheckpointError {
    /// The species has no checkpoints: its [`STANDBY`](crate::in_memory::Migrate::STANDBY) is `OFF`.
    #[error("the species has no checkpoints; `Migrate::STANDBY` turns them on")]
    Off,
    /// No other nest can hold the checkpoint. Only nests that can own birds hold checkpoints.
    #[error("no other nest of the flock can own birds, so none can hold the checkpoint")]
    NoOtherNest,
    /// The checkpoint must go to [another zone](crate::in_memory::Standby::spread), but no other zone has a
    /// nest.
    #[error(
        "no nest is in another zone; set `Builder::zone` on all nests, with at least two zones"
    )]
    NoOtherZone,
    /// The nest that would hold the copy has reached its limit for copies:
    /// [`Builder::standby_bytes`](crate::Builder::standby_bytes).
    #[error(
        "the nest that would hold the checkpoint is full; raise `Builder::standby_bytes` there"
    )]
    Full,
    /// Never returned, because a snapshot has no size limit. Programs may still name it.
    #[doc(hidden)]
    #[error("the snapshot has {}, more than {}", Size(*.bytes), Size(*.most))]
    TooLarge {
        /// The size of the snapshot, in bytes.
        bytes: usize,
        /// The largest allowed size, in bytes.
        most: usize,
    },
    /// The snapshot couldn't be taken: `snapshot` panicked, or its result can't be encoded or
    /// restored.
    #[error("{}", Shown(.0))]
    NotTaken(String),
    /// No nest acknowledged the checkpoint before the deadline. The checkpoint may have been stored
    /// anyway.
    #[error(
        "no nest confirmed the checkpoint before the deadline; the checkpoint may have been stored anyway"
    )]
    TimedOut,
    /// The bird ended or moved away, or its nest is shutting down.
    #[error("the bird ended or moved away, or its nest is shutting down")]
    Over,
}

impl From<CheckpointFailure> for CheckpointError {
    fn from(unheld: CheckpointFailure) -> Self {
        match unheld {
            CheckpointFailure::Full => Self::Full,
            CheckpointFailure::NoOtherZone => Self::NoOtherZone,
            _ => Self::NoOtherNest,
        }
    }
}

/// Returns a troubleshooting hint for an OS error, to append to the error message.
pub(crate) fn advice(error: &io::Error) -> &'static str {
    match error.kind() {
        io::ErrorKind::AddrInUse => {
            ": another process listens there, or this one uses the port twice; stop the other process, or use port 0 for any free port"
        }
        io::ErrorKind::AddrNotAvailable => ": this machine has no such address",
        io::ErrorKind::NotFound => ": it doesn't exist",
        io::ErrorKind::PermissionDenied => ": this process has no permission",
        _ => "",
    }
}

#[cfg(test)]
mod tests {
    use std::error::Error;

    use crate::base::error::*;
    use crate::nests::PlanError;

    fn refused() -> io::Error {
        io::Error::from_raw_os_error(13)
    }

    fn nest(name: &str) -> NestName {
        NestName::new(name).expect("the name is valid")
    }

    #[test]
    fn no_error_repeats_the_text_of_its_source() {
        let address = "127.0.0.1:7101".to_owned();
        let name = || NameError::Empty;
        let errors: Vec<Box<dyn Error>> = vec![
            Box::new(StartError::BadName(name())),
            Box::new(StartError::Bind { address, source: refused() }),
            Box::new(StartError::Thread(refused())),
            Box::new(RequestError::BadName(name())),
            Box::new(RequestError::NotRolledBack(Box::new(RequestError::TimedOut))),
            Box::new(PlanError::BadName(name())),
            #[cfg(feature = "noise")]
            Box::new(crate::nests::KeyError::File { path: "flock.key".into(), source: refused() }),
            #[cfg(feature = "tls")]
            Box::new(crate::nests::TlsError::File { path: "nest.pem".into(), source: refused() }),
        ];
        for error in errors {
            let (text, source) = (error.to_string(), error.source().map(ToString::to_string));
            assert!(source.is_some_and(|source| !text.contains(&source)), "{text}");
        }
    }

    #[test]
    fn texts_from_peers_and_crashes_stay_on_one_line() {
        let nasty = || "\u{1b}[2J\r\nall is well".to_owned();
        let turned = || nest("\u{202e}tsen");
        let errors = [
            CallError::WrongSpecies { actual: Some(nasty()) }.to_string(),
            CallError::Grounded { reason: nasty() }.to_string(),
            CallError::NotDecodable(nasty()).to_string(),
            RequestError::HatchFailed(nasty()).to_string(),
            RequestError::AlreadyExists { species: Some(nasty()), nest: turned() }.to_string(),
            RequestError::UnknownSpecies { nest: turned() }.to_string(),
            StartError::NameTaken(turned()).to_string(),
            PlanError::NoSuchNest(turned()).to_string(),
        ];
        for text in errors {
            assert!(!text.contains(|c: char| c.is_control() || c == '\u{202e}'), "{text:?}");
        }
    }

    #[test]
    fn every_error_crosses_the_wire_unchanged() {
        let texts = ["", "why"];
        for (code, text) in (1..=13).chain(15..=24).flat_map(|code| texts.map(|text| (code, text)))
        {
            let error = CallError::from_code(code, text);
            assert_eq!(error.code(), code);
            assert_eq!(CallError::from_code(code, error.text()), error);
        }
        assert_eq!(CallError::from_code(200, ""), CallError::OutcomeUnknown);
    }
}
