//! A bird's actor without its type. The code that drives actors is written against this, so a program
//! compiles it once, and not for each species.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use actix::ResponseFuture;
use bytes::Bytes;
use flock_proto::MessageId;

use crate::base::codec::StorableValue;
use crate::base::error::CallError;
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::ending::Ending;
use crate::cluster::delivery::envelope::Envelope;

/// An actor with its context. `supervision/context.rs` implements this for all species.
pub(crate) trait AnyActor {
    /// Whether the actor takes no message now, because it is stopping or waits for an `AtomicResponse`.
    fn is_waiting(&self) -> bool;
    fn is_stopping(&self) -> bool;
    /// Whether messages wait at the actor's `Addr`. This wakes its task.
    fn has_own_messages(&mut self) -> bool;
    /// Runs the handler of a message, and passes on its answer.
    fn handle(&mut self, envelope: Envelope);
    /// Runs the handler for the encoded message of a reminder, or for the result of a job.
    fn fire(
        &mut self,
        message: MessageId,
        plane: &Arc<DataPlane>,
        body: &[u8],
    ) -> Result<Fired, CallError>;
    fn will_end(&mut self, why: Ending);
    fn before_idle_end(&mut self) -> ResponseFuture<anyhow::Result<()>>;
    fn before_end(&mut self, why: Ending) -> ResponseFuture<anyhow::Result<()>>;
    /// `None` if the species doesn't migrate.
    fn snapshot(&mut self, plane: &Arc<DataPlane>) -> Option<Result<StorableValue, String>>;
    fn snapshot_size(&mut self, plane: &Arc<DataPlane>) -> Measured;
    fn merge(&mut self, plane: &Arc<DataPlane>, snapshot: Bytes) -> Result<Merged, String>;
    /// Makes the actor run this script, and nothing else until it is done.
    fn run_alone(&mut self, script: Script);
}

/// The size that a snapshot would have now. `None` if only the actor's end can show that.
pub(crate) type Measured = Option<Result<usize, String>>;

/// Whether a state was merged.
pub(crate) enum Merged {
    BySpecies,
    /// The species has no `merge` of its own.
    No,
}

pub(crate) enum Polled {
    Runs,
    /// The actor has stopped itself. A panic in its `stopped()` is no crash.
    Stopped {
        has_panicked: bool,
    },
    /// Holds the text of the panic.
    Crashed(String),
}

/// The result of the first turn of a reminder's handler.
pub(crate) enum Fired {
    Handler(PollResult),
    /// A method has returned, with this error.
    Method(Option<String>),
}

pub(crate) type PollResult = Box<dyn FnMut(&mut Context<'_>) -> Poll<Result<(), NotHandled>>>;

/// Why a reminder wasn't handled.
#[derive(Clone)]
pub(crate) enum NotHandled {
    /// The handler has asked to be tried again.
    Retry(String),
    /// The handler couldn't begin, or didn't come to its end.
    Unfinished(String),
}

/// Work that needs the actor between its awaits. Each step returns the next.
pub(crate) enum Script {
    Act(Act),
    Await(Pin<Box<dyn Future<Output = Self>>>),
    Done,
}

type Act = Box<dyn FnOnce(&mut dyn AnyActor) -> Script>;

impl Script {
    pub(crate) fn act(step: impl FnOnce(&mut dyn AnyActor) -> Self + 'static) -> Self {
        Self::Act(Box::new(step))
    }

    pub(crate) fn after(step: impl Future<Output = Self> + 'static) -> Self {
        Self::Await(Box::pin(step))
    }

    pub(crate) fn poll(&mut self, actor: &mut dyn AnyActor, task: &mut Context<'_>) -> Poll<()> {
        loop {
            if let Self::Await(step) = self {
                *self = ready!(step.as_mut().poll(task));
            }
            *self = match std::mem::replace(self, Self::Done) {
                Self::Act(step) => step(actor),
                Self::Done => return Poll::Ready(()),
                waiting => waiting,
            };
        }
    }
}
