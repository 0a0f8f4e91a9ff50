//! Starting, stopping and finding birds: what these methods of [`Flock`](crate::Flock) return.
//!
//! Begin with `Flock::start` and [`stop`](crate::Flock::stop). Each returns a `Request`, which does nothing until you
//! await it, and fails with a `RequestError`. The rest of this page lists rare exceptions.
//!
//! # Retried requests
//!
//! Flock may have to retry a request. If nests join or leave meanwhile, or differ in version, species, labels or
//! clocks, the reply can be inexact:
//!
//! - A `stop` may return `Ok` for a free name.
//! - A `start` whose bird was stopped meanwhile may fail with `AlreadyExists`.
//! - Rarely, a `start` whose hatch has failed runs again, and returns the result of the second attempt.
//! - Rarely, a `stop` returns `Ok` and misses its bird. For that, the name must have been stopped and started again so
//!   recently that a nest still knows the old bird. The new bird must also look younger than the `stop`, because the
//!   clocks differ, or because it has just become crash-looping (*grounded*) or been revived.
//! - Rarely, a `start` fails for lack of an eligible nest although its bird runs.
//!
//! # Stopping a bird on demand
//!
//! A call from before the stop doesn't start the bird again. To ensure that, `stop` makes two round trips to every
//! nest, of at most 1 s each. A call during the second trip may already start a new bird. If a nest doesn't reply, even
//! that nest's later calls can fail with `NoSuchBird` until it is reachable.
//!
//! # Long partitions
//!
//! A nest that returns after more than an hour may bring back stopped birds. So may a nest that misses 65,536 starts
//! and stops while more than 16 nests leave or restart, or while birds move to another build.
//! [`Event::Diverged`](crate::watching::Event::Diverged) can follow.
//!
//! A nest that misses that many also keeps its running birds that calls have started, unless they are durable. It can't
//! tell whether the other side stopped them or only let them go idle, and ending them would lose their state.

pub use flock_proto::Cause;
// These paths must keep working. Rustdoc lists `Dot` in `watching`, and no public signature has `Hlc`.
#[doc(hidden)]
pub use flock_proto::{Dot, Hlc};

pub use crate::api::bulk::{Outcomes, SomeFailed, StartMany};
pub use crate::api::info::{BirdInfo, Whereabouts};
pub use crate::api::repairs::EachBird;
pub use crate::api::request::{Request, ReviveAll, Start, StartOrGet, StopMany};
pub use crate::base::error::RequestError;
