//! The future of a list of members, or of a call to them.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};

use crate::base::error::{CallError, GroupError};
use crate::base::runtime::tasks::BoxFuture;
use crate::cluster::delivery::DataPlane;
use crate::engine::calls::deferred_casts::Deferral;
use crate::engine::calls::interception;
use crate::groups::operations::AnyGroup;

/// Stands for any longer deadline, which an `Instant` might not hold.
const LONGEST: Duration = Duration::from_secs(365 * 24 * 3600);

type Outcome<T> = Result<T, GroupError>;
type Operation<T> = Box<dyn FnOnce(Instant) -> BoxFuture<'static, Outcome<T>> + Send>;

/// A request to a [`Group`](crate::groups::Group) or a [`Member`](crate::groups::Member). Await it.
#[must_use = "a request is made when it is awaited"]
pub struct GroupRequest<T> {
    plane: Arc<DataPlane>,
    /// The request waits behind the deferred messages to this receiver.
    receiver: u64,
    within: Duration,
    /// Whether it reaches the members' handlers.
    is_call: bool,
    unsent: Option<(Operation<T>, oneshot::Sender<Outcome<T>>)>,
    outcome: oneshot::Receiver<Outcome<T>>,
}

impl<T> GroupRequest<T> {
    /// `operation` gets the deadline.
    pub(super) fn new<F: Future<Output = Result<T, GroupError>> + Send + 'static>(
        group: &AnyGroup,
        operation: impl FnOnce(Instant) -> F + Send + 'static,
    ) -> Self {
        let (caller, outcome) = oneshot::channel();
        let operation: Operation<T> = Box::new(|until| Box::pin(operation(until)));
        let plane = group.plane.clone();
        let within = plane.settings.call_deadline;
        Self {
            plane,
            receiver: group.receiver(),
            within,
            is_call: true,
            unsent: Some((operation, caller)),
            outcome,
        }
    }

    /// Marks a request that only asks the nests.
    pub(super) fn without_call(self) -> Self {
        Self { is_call: false, ..self }
    }

    /// Sets how long to wait. The default for calls is 5 s, as for those to birds.
    pub fn deadline(mut self, within: Duration) -> Self {
        self.within = within;
        self
    }
}

impl<T: Send + 'static> Future for GroupRequest<T> {
    type Output = Result<T, GroupError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        if let Some((operation, mut caller)) = self.unsent.take()
            && !self.plane.is_closed()
        {
            if self.is_call {
                interception::admit_without_key()?;
            }
            let within = self.within.min(LONGEST);
            let earlier =
                Deferral::of_call(self.receiver, false)?.map(|deferral| deferral.flushed());
            let request = async move {
                let until = Instant::now() + within;
                if let Some(earlier) = earlier {
                    timeout_at(until, earlier).await.map_err(|_| CallError::TimedOut)?;
                }
                operation(until).await
            };
            // On the nest's own thread, because the caller's runtime may have no timers.
            self.plane.spawn(async move {
                tokio::select! {
                    biased;
                    () = caller.closed() => {}
                    outcome = request => drop(caller.send(outcome)),
                }
            });
        }
        let outcome = Pin::new(&mut self.outcome).poll(cx);
        outcome.map(|outcome| outcome.unwrap_or_else(|_| Err(CallError::Leaving.into())))
    }
}

impl<T> fmt::Debug for GroupRequest<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("GroupRequest").finish_non_exhaustive()
    }
}
