//! The protocol of a flock as sans-IO state machines: no clock, socket, thread or global
//! randomness.
//!
//! This crate is internal, and its API may change in any release. Depend on `flock-actix` instead.
//!
//! The same inputs and seed give the same effects, byte for byte. In reading order:
//!
//! - `base`: names, IDs, times and settings.
//! - `interface`: [`Input`] and [`Effect`], the whole interface to the driver (the code with
//!   sockets and threads).
//! - `placement`: which nest owns a name.
//! - `registry`: the replicated map of live birds, a delta CRDT.
//! - `membership`: which nests are alive.
//! - `wire`: the format of frames between nests.
//! - `nest`: the state machine that combines all of these. Its header says where to add what.
//! - `calls`: calls and casts, which never pass through the state machine.
//! - `collections`: maps whose order is the same in every run.
//! - `sim` (feature): a simulator that runs many nests in virtual time, for tests.
//! - `bugs` (feature `planted-bugs`): deliberately wrong rules that the simulator must detect.
//!
//! A nest without seeds forms a flock alone at once:
//!
//! ```
//! use flock_proto::{Config, Effect, Me, Nest, NestName, Time};
//!
//! # fn main() -> Result<(), flock_proto::NameError> {
//! let me = Me {
//!     name: NestName::new("nest-1")?,
//!     address: "127.0.0.1:7101".into(),
//!     weight: 1,
//!     species: Default::default(),
//!     fenced: Default::default(),
//!     hosting: Default::default(),
//!     seeds: Vec::new(),
//! };
//! let now = Time::from_micros(1_800_000_000_000_000);
//! let mut nest = Nest::new(me, Config::default(), 42, now);
//! let effects: Vec<Effect> = nest.drain().collect();
//! assert!(effects.iter().any(|effect| matches!(effect, Effect::Publish(_))));
//! assert_eq!(nest.view().owner(7), Some(nest.id()));
//! # Ok(())
//! # }
//! ```

mod base;
mod bugs;
pub(crate) mod calls;
pub(crate) mod collections;
pub(crate) mod interface;
mod membership;
mod nest;
pub(crate) mod placement;
mod registry;
#[cfg(feature = "sim")]
pub mod sim;
pub mod wire;

pub use crate::base::cause::Cause;
pub use crate::base::config::{Config, Me, Policy, Rebalancing, RegistryConfig, STALL, SwimConfig};
pub use crate::base::histogram::Histogram;
pub use crate::base::hosting::{Exclusion, Hosting, SpeciesRules};
pub use crate::base::ids::{
    BirdName, BuildId, Dot, Fence, Fingerprint, MessageId, NameError, NestId, NestName, ReqId,
    SpeciesId, hash64,
};
pub use crate::base::rng::Rng;
pub use crate::base::sanitize::Shown;
pub use crate::base::state::{BirdState, Location};
pub use crate::base::time::{Clock, Hlc, Time};
#[cfg(feature = "planted-bugs")]
pub use crate::bugs::{Bug, plant};
pub use crate::calls::call_route::{Callee, Local, MAX_CALL_HOPS, Step, pass_on, route};
pub use crate::calls::pending_calls::{Pending, Timeout};
pub use crate::interface::claim::{Holder, NameClaim, NameRefusal};
pub use crate::interface::demand::{
    Firing, MAX_REMINDER_VALUE, Origin, ReminderAction, ReminderRequest, reminder_backoff,
};
pub use crate::interface::event::{Event, TooFew};
pub use crate::interface::io::{
    Answer, CheckpointFailure, DialFailure, Effect, EndWhy, Input, Peer, Route, Why,
};
pub use crate::nest::connections::hints::MAX_HINTS;
pub use crate::nest::reminders::firing::MAX_REMINDERS;
pub use crate::nest::{
    BirdInfo, BirdSummary, Counters, Forecast, LostNest, Move, MoveReason, Moves, Nest, Plan,
    Share, Suspension, UndialableNest, WhatIf, WhatIfError,
};
pub use crate::placement::arguments::{Arguments, Needs, with_labels};
pub use crate::placement::profile::Profile;
pub use crate::placement::ring::{MAX_WEIGHT, POINTS_PER_WEIGHT, Ring, Segment};
pub use crate::placement::view::{Member, NestState, Via, View};
pub use crate::registry::{
    Change, Changes, Compared, DecodeError, Delta, Grounding, Halt, Joined, Opening, Ranges,
    RangesWanted, Record, Registration, Registry, StartedBy, Status, SyncState, Vector,
};
pub use crate::wire::{
    CallHead, CallId, CallKind, Course, DataFrame, FirstCall, HeadError, ReplyHead,
};
