//! Named, supervised actix actors on a cluster. Call an actor by its name from any machine: the
//! first call starts it.
//!
//! A *bird* is an actor with a name. A *nest* is one member of the cluster, usually a process, and
//! runs birds. A *flock* is all nests that share a flock name and have found each other. A
//! consistent hash ring maps each bird's name to the nest that *hatches* (starts) it. If the bird
//! crashes, its nest restarts it. If its nest dies, another nest starts it.
//!
//! ```
//! use actix::prelude::*;
//! use flock_actix::{Bird, ById, Flock, Hatching, bird};
//! use serde::{Deserialize, Serialize};
//!
//! #[derive(Message, Serialize, Deserialize)]
//! #[rtype(result = "String")]
//! struct Greet(String);
//!
//! struct Parrot {
//!     name: String,
//! }
//!
//! impl Actor for Parrot {
//!     type Context = Context<Self>;
//! }
//!
//! impl Handler<Greet> for Parrot {
//!     type Result = String;
//!     fn handle(&mut self, Greet(who): Greet, _: &mut Context<Self>) -> String {
//!         format!("Hello, {who}! I am {}.", self.name)
//!     }
//! }
//!
//! impl Bird for Parrot {
//!     type Args = String;
//!     async fn hatch(name: String, _: &Hatching) -> anyhow::Result<Self> {
//!         Ok(Parrot { name })
//!     }
//! }
//!
//! // One parrot for each id. The id is the argument of `hatch`.
//! impl ById for Parrot {
//!     const PREFIX: &str = "parrot-";
//! }
//!
//! bird!(Parrot as "parrot" { Greet });
//!
//! # #[actix::main]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! // `.local()` opens no socket. With `.join()` the nest joins the other nests of the flock.
//! let flock = Flock::builder("zoo").species::<Parrot>().local().await?;
//! let polly = flock.by_id::<Parrot>("Polly")?;
//! assert_eq!(polly.send(Greet("world".into())).await?, "Hello, world! I am Polly.");
//! # Ok(())
//! # }
//! ```
//!
//! # What to rely on
//!
//! - A call ends exactly once: with the answer, or with a [`CallError`] that says whether the bird
//!   may have handled it. A bird never handles a call twice.
//! - A durable bird keeps its state in a store, and sends no answer before the state that it could
//!   have seen is committed: see [`Stored`].
//! - Any other bird loses its state when it or its nest crashes, and when it moves to another nest.
//!   Then [`Bird::hatch`] builds the actor again. With [`Migrate`] the state moves with the bird,
//!   and another nest can hold a copy in case the process dies.
//! - In a network partition each side runs its own instance of each bird, unless a [`Policy`]
//!   forbids it.
//!
//! The project's README lists all guarantees and limits.
//!
//! # Where to go on
//!
//! | to | see |
//! |---|---|
//! | write an actor | [`#[species]`](macro@species); by hand, [`Bird`] and [`bird!`] |
//! | keep its state | [`Stored`], [`Builder::store`], [`Migrate`] |
//! | query across birds | [`views`] |
//! | have one actor per user, device or room | [`ById`], [`OnDemand`], [`Builder::idle_after`], [`Reminders`] |
//! | choose where birds run | [`Builder::label`], [`Bird::NEST_LABELS`], [`Builder::zone`] |
//! | start a nest and connect it to others | [`Builder`], [`Settings`], [`ClusterKey`] |
//! | start, stop and find birds | [`Flock`] |
//! | call a bird | [`BirdRef`], [`CallError`]; from another actor also [`Router`] |
//! | send events to browsers on any nest, and show who is there | [`Feed`], [`BirdRef::follow`], [`Topic`] |
//! | shut a nest down | [`Flock::run_until_signal`], [`Flock::leave`] |
//! | observe the flock | [`Flock::events`], [`Flock::nests`], [`Flock::health`], [`Flock::counters`] |
//! | test with several nests in one process | `testing::TestFlock` (feature `testing`) |
//!
//! # Features
//!
//! - `noise` (default): links encrypted and authenticated by a shared key, [`ClusterKey`].
//! - `tls`: links encrypted and authenticated by certificates, `Tls`.
//! - `sqlite`: a [store] in one file. `sqlite-system` is the same with the system's SQLite library.
//! - `postgres`: a [store] in PostgreSQL, for nests on several machines.
//! - `uuid`, `chrono`, `jiff`, `time`: the ids and times of these crates as keys and columns of [views].
//! - `metrics`: metrics for Prometheus, `Flock::metrics`.
//! - `http`: health probes, metrics and a live page over HTTP, `Builder::http`.
//! - `ctl`: the program `flockctl`, for `cargo install`. It adds nothing to the library.
//! - `otel`: OpenTelemetry traces continue from a caller's nest to the bird's nest.
//! - `testing`: `testing::TestFlock`.
//! - `turmoil`: nests on simulated hosts, for this project's own tests. It may change at any time.

// For contributors: the modules from top to bottom. Each module uses only modules below it. A
// module with a folder begins with a list of its files.
//
// - `api`: what a program calls on `Flock`: build, start, stop, find, leave, rebalance.
// - `jobs`: the public names for jobs.
// - `views`: defines, fills and queries views.
// - `http`: probes, the JSON API and the live page. `inspector`: the state of the whole flock.
// - `settings`: what can be set from outside a program.
// - `monitor`: health and metrics.
// - `sleepers`: wakes the durable birds that exist only in the store.
// - `calls`: calls to birds, from `BirdRef::send` to the answer.
// - `supervision`: starts, restarts and ends birds.
// - `bird`: what the author of a bird implements.
// - `flock`: the type `Flock`, which holds the parts of a nest. Most of its methods are in `api`.
// - `control`: runs the nest's core, the state machine `flock_proto::Nest`.
// - `feeds`: carries the events of birds to their followers.
// - `delivery`: the data plane, which carries a message to an inbox or a link.
// - `durable`: commits the state of durable birds, and holds their answers until then.
// - `codec`: encodes and decodes messages.
// - `transport`: the connections between nests. `security`: keys, certificates and encryption.
// - `directory`: the store's table of nests. `store`: the databases that keep durable birds.
// - `memory`: the budget of memory, beyond which idle birds sleep early.
// - `spans`: the spans for traces.
// - `runtime`: the sockets, threads and clock of a nest, real or simulated. `error`: the errors
//   that programs see.
// - `older`: what exists only for older releases.
// - `testing`: several nests in one process. `turmoil`: nests in a network simulation.

mod api;
mod bird;
mod calls;
mod codec;
mod control;
mod delivery;
mod directory;
mod durable;
mod error;
mod feeds;
mod flock;
#[cfg(feature = "http")]
mod http;
#[cfg(feature = "http")]
mod inspector;
mod memory;
mod monitor;
mod older;
#[cfg(doctest)]
mod pages;
mod runtime;
mod security;
mod settings;
mod sleepers;
mod spans;
mod supervision;
mod transport;

pub mod jobs;
pub mod store;
#[cfg(feature = "testing")]
pub mod testing;
#[cfg(test)]
mod tests;
#[cfg(feature = "turmoil")]
pub mod turmoil;
pub mod views;

pub use crate::api::builder::Builder;
pub use crate::api::bulk::{Outcomes, SomeFailed, StartMany};
pub use crate::api::info::{BirdInfo, Counters, NestInfo, Whereabouts};
pub use crate::api::leave::Ended;
pub use crate::api::rebalance::{Change, PlanError};
pub use crate::api::reminders::{Remind, Reminders};
pub use crate::api::request::{Request, ReviveAll, Start, StartOrGet, StopMany};
pub use crate::api::topic::{Topic, TopicEvent};
pub use crate::bird::by_id::{AsId, ById};
pub use crate::bird::fields::{FromHatching, Hatch};
pub use crate::bird::macros::{Hatch, species, versioned};
pub use crate::bird::undelivered::Undelivered;
pub use crate::bird::versioned::Versioned;
pub use crate::bird::{
    Awake, Bird, Checkpoints, Chirp, Clock, Durable, Feed, FenceHandle, Gone, HatchWhy, Hatching,
    Hears, KeepAwake, Migrate, OldState, OnDemand, PresenceChange, Publishes, SnapshotError,
    Standby, Stored, StoredMap, Wire,
};
pub use crate::calls::bird_ref::BirdRef;
pub use crate::calls::durable_call::DurableCall;
pub use crate::calls::follow::{FollowRequest, Forwarding};
pub use crate::calls::following::{Follow, Following};
pub use crate::calls::recipient::{BirdRecipient, RecipientRequest};
pub use crate::calls::request::{Outgoing, Reply};
pub use crate::calls::router::{Call, Cast};
pub use crate::control::events::Events;
pub use crate::delivery::due::{Due, Retry};
pub use crate::delivery::ending::Ending;
pub use crate::delivery::reminders::Reminder;
#[cfg(feature = "cron")]
pub use crate::durable::cron::Cron;
pub use crate::durable::reminders::{Schedule, When};
#[cfg(feature = "cron")]
pub use crate::error::CronError;
pub use crate::error::{
    CallError, CheckpointError, FollowError, MethodError, OutboxError, PublishError, RequestError,
    StartError,
};
pub use crate::flock::Flock;
pub use crate::flock::leave::Departure;
pub use crate::flock::router::Router;
pub use crate::monitor::health::{Health, Problem};
#[cfg(feature = "tls")]
pub use crate::security::certificates::{Tls, TlsError};
#[cfg(feature = "noise")]
pub use crate::security::cluster_key::{ClusterKey, KeyError};
pub use crate::settings::{Settings, SettingsError};
pub use flock_proto::{
    BirdName, Cause, Dot, Event, Fence, Hlc, Moves, NameError, NestName, NestState, Plan, Policy,
    Rebalancing, Share, SpeciesId,
};
#[cfg(feature = "metrics")]
pub use prometheus_client;

/// Items that the expansions of the macros use. Not part of the public API.
#[doc(hidden)]
pub mod __private {
    pub use crate::bird::expansion::*;
    pub use crate::bird::fields::Part;
    pub use crate::bird::job::JobType;
    pub use crate::bird::method::{Method, Returned, handle_with};
    pub use crate::bird::versioned::{Registered, StateType};
    pub use crate::bird::{
        Demand, DemandProbe, MessageHandler, MigrateProbe, Migration, Never, NotMigrating,
        NotOnDemand, SpeciesInfo, all_distinct, last_segment,
    };
    pub use flock_proto::MessageId;
    pub use {actix, anyhow, inventory, serde};

    pub mod views {
        pub use crate::store::views::{Column, ColumnType};
        pub use crate::views::cell::Cell;
        pub use crate::views::definition::{Definition, id_of};
        pub use crate::views::field::{AsJson, Field, FieldOf, Json};
        pub use crate::views::key::shape;
        pub use crate::views::row::Rows;
    }
}
