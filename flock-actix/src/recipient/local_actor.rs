//! Puts received messages into the mailbox of an actor on this nest, and bounds how many wait there.
//!
//! actix doesn't tell the length of a mailbox. So now and then a cast is sent as a call. Its answer shows that the
//! actor has taken all messages before it.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use actix::{MailboxError, Recipient};
use bytes::Bytes;

use crate::base::codec::Value;
use crate::base::error::CallError;
use crate::base::runtime::inline;
use crate::base::runtime::panics::caught;
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::payloads::DecodeAs;
use crate::cluster::delivery::recipients::endpoints::Terms;
use crate::cluster::delivery::recipients::endpoints::{Destination, PendingAnswer};
use crate::cluster::delivery::recipients::wire::OVERHEAD;
use crate::engine::bird::Wire;

/// After this many bytes of casts, one is sent as a call.
const CONFIRM_EVERY: usize = 64 << 10;

pub(crate) struct LocalActor<M: Wire> {
    recipient: Recipient<M>,
    /// The size of the messages that aren't known to be handled.
    backlog: Arc<AtomicUsize>,
    /// The size of the latest casts, which `backlog` doesn't have yet.
    recent_casts: AtomicUsize,
}

/// Counts messages in the backlog, until it is dropped.
struct Unhandled {
    backlog: Arc<AtomicUsize>,
    size: usize,
}

impl<M: Wire> LocalActor<M> {
    pub(crate) fn shared(recipient: Recipient<M>) -> Arc<dyn Destination> {
        Arc::new(Self { recipient, backlog: Arc::default(), recent_casts: AtomicUsize::new(0) })
    }

    /// Declines an offer unless this build reads it whole.
    fn admit(
        &self,
        plane: &Arc<DataPlane>,
        message: &[u8],
        is_offer: bool,
    ) -> Result<M, CallError> {
        // Each message counts with its encoded size plus `OVERHEAD`, which is about half of what it takes in actix.
        if self.backlog.load(Relaxed) >= plane.settings.messages.mailbox / 2 {
            return Err(CallError::Overloaded);
        }
        if is_offer {
            let declined =
                || CallError::NotDecodable("the member's build can't read it whole".into());
            return plane.decode_offer(message).ok_or_else(declined);
        }
        plane.decode(DecodeAs::ActorMessage, message)
    }

    /// actix skips a message whose request is dropped. So no task must await this, because it would end with the nest.
    fn send(
        &self,
        message: M,
        size: usize,
    ) -> impl Future<Output = Result<M::Result, MailboxError>> + use<M> {
        self.backlog.fetch_add(size, Relaxed);
        let unhandled = Unhandled { backlog: self.backlog.clone(), size };
        // actix takes the first message of a new clone even if the mailbox is full, so the order is kept.
        let request = self.recipient.clone().send(message);
        async move {
            let answer = request.await;
            drop(unhandled);
            answer
        }
    }
}

impl<M: Wire> Destination for LocalActor<M> {
    fn is_connected(&self) -> bool {
        self.recipient.connected()
    }

    fn cast(&self, plane: &Arc<DataPlane>, bytes: &[u8]) -> Result<(), CallError> {
        let message = self.admit(plane, bytes, false)?;
        let size = OVERHEAD + bytes.len();
        if self.recent_casts.fetch_add(size, Relaxed) + size < CONFIRM_EVERY {
            self.recipient.do_send(message);
            return Ok(());
        }
        let answer = self.send(message, self.recent_casts.swap(0, Relaxed));
        inline::spawn(Box::pin(async move { drop(answer.await) }));
        Ok(())
    }

    fn call(
        &self,
        plane: &Arc<DataPlane>,
        bytes: &[u8],
        terms: Terms,
    ) -> Result<PendingAnswer, CallError> {
        let answer =
            self.send(self.admit(plane, bytes, terms == Terms::Offer)?, OVERHEAD + bytes.len());
        let plane = plane.clone();
        let encoded =
            async move { encode(&plane, answer.await.map_err(|_| CallError::Interrupted)?) };
        Ok(PendingAnswer::OfActor(Box::pin(encoded)))
    }
}

impl Drop for Unhandled {
    fn drop(&mut self) {
        self.backlog.fetch_sub(self.size, Relaxed);
    }
}

/// Encodes a message to a recipient or a group, or its answer.
pub(crate) fn encode(plane: &Arc<DataPlane>, value: impl Value) -> Result<Bytes, CallError> {
    let encoded = plane.encode("for a recipient", &value);
    let _ = caught(|| drop(value));
    Ok(Bytes::copy_from_slice(&encoded?.0))
}
