//! The two ends of a call, without the type of its message.

use std::any::TypeId;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;

use crate::base::error::CallError;
use crate::base::runtime::tasks::BoxFuture;
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::recipients::wire::Outcome;

/// Equal for equal recipients: the address of the actor's mailbox, and the type of the message.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct MailboxKey(pub(crate) usize, pub(crate) TypeId);

pub(crate) enum PendingAnswer {
    /// It needs no task, so the actor's thread sends its answer itself.
    OfActor(BoxFuture<'static, Result<Bytes, CallError>>),
    OfBird(BoxFuture<'static, Result<Bytes, CallError>>),
}

/// How a call is made.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Terms {
    Unlimited,
    /// A plain actor also handles the call if the deadline passes in its mailbox.
    Within(Duration),
    /// A plain actor declines the call with `NotDecodable`, unless its build reads the message whole.
    Offer,
}

/// An actor on this nest that takes one type of message. `cast` and `call` run the user's code, so hold no lock.
pub(crate) trait Destination: Send + Sync {
    fn is_connected(&self) -> bool;

    fn cast(&self, plane: &Arc<DataPlane>, message: &[u8]) -> Result<(), CallError>;

    /// Puts the message into the mailbox at once.
    fn call(
        &self,
        plane: &Arc<DataPlane>,
        message: &[u8],
        terms: Terms,
    ) -> Result<PendingAnswer, CallError>;
}

/// Waits for the outcome of a call. It is dropped without one if that will never be known.
pub(crate) trait Caller: Send {
    fn is_waiting(&self) -> bool;

    /// Whether the call has come from another nest.
    fn is_remote(&self) -> bool {
        false
    }

    /// May run the user's code, so hold no lock.
    fn finish(self: Box<Self>, plane: &Arc<DataPlane>, outcome: Outcome);
}

impl Caller for oneshot::Sender<Outcome> {
    fn is_waiting(&self) -> bool {
        !self.is_closed()
    }

    fn finish(self: Box<Self>, _: &Arc<DataPlane>, outcome: Outcome) {
        let _ = self.send(outcome);
    }
}
