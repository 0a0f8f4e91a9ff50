//! What an operator does with the messages that wait in an outbox.

use std::time::Duration;

use flock_proto::BirdName;
use tokio::sync::oneshot;

use crate::base::error::RequestError;
use crate::durable::outbox::operators::resume;
use crate::durable::transactions::operators as transactions;
use crate::engine::flock::Flock;

/// How long the store may take, after a receiver that hasn't answered by the deadline of calls.
const WRITE_WITHIN: Duration = Duration::from_secs(10);

/// # Repairing outboxes
impl Flock {
    /// Lets the outbox of the bird `from` go on with its messages to the bird `to`, beginning with the
    /// one that has this `number`. **The messages before it are dropped.** Returns how many those are.
    ///
    /// Use it for messages that [never give up](crate::Stored::deliver): to drop one that its receiver
    /// will never take, or to release those that are parked. For parked ones, you vouch that this message
    /// and the later ones haven't arrived. [`Problem::OutboxStalled`](crate::watching::Problem::OutboxStalled) has
    /// the number of the oldest. That number drops nothing, and the next number drops only that message.
    ///
    /// The sender needn't run, and notices within 30 s. Repeating the request is safe.
    ///
    /// # Parked messages
    /// A receiver's note of a sender expires 30 days after the last message. To leave a wide margin, a
    /// message that finds no note is parked after half that time. Old messages are parked, or sent
    /// after this request, only if one of those that wait was sent with `deliver`. Otherwise they
    /// return with `may_have_arrived: true`.
    ///
    /// Two rules apply to messages before `number` that were sent with `send`:
    ///
    /// - If one is less than 15 days old, the request fails. It will arrive or return by itself, so
    ///   give its number instead.
    /// - If the one just before `number` is older, it returns with `may_have_arrived: true`, because
    ///   the receiver's note marks it as withdrawn. Earlier ones count as delivered.
    ///
    /// # Errors
    /// [`NoSuchMessage`](RequestError::NoSuchMessage) unless a message with this number, or the number
    /// before it, waits. [`TimedOut`](RequestError::TimedOut) if the receiver or the store doesn't
    /// answer.
    pub async fn resume_outbox(
        &self,
        from: &str,
        to: &str,
        number: u64,
    ) -> Result<usize, RequestError> {
        let from = BirdName::new(from)?;
        let to = BirdName::new(to)?;
        transactions::refuse_request(&from)?;
        let storage = self.require_storage()?;
        let plane = self.plane().clone();
        let (done, result) = oneshot::channel();
        // In a task of the nest, because the caller's runtime may have no timers. Not `run_detached`,
        // which would go on to drop messages after the deadline.
        self.plane().spawn(async move {
            let within = plane.settings.call_deadline.saturating_add(WRITE_WITHIN);
            let resumed = tokio::time::timeout(within, resume(plane, &storage, &from, &to, number));
            let _ = done.send(resumed.await.unwrap_or(Err(RequestError::TimedOut)));
        });
        result.await.unwrap_or(Err(RequestError::Closed))
    }
}
