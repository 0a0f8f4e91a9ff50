//! Checkpoints: copies of a bird's state that another nest holds.

use std::fmt;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use flock_proto::NestName;

use crate::base::error::CheckpointError;
use crate::cluster::delivery::checkpoint_requests::CheckpointRequests;

/// Determines when another nest receives a copy of a bird's state (a checkpoint). If the process
/// that runs the bird dies, the bird resumes from the last checkpoint. Set it with
/// [`Migrate::STANDBY`](crate::in_memory::Migrate::STANDBY).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Standby {
    when: When,
    pub(crate) spread: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum When {
    Never,
    Asked,
    Every(Duration),
}

impl Standby {
    /// No checkpoints: the state is lost with the process.
    pub const OFF: Self = Self { when: When::Never, spread: false };

    /// Takes a checkpoint only when the bird calls [`Checkpoints::checkpoint`].
    pub const WHEN_ASKED: Self = Self { when: When::Asked, spread: false };

    /// Takes a periodic checkpoint at most once per `period`. The bird can request more.
    ///
    /// A periodic checkpoint is skipped unless the bird has received or answered a message since
    /// the previous checkpoint. So the effects of a call are checkpointed within one `period`, but
    /// other changes (made in `run_interval`, for example) don't trigger a checkpoint. Request one
    /// explicitly after such a change.
    pub const fn every(period: Duration) -> Self {
        Self { when: When::Every(period), spread: false }
    }

    /// Stores checkpoints only outside the bird's own [zone](crate::Builder::zone). If no other
    /// zone has a nest, checkpoints fail with [`CheckpointError::NoOtherZone`].
    #[must_use]
    pub const fn spread(self) -> Self {
        Self { spread: true, ..self }
    }

    pub(crate) const fn is_on(self) -> bool {
        !matches!(self.when, When::Never)
    }

    pub(crate) const fn period(self) -> Option<Duration> {
        match self.when {
            When::Every(period) => Some(period),
            When::Never | When::Asked => None,
        }
    }
}

/// A handle that lets a bird request checkpoints of its own state. Get the handle from
/// [`Hatching::checkpoints`](crate::Hatching::checkpoints) and store it in the bird.
#[derive(Clone)]
pub struct Checkpoints {
    pub(crate) checkpoints: Option<Arc<CheckpointRequests>>,
    pub(crate) time_limit: Duration,
}

impl Checkpoints {
    /// Requests a copy of the bird's state on another nest, and resolves to the name of the nest
    /// that holds it.
    ///
    /// The request is made at once, even if the future is dropped. The copy is taken soon after the
    /// current handler returns, so it contains all that the handler did. One copy serves all
    /// requests made up to that point.
    ///
    /// If the bird waits for this future before it answers a call, the effects of that call survive
    /// the death of this process.
    ///
    /// Await the future on the bird's own thread, or on another tokio runtime.
    ///
    /// With an `AtomicResponse`, call `checkpoint` in the handler's body, before returning the
    /// response. The bird's state can't be read while an atomic response runs, so a checkpoint
    /// requested inside the response would fail with [`TimedOut`](CheckpointError::TimedOut).
    ///
    /// # Errors
    /// After any [`CheckpointError`], assume that no other nest holds this state.
    /// [`TimedOut`](CheckpointError::TimedOut) is returned after 5 s, the default deadline of
    /// calls.
    pub fn checkpoint(
        &self,
    ) -> impl Future<Output = Result<NestName, CheckpointError>> + Send + 'static + use<> {
        let asked = self.checkpoints.as_ref().map(|checkpoints| checkpoints.ask());
        let time_limit = self.time_limit;
        async move {
            let held = asked.ok_or(CheckpointError::Off)?;
            match tokio::time::timeout(time_limit, held).await {
                Ok(Ok(held)) => held,
                Ok(Err(_)) => Err(CheckpointError::Over),
                Err(_) => Err(CheckpointError::TimedOut),
            }
        }
    }
}

impl fmt::Debug for Checkpoints {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Checkpoints")
    }
}
