//! Starting, stopping and finding birds: what these methods of [`Flock`](crate::Flock) return.
//!
//! # Retried requests
//!
//! Flock may have to repeat a request. If nests join or leave meanwhile, or differ in version, species, labels or
//! clocks, its answer can be inexact:
//!
//! - A `stop` may return `Ok` for a free name.
//! - A `start` whose bird was stopped meanwhile may fail with `AlreadyExists`.
//! - Rarely, a `start` whose hatch has failed runs again, and has the answer of that second attempt.
//! - Rarely, a `stop` returns `Ok` and misses its bird. That needs a name that was stopped and started anew so
//!   recently that a nest still knows the old bird. The new bird must also look younger than the `stop`,
//!   because the clocks differ or it was just grounded or revived.
//! - Rarely, a `start` fails for lack of an eligible nest although its bird runs.
//!
//! # Stopping a bird on demand
//!
//! A call from before the stop doesn't start the bird again. For that, [`stop`](crate::Flock::stop) makes two round
//! trips to every nest, of at most 1 s each. A call during the second trip may already start a new bird. If a nest
//! doesn't answer, even its later calls can fail with `NoSuchBird` until it is reachable.
//!
//! # Long partitions
//!
//! A nest that returns after more than an hour may bring back stopped birds. So may one that misses 65,536 starts
//! and stops while more than 16 nests leave or restart, or while birds move to another build.
//! [`Event::Diverged`](crate::watching::Event::Diverged) can follow.
//!
//! A nest that misses that many also keeps its running birds that calls have started, unless they are durable. It
//! can't tell their stops from idle ends on the other side, and would otherwise lose their state.

pub use flock_proto::{Cause, Dot, Hlc};

pub use crate::api::bulk::{Outcomes, SomeFailed, StartMany};
pub use crate::api::info::{BirdInfo, Whereabouts};
pub use crate::api::repairs::EachBird;
pub use crate::api::request::{Request, ReviveAll, Start, StartOrGet, StopMany};
pub use crate::base::error::RequestError;
