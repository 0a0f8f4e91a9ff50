//! [`Flock`], the handle to a nest and, through it, to the whole flock. Most of its methods are in
//! `api`. Uses `control` and everything below it.
//!
//! - `parts`: the running parts of a nest, and the order in which they shut down.
//! - `leave`: how a nest leaves its flock.
//! - `shutdown_guard`: what happens when the last handle is dropped.
//! - `router`: the actor that calls birds for other actors.
//! - `services`: the feeds and the storage, for code that has only the data plane.

pub(crate) mod leave;
pub(crate) mod parts;
pub(crate) mod router;
pub(crate) mod services;
mod shutdown_guard;

use std::fmt;
use std::sync::Arc;

use crate::cluster::control::core_handle::Core;
use crate::cluster::delivery::DataPlane;
use crate::cluster::transport::Links;
use crate::engine::durability::Storage;
use crate::engine::flock::parts::NestParts;
use crate::engine::flock::services::NestServices;
use crate::engine::flock::shutdown_guard::ShutdownGuard;

/// A handle to a nest and, through it, to the whole flock. It is cheap to clone, and works on any
/// thread and under any async runtime.
///
/// # Dropping the last handle
/// Dropping the last handle makes the nest [leave](Flock::leave) its flock. The drop blocks its thread until the leave
/// is done or [runs out of time](crate::Builder::leave_timeout). On a thread that runs birds or jobs, the nest leaves
/// in the background instead. The handles that birds get don't count.
///
/// **End `main` with `flock.leave().await?` nevertheless.** A blocked thread can't run its `SystemService`s, its actors
/// or its connection pools, which the birds may need to finish. And the process doesn't wait for a drop on another
/// thread, such as a worker of a web server. An unhandled signal and `std::process::exit` drop nothing.
///
/// # Example
///
/// ```
/// # use actix::prelude::*;
/// # use flock_actix::birds::{Bird, Hatching}; use flock_actix::{Flock, bird};
/// # struct Ticker;
/// # impl Actor for Ticker { type Context = Context<Self>; }
/// # impl Bird for Ticker {
/// #     type Args = u32;
/// #     async fn hatch(_: u32, _: &Hatching) -> anyhow::Result<Self> { Ok(Ticker) }
/// # }
/// # bird!(Ticker as "ticker" {});
/// # #[actix::main]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let flock = Flock::builder("zoo").species::<Ticker>().local().await?;
/// let (ticker, is_new) = flock.start_or_get::<Ticker>("user-42", 100).await?;
/// assert!(is_new);
///
/// // Any nest of the flock can get a reference by name.
/// assert_eq!(flock.bird::<Ticker>("user-42")?, ticker);
///
/// flock.stop("user-42").await?;
/// flock.leave().await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct Flock {
    parts: Arc<NestParts>,
    /// `None` in the handles that birds get, so that a bird doesn't keep its own nest running.
    shutdown_guard: Option<Arc<ShutdownGuard>>,
}

impl Flock {
    /// Makes the first handle to a nest. The nest runs until this handle and its clones are
    /// dropped.
    pub(crate) fn new(parts: NestParts) -> Self {
        let parts = Arc::new(parts);
        let _ = NestServices::of(&parts.plane).parts.set(Arc::downgrade(&parts));
        Self { shutdown_guard: Some(Arc::new(ShutdownGuard::new(parts.clone()))), parts }
    }

    /// From now on, the nest leaves in order when its last handle is dropped. Until then, it ends at once.
    pub(crate) fn leave_on_drop(&self) {
        self.shutdown_guard.iter().for_each(|guard| guard.leave_on_drop());
    }

    /// Makes a handle that doesn't keep the nest running.
    pub(crate) fn without_shutdown_guard(&self) -> Self {
        Self { parts: self.parts.clone(), shutdown_guard: None }
    }

    /// Makes such a handle to the nest of a data plane. `None` if that nest is gone.
    pub(crate) fn of(plane: &DataPlane) -> Option<Self> {
        let parts = NestServices::of(plane).parts.get()?.upgrade()?;
        Some(Self { parts, shutdown_guard: None })
    }

    pub(crate) const fn parts(&self) -> &Arc<NestParts> {
        &self.parts
    }

    pub(crate) fn plane(&self) -> &Arc<DataPlane> {
        &self.parts.plane
    }

    /// `None` if the nest has no store.
    pub(crate) fn storage(&self) -> Option<&Arc<Storage>> {
        self.parts.storage.as_ref()
    }

    /// Returns the nest's core (its state machine).
    pub(crate) fn core(&self) -> &Core {
        &self.parts.core
    }

    /// Returns the nest's links. `None` once the nest is shut down.
    pub(crate) fn links(&self) -> Option<Arc<Links>> {
        self.parts.links.upgrade()
    }

    /// Shuts this nest down immediately, without handing its birds over.
    pub(crate) async fn shut_down(&self) {
        self.parts.shut_down();
        self.ended().await;
    }

    /// Waits for the nest's threads to end. Returns at once if the caller is a bird, or runs on one
    /// of these threads, because it would be waiting for itself.
    pub(crate) async fn ended(&self) {
        if self.shutdown_guard.is_some() && !self.parts.threads.are_here() {
            self.parts.ended().await;
        }
    }
}

impl fmt::Debug for Flock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Flock").field("name", &self.plane().name.as_str()).finish_non_exhaustive()
    }
}
