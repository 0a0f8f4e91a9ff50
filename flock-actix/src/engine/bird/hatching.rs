//! The context passed to `Bird::hatch`, and the [`Gone`] error that `hatch` can return.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use flock_proto::{BirdName, Fence, NestName, Why};

use crate::cluster::delivery::bird_entry::BirdEntry;
use crate::cluster::delivery::checkpoint_requests::CheckpointRequests;
use crate::engine::bird::{Bird, Checkpoints};
use crate::engine::calls::bird_ref::BirdRef;
use crate::engine::durability::EngineHandle;
use crate::engine::flock::Flock;

/// Why a bird hatches. See [`Hatching::why`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum HatchWhy {
    /// A program or a call started the bird, and this is its first hatch.
    Start,
    /// The bird moved here from another nest, which is alive.
    Move,
    /// The nest that ran the bird died or can't be reached.
    NestLost,
    /// The bird was grounded, and has been revived.
    Revive,
    /// The previous instance on this nest crashed, or the previous hatch on this nest failed.
    Crash,
    /// The bird was [asleep](crate::Builder::idle_after) (passivated). A call or a reminder woke
    /// it. A [durable](crate::Stored) bird also wakes after all nests were down.
    Wake,
    /// The previous instance on this nest was out of date. Another instance has changed the state of
    /// this durable bird, or [may have run](crate::bird!) beside this bird in memory.
    Superseded,
}

impl From<Why> for HatchWhy {
    fn from(why: Why) -> Self {
        match why {
            Why::Start => Self::Start,
            Why::Move => Self::Move,
            Why::Wake => Self::Wake,
            Why::Revive => Self::Revive,
            _ => Self::NestLost,
        }
    }
}

/// What a bird can learn about itself when it hatches: its name, its nest, its flock, and why it
/// hatches.
///
/// ```
/// use actix::prelude::*;
/// use flock_actix::birds::{Bird, Hatching};
/// use flock_actix::{Flock, bird};
///
/// struct Session {
///     user: String,
///     flock: Flock, // to call other birds
/// }
///
/// impl Actor for Session {
///     type Context = Context<Self>;
/// }
///
/// impl Bird for Session {
///     type Args = ();
///     async fn hatch((): (), bird: &Hatching) -> anyhow::Result<Self> {
///         Ok(Session { user: bird.name().to_string(), flock: bird.flock() })
///     }
/// }
/// bird!(Session as "session" {});
/// # fn main() {}
/// ```
pub struct Hatching {
    /// Gives access to the bird's name and nest. The alternative is to clone the nest's
    /// shared `Arc`s for each bird, but then all threads would contend for their reference counts.
    pub(crate) entry: Arc<BirdEntry>,
    /// Doesn't keep the nest running. Shared by the birds of one thread.
    pub(crate) flock: Arc<Flock>,
    pub(crate) why: HatchWhy,
    pub(crate) attempt: u32,
    pub(crate) fence: FenceHandle,
    pub(crate) checkpoints: Option<Arc<CheckpointRequests>>,
    /// Set if the species is durable.
    pub(crate) engine: Option<EngineHandle>,
}

impl Hatching {
    /// Returns the bird's name.
    pub fn name(&self) -> &BirdName {
        &self.entry.name
    }

    /// Returns a reference to the bird itself, as in `bird.bird_ref::<Self>()`. Unlike `ctx.address()`, it outlasts
    /// moves and crashes. It can also become [a `Recipient`](crate::recipient#a-recipient-that-follows-its-bird).
    pub fn bird_ref<B: Bird>(&self) -> BirdRef<B> {
        BirdRef::new(self.name().clone(), Some(self.entry.home.clone()))
    }

    /// Returns the name of the nest that the bird hatches on.
    pub fn nest(&self) -> &NestName {
        &self.entry.home.name
    }

    /// Returns why the bird hatches.
    pub const fn why(&self) -> HatchWhy {
        self.why
    }

    /// Returns how many times this nest has tried to hatch the bird, including this time.
    pub const fn attempt(&self) -> u32 {
        self.attempt
    }

    /// Returns the value of this type that was passed to [`Builder::data`](crate::Builder::data).
    ///
    /// # Errors
    /// This nest has no such value.
    pub fn data<T: 'static>(&self) -> anyhow::Result<&T> {
        self.entry.home.settings.data()
    }

    /// Returns a handle to the flock. The bird may store the handle, which doesn't keep the nest
    /// running.
    pub fn flock(&self) -> Flock {
        Flock::clone(&self.flock)
    }

    /// Returns a handle to the bird's fencing token. Send the token with each write, so that a
    /// store can reject writes from an older instance on another nest.
    ///
    /// The token can change while the bird runs, so read it before each write. It doesn't change
    /// when the bird crashes and restarts on the same nest. [`Fence`] describes the limits of this
    /// protection. If the species [`rehatches`](crate::bird!), each instance keeps the token with
    /// which it hatched.
    pub fn fence(&self) -> FenceHandle {
        self.fence.clone()
    }

    /// Returns a handle that lets the bird suspend its idle timeout.
    pub fn awake(&self) -> super::Awake {
        super::Awake(self.entry.awake())
    }

    /// Returns a handle that lets the bird request checkpoints: copies of its state on another
    /// nest. If this process dies, the bird resumes from the last checkpoint. The bird may keep the
    /// handle. See [`Migrate::STANDBY`](crate::in_memory::Migrate::STANDBY).
    pub fn checkpoints(&self) -> Checkpoints {
        let time_limit = self.entry.home.settings.call_deadline;
        Checkpoints { checkpoints: self.checkpoints.clone(), time_limit }
    }
}

impl fmt::Debug for Hatching {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Hatching")
            .field("name", self.name())
            .field("why", &self.why)
            .field("attempt", &self.attempt)
            .finish_non_exhaustive()
    }
}

/// The error that [`Bird::hatch`](crate::Bird::hatch) returns if the bird no longer exists, for
/// example because its row was deleted. This error ends the bird for good, and the name becomes
/// free.
///
/// ```
/// # use flock_actix::birds::Gone;
/// # struct User;
/// # fn read(_: u64) -> Option<User> { None }
/// fn hatch(id: u64) -> anyhow::Result<User> {
///     Ok(read(id).ok_or(Gone)?)
/// }
/// # assert!(hatch(7).is_err_and(|error| error.is::<Gone>()));
/// ```
///
/// After any other error `hatch` is called again later. So it is after this one, if that `hatch` was only to supply the
/// [new fields of a snapshot](crate::in_memory::Migrate::Snapshot).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, thiserror::Error)]
#[error("the bird no longer exists")]
pub struct Gone;

/// A handle to a bird's current fencing token, a [`Fence`]. The token grows when two instances of
/// the bird are merged after a partition, so read it before each use.
#[derive(Clone, Debug)]
pub struct FenceHandle(pub(crate) Arc<AtomicU64>);

impl FenceHandle {
    /// Returns the current fencing token.
    pub fn now(&self) -> Fence {
        Fence(self.0.load(Ordering::Acquire))
    }
}
