//! Named [actix] actors on a cluster, without a central node.
//!
//! A *bird* is an actor with a name, and its type is its *species*. A *nest* is one process that runs
//! birds, and all nests together are a *flock*. Implement [`Bird`] on an actor, and send it [`Call`] and
//! [`Cast`] through the [`Router`], from any nest. Flock chooses the bird's nest, and runs the bird
//! elsewhere if that nest dies. This needs no database.
//!
//! ```
//! use actix::prelude::*;
//! use flock_actix::prelude::*;
//!
//! struct Counter(u64);
//!
//! #[derive(Message, serde::Serialize, serde::Deserialize)]
//! #[rtype(result = "u64")]
//! struct Add(u64);
//!
//! impl Actor for Counter {
//!     type Context = Context<Self>;
//! }
//!
//! impl Handler<Add> for Counter {
//!     type Result = u64;
//!     fn handle(&mut self, Add(n): Add, _: &mut Context<Self>) -> u64 {
//!         self.0 += n;
//!         self.0
//!     }
//! }
//!
//! bird!(Counter as "counter" { Add }); // the species' name, and its messages
//!
//! impl Bird for Counter {
//!     type Args = u64;
//!     async fn hatch(total: u64, _: &Hatching) -> anyhow::Result<Self> {
//!         Ok(Counter(total)) // at the start, and after each crash or move
//!     }
//! }
//!
//! #[actix::main]
//! async fn main() -> anyhow::Result<()> {
//!     let flock = Flock::builder("shop").species::<Counter>().local().await?;
//!     let counter = flock.start::<Counter>("visits", 10).await?;
//!     let router = flock.router();
//!     router.do_send(Cast::new(&counter, Add(1)));
//!     println!("{}", router.send(Call::new(&counter, Add(1))).await??); // 12
//!     Ok(())
//! }
//! ```
//!
//! [`local`](Builder::local) runs a single nest. With [`seeds`](Builder::seeds) and [`join`](Builder::join), the
//! same calls cross the network. The [manual], with a tutorial, is in the repository's folder `docs`.
//!
#![doc = concat!("[manual]: ", env!("CARGO_PKG_REPOSITORY"), "/blob/HEAD/docs/README.md")]
//!
//! # A durable bird
//!
//! A bird can also keep its state in SQLite or your own PostgreSQL. Write plain methods, and call them by
//! id. Flock starts the bird, and commits its changes before it replies:
//!
//! ```no_run
//! use flock_actix::prelude::*;
//!
//! #[derive(Hatch)]
//! struct Room {
//!     visits: Stored<u64>, // as last committed, or 0 for a new room
//! }
//!
//! #[species("room", id = u64)] // room 7 is the bird "room-7", and its first call starts it
//! impl Room {
//!     pub fn visit(&mut self) -> u64 {
//!         *self.visits.write() += 1;
//!         *self.visits.read() // the caller gets this once it is on disk
//!     }
//! }
//!
//! #[actix::main] // or #[tokio::main], or #[actix_web::main]
//! async fn main() -> anyhow::Result<()> {
//!     // Needs the feature `sqlite`. Nests that share a store find each other through it.
//!     let nest = Flock::builder("hotel").store("sqlite:hotel.db");
//!     let flock = nest.species::<Room>().join().await?;
//!     println!("{}", flock.by_id::<Room>(7)?.visit().await?); // 1, and 2 in the next run
//!     flock.leave().await?;
//!     Ok(())
//! }
//! ```
//!
//! # What to rely on
//!
//! - While no nest dies or is cut off, an accepted message is handled once, and in its sender's order.
//! - A call ends with the reply, or with a [`CallError`](calls::CallError) that says whether the bird may have handled
//!   it.
//! - A bird restarts after a panic or the death of its nest. By default, it loses its state then, and in every move.
//! - In a network partition, each side may run its own instance of a bird, unless a [`Policy`](nests::Policy) forbids
//!   it.
//!
//! A durable bird gives you more:
//!
//! - Each run of a method is a *turn*. Its changes to the state, its reminders, jobs, events and outbox messages commit
//!   together, or not at all: see [`Stored`].
//! - Flock retries only a call with an [idempotency key](calls::Outgoing::once). The method may then run again, but its
//!   changes take effect once.
//! - Even in a partition, no instance can overwrite another's changes.
//!
//! The manual lists the [guarantees] and their exceptions.
//!
#![doc = concat!("[guarantees]: ", env!("CARGO_PKG_REPOSITORY"), "/blob/HEAD/docs/reference/guarantees.md")]
//!
//! # Where to go on
//!
//! ## For a program
//!
//! | to | see |
//! |---|---|
//! | start and shut down a nest | [`Builder`], [`Flock::leave`] |
//! | make an actor a bird | [`Bird`], [`bird!`], [`Hatching`] |
//! | start, find and stop a bird | [`Flock::start`], [`Flock::bird`], [`Flock::by_id`], [`Flock::stop`] |
//! | call a bird | [`Router`], [`Call`] and [`Cast`], or its [`BirdRef`]; [which to use][sending] |
//! | keep its state when it moves | [`in_memory`] |
//! | put an actix `Recipient` into a message | [`recipient`] |
//! | broadcast to actors, or pool them | [`groups`]; [which to use][broadcasts] |
//! | do something later | [`reminders`]; [which to use][timers] |
//! | do something when a bird ends | [`Bird::before_end`]; [which to use][hooks] |
//! | send events to browsers, and show who is there | [`feeds`] |
//! | return errors and feeds from an HTTP handler | [`web`] |
//! | test with several nests in one process | `testing::TestFlock` (feature `testing`) |
//!
//! | with a store, to | see |
//! |---|---|
//! | write a durable bird | [`#[species]`](macro@species), [`Hatch`](macro@Hatch), [`Stored`], [`state`], [`logs`] |
//! | do something in the outside world | [`jobs`] |
//! | change several birds together | [`transactions`] |
//! | query across birds | [`views`] |
//! | call birds from SQL | [`inbox`] |
//!
//! ## For an operator
//!
//! | to | see |
//! |---|---|
//! | configure a nest from environment variables or a file | [`Settings`](nests::Settings), in the module `nests` |
//! | monitor the flock | [`Flock::health`], [`Flock::events`], and the module `watching` |
//! | check a new build against the store | [`Builder::check`] |
//!
//! ## For the author of a store
//!
//! To keep durable birds in a database other than SQLite or PostgreSQL, implement the trait `Store` in the module
//! [store].
//!
#![doc = concat!("[sending]: ", env!("CARGO_PKG_REPOSITORY"), "/blob/HEAD/docs/actors/birds.md#ways-to-send")]
#![doc = concat!("[broadcasts]: ", env!("CARGO_PKG_REPOSITORY"), "/blob/HEAD/docs/actors/groups.md#ways-to-broadcast")]
#![doc = concat!("[timers]: ", env!("CARGO_PKG_REPOSITORY"), "/blob/HEAD/docs/actors/timers.md")]
#![doc = concat!("[hooks]: ", env!("CARGO_PKG_REPOSITORY"), "/blob/HEAD/docs/actors/birds.md#hooks-for-an-end")]
//!
//! # Features
//!
//! An item that needs a feature says so in its first paragraph.
//!
//! | feature | what it adds |
//! |---|---|
//! | `sqlite` | a [store] in one file; `sqlite-system` is the same with the system's library |
//! | `postgres` | a [store] in PostgreSQL, for nests on several machines |
//! | `actix-web`, `axum` | that server's handlers can return Flock's errors and feeds: [web] |
//! | `actix-ws`, `axum-ws` | WebSockets for that server, with a client for browsers: `web::Socket`; `ws` is what they share |
//! | `http` | the dashboard, a JSON API, health probes and metrics: `Builder::http` |
//! | `metrics` | only the metrics for Prometheus: `Flock::metrics` |
//! | `cron` | reminders that follow the calendar of a time zone: `reminders::Cron` |
//! | `uuid`, `chrono`, `jiff`, `time` | the ids and times of these crates as keys and columns of [views], and their times for [`Stored::remind`] |
//! | `testing` | the module `testing` |
//! | `noise` (default) | encryption between nests with a shared key: `nests::ClusterKey` |
//! | `tls` | encryption between nests with certificates: `nests::Tls` |
//! | `otel` | OpenTelemetry traces that continue on the bird's nest |
//! | `ctl` | the program `flockctl`, for `cargo install`; nothing for the library |
//! | `turmoil` | nests on simulated hosts, for this project's own tests; it may change at any time |

// For contributors: the crate has seven layers. A layer imports only those below it, which a test checks. The one
// exception is `engine::durability`. Each layer's file says what lives there, and
// `docs/internals/architecture.md` has a drawing.
//
// 1. The public API:
//    - One file for each subject, such as `birds`, `calls` or `jobs`. These only document and re-export.
//    - `api`: the methods of `Builder` and `Flock`.
//    - `groups`, `recipient`: groups of actors, and actix's recipients across nests.
//    - `web`: errors, feeds and WebSockets for a program's own HTTP handlers.
//    - `testing`: several nests in one process. `turmoil`: nests in a network simulation.
// 2. `ops`: what operators read and change.
// 3. `durable`: keeps birds in a store, with their jobs, outboxes, transactions and views.
// 4. `engine`: runs birds as actors.
// 5. `cluster`: places birds on nests, and carries messages between them.
// 6. `store`: the databases that keep durable birds.
// 7. `base`: errors, encoding, threads and clocks.
//
// `bin` has the program `flockctl`. `tests` has tests of several modules together, and `pages` makes the manual's
// examples run as doctests.

// The macros write this path, also for the built-in species.
extern crate self as flock_actix;

mod api;
mod base;
mod cluster;
mod engine;

// After `engine`, so that rustdoc lists a type's methods for plain birds first.
mod durable;
mod ops;
#[cfg(doctest)]
mod pages;

pub mod birds;
pub mod calls;
pub mod check;
pub mod feeds;
pub mod groups;
pub mod in_memory;
pub mod inbox;
pub mod jobs;
pub mod logs;
pub mod nests;
pub mod prelude;
pub mod recipient;
pub mod reminders;
pub mod requests;
pub mod state;
pub mod store;
#[cfg(feature = "testing")]
pub mod testing;
#[cfg(test)]
mod tests;
pub mod transactions;
#[cfg(feature = "turmoil")]
pub mod turmoil;
pub mod views;
pub mod watching;
pub mod web;

pub use crate::api::builder::Builder;
pub use crate::base::error::MethodError;
#[doc(inline)]
pub use crate::birds::{Bird, Hatching};
#[doc(inline)]
pub use crate::calls::{Call, Cast, Router};
pub use crate::durable::state::stored::Stored;
pub use crate::engine::bird::fields::Hatch;
pub use crate::engine::bird::macros::{Hatch, species};
pub use crate::engine::calls::bird_ref::BirdRef;
pub use crate::engine::flock::Flock;

/// Items that the expansions of the macros use. Not part of the public API.
#[doc(hidden)]
pub mod __private {
    pub use crate::base::codec::TypeVersion;
    pub use crate::base::shell::ShellWord;
    pub use crate::cluster::delivery::reminders::declared::{DeclaredSchedule, HAS_CRON};
    #[cfg(feature = "ctl")]
    pub use crate::durable::format::damage::damage;
    pub use crate::durable::inbox::arguments::exact_json;
    pub use crate::durable::jobs::job::JobType;
    #[cfg(feature = "ctl")]
    pub use crate::durable::storage::work_pause::set_work_paused;
    pub use crate::durable::stored_part::{StoredField, StoredPart};
    pub use crate::engine::bird::expansion::*;
    pub use crate::engine::bird::fields::{FromFlock, Part};
    pub use crate::engine::bird::message_handler::Restart;
    pub use crate::engine::bird::method::{Method, Returned, handle_with};
    pub use crate::engine::bird::{
        Demand, MessageHandler, Migration, Never, SpeciesInfo, all_distinct, last_segment,
    };
    pub use crate::engine::versions::versioned::{Registered, StateType};
    #[cfg(feature = "ctl")]
    pub use crate::ops::inspector::plain::plain_json;
    pub use flock_proto::MessageId;
    pub use {actix, anyhow, inventory, serde};

    pub mod documents {
        pub use crate::base::documents::*;
    }

    pub mod tables {
        pub use crate::durable::views::table::registration::Registration;
        pub use crate::durable::views::table::source::{
            Container, Identity, Place, TableRow, refuse_hidden,
        };
        pub use crate::durable::views::table::values::{AnyValue, SortsTable, ValueOf};
    }

    pub mod views {
        pub use crate::durable::views::cell::Cell;
        pub use crate::durable::views::continuation::Continuation;
        pub use crate::durable::views::definition::{Definition, id_of};
        pub use crate::durable::views::field::misreading::FieldType;
        pub use crate::durable::views::field::{AsJson, Field, FieldOf, Json};
        pub use crate::durable::views::key::shape;
        pub use crate::durable::views::long_keys::shorten;
        pub use crate::durable::views::row::Rows;
        pub use crate::durable::views::spelling::{FieldSpelling, Spelling};
        pub use crate::store::views::{Column, ColumnType, Index};
    }
}
