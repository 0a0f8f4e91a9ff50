//! What an operator does with the messages that wait in an outbox.

use std::sync::Arc;
use std::time::Duration;

use flock_proto::{BirdName, Shown};
use tokio::sync::oneshot;

use crate::delivery::DataPlane;
use crate::durable::format::record::Record;
use crate::durable::outbox::attempts::Route;
use crate::durable::storage::Storage;
use crate::error::RequestError;
use crate::flock::Flock;

/// How long the store may take, after a receiver that hasn't answered by the deadline of calls.
const WRITE_WITHIN: Duration = Duration::from_secs(10);

impl Flock {
    /// Lets the outbox of the bird `from` go on with its messages to the bird `to`, beginning with the
    /// one that has this `number`. **The messages before it are dropped.** Returns how many those are.
    ///
    /// Use it for messages that [never give up](crate::Stored::deliver): to drop one that its receiver
    /// will never take, or to release those that are parked. For parked ones, you vouch that this message
    /// and the later ones haven't arrived. [`Problem::OutboxStalled`](crate::Problem::OutboxStalled) has
    /// the number of the oldest. That number drops nothing, and the next number drops only that message.
    ///
    /// The sender needn't run, and notices within 30 s. Repeating the request is safe.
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

async fn resume(
    plane: Arc<DataPlane>,
    storage: &Arc<Storage>,
    from: &BirdName,
    to: &BirdName,
    number: u64,
) -> Result<usize, RequestError> {
    let row = storage.reads.load_patiently(from).await.map_err(RequestError::Store)?;
    let outbox = row.and_then(|row| Record::decode(&row.record).ok()?.outbox);
    let (outbox, last) = outbox.zip(number.checked_sub(1)).ok_or(RequestError::NoSuchMessage)?;
    // A number that is too high would also drop messages that have yet to be sent.
    let named = outbox.messages_to(to).find(|it| (last..=number).contains(&it.number));
    let named = named.ok_or(RequestError::NoSuchMessage)?;
    let route = Route { plane: &plane, storage, from, outbox: outbox.id, to };
    let dropped: Vec<_> = outbox.messages_to(to).take_while(|it| it.number < number).collect();
    if let Some(returning) =
        dropped.iter().find(|it| !it.never_gives_up && !route.may_be_forgotten(it))
    {
        return Err(RequestError::MessageReturns(returning.number));
    }
    // The stored outbox may still have messages that have arrived.
    let settled = route.receipt().await.ok_or(RequestError::TimedOut)?.number;
    let is_handled = route.withdraw(named, last, true).await.ok_or(RequestError::TimedOut)?;
    let dropped = dropped.iter().filter(|it| it.number > settled && !is_handled).count();
    let from = Shown(from.as_str());
    let to = Shown(to.as_str());
    tracing::warn!(
        "the outbox of {from} goes on with message {number} to {to}; dropped: {dropped}"
    );
    Ok(dropped)
}
