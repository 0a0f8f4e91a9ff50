//! Writes the row of a durable bird from outside, while the bird may run.
//!
//! Such a write is conditional on the stamp that its author has read, so a busy bird would always commit first. After
//! the store has refused the write, the message `flock.pause` therefore makes the bird leave its row alone for a
//! moment. `docs/internals/wire.md` specifies it.
//!
//! Such a write also fails the calls that the bird has in progress. So a restore begins with the same message, but
//! without a time. The instance then ends in order, and the next one waits for the write.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use flock_proto::{BirdName, MessageId, SpeciesId, Time};
use tokio::time::{Instant, sleep};

use crate::base::codec;
use crate::base::error::{CallError, RequestError};
use crate::base::runtime::backoff::Backoff;
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::bird_entry::BirdEntry;
use crate::cluster::delivery::boxed_call::BoxedCall;
use crate::cluster::delivery::call_info::CallInfo;
use crate::cluster::delivery::envelope::Envelope;
use crate::durable::signals::wake::{CHECK, NIL};
use crate::durable::storage::gate::Gate;
use crate::durable::storage::version::Version;

pub(crate) const PAUSE: MessageId = MessageId::of("flock.pause");

const BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(3));

/// How often a bird whose instance has ended for a write checks whether that is over.
const LOOK_EVERY: Duration = Duration::from_millis(5);

/// The writes of one request to one row.
pub(crate) struct Rewrite<'a> {
    plane: &'a Arc<DataPlane>,
    name: &'a BirdName,
    deadline: Time,
    backoff: Backoff,
    paused_until: Time,
}

impl<'a> Rewrite<'a> {
    pub(crate) fn new(plane: &'a Arc<DataPlane>, name: &'a BirdName, deadline: Time) -> Self {
        Self { plane, name, deadline, backoff: BACKOFF, paused_until: plane.now() }
    }

    /// Commits through a gate of its own. Returns `false` if somebody else was faster: read the row
    /// again then. After `TimedOut`, the write may have taken effect.
    pub(crate) async fn commit(
        &mut self,
        gate: Arc<Gate>,
        species: SpeciesId,
        version: Version,
    ) -> Result<bool, RequestError> {
        gate.set_deadline(self.deadline);
        match gate.commit_alone(version).await {
            Ok(()) => Ok(true),
            Err(CallError::NotStored { .. }) => self.pause_bird(species).await.map(|()| false),
            Err(_) => Err(RequestError::TimedOut),
        }
    }

    /// Asks the bird to pause. Call this before another attempt. It wakes and starts no bird.
    pub(crate) async fn pause_bird(&mut self, species: SpeciesId) -> Result<(), RequestError> {
        let Self { plane, name, backoff, .. } = *self;
        let within = self.deadline.since(plane.now()).min(BACKOFF.longest);
        if within.is_zero() {
            return Err(RequestError::TimedOut);
        }
        let body = codec::encode_for("", &(backoff.next.as_millis() as u64));
        if let Ok(body) = body.map(|encoded| encoded.0.to_vec())
            && plane.now() >= self.paused_until
        {
            let info = CallInfo::new(plane.me(), species, PAUSE);
            let _ = plane.call_encoded::<()>(name.as_str(), info, &body, within).await;
            self.paused_until = plane.now() + self.backoff.advance();
        }
        Ok(())
    }
}

/// Answers the message, and returns how long the bird must pause.
#[cold]
pub(crate) fn grant_pause(call: BoxedCall) -> Duration {
    let asked = call.reply.plane.decode_own(&call.body).map(Duration::from_millis);
    let pause = asked.as_ref().map_or(Duration::ZERO, |asked| BACKOFF.longest.min(*asked));
    call.into_reply().send(asked.map(|_| Bytes::from_static(NIL)));
    pause
}

/// Asks a running bird to finish its calls, and to end its instance. Returns whether it has done so. It then hatches
/// again when it gets a [`CHECK`], or after the longest pause.
#[cfg(feature = "http")]
pub(crate) async fn end_instance(
    plane: &Arc<DataPlane>,
    name: &BirdName,
    species: SpeciesId,
) -> bool {
    let info = CallInfo::new(plane.me(), species, PAUSE);
    let within = plane.settings.restart_deadline();
    plane.call_encoded::<()>(name.as_str(), info, NIL, within).await.is_ok()
}

/// Whether this is the message of `end_instance`.
pub(crate) fn asks_for_end(envelope: &Envelope) -> bool {
    matches!(envelope, Envelope::Encoded(call) if call.info.message == PAUSE && call.body[..] == *NIL)
}

/// Call this before an instance reads its row. Answers the messages of `end_instance`, and waits for their write.
pub(crate) async fn wait_for_write(entry: &BirdEntry) {
    let requests = entry.with(|state| state.withdraw(|inbox| inbox.take_if(asks_for_end)));
    let is_awaited = requests.iter().any(|request| !request.is_over(entry.home.now()));
    for request in requests {
        if let Envelope::Encoded(call) = request {
            call.into_reply().send(Ok(Bytes::from_static(NIL)));
        }
    }
    if !is_awaited {
        return;
    }
    let until = Instant::now() + BACKOFF.longest;
    let is_check = |envelope: &Envelope| envelope.info().message == CHECK;
    while Instant::now() < until && !entry.with(|state| state.inbox.iter().any(is_check)) {
        sleep(LOOK_EVERY).await;
    }
    // The write has made it outdated.
    entry.with(|state| state.take_looked_up());
}
