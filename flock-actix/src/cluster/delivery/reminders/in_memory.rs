//! Delivers the reminders of birds that aren't durable, as calls from their own nest.

use std::sync::Arc;
use std::time::Duration;

use flock_proto::wire::ReminderEntry;
use flock_proto::{Event, Firing, Input, MessageId};
use serde::de::DeserializeOwned;
use tracing::Instrument;

use crate::base::codec;
use crate::base::error::CallError;
use crate::base::spans::{self, Parent};
use crate::cluster::delivery::call_info::CallInfo;
use crate::cluster::delivery::reminders::due::{EncodedDue, Retry};
use crate::cluster::delivery::reminders::reminder::Reminder;
use crate::cluster::delivery::{DataPlane, firings};

/// A reminder whose handler takes longer than this fires again.
const HANDLE_WITHIN: Duration = Duration::from_secs(600);

/// Applies `Effect::Remind`. `firing` keeps the bird on this nest until the outcome is reported.
pub(crate) fn remind(
    plane: &Arc<DataPlane>,
    fired: Box<ReminderEntry>,
    firing: Option<firings::Firing>,
) {
    let plane = plane.clone();
    plane.clone().spawn(async move {
        #[cfg(feature = "testing")]
        let _work = plane.settings.system_clock.begin_reminder(&fired.bird);
        let failed = |why: &str| {
            let bird = fired.bird.clone();
            let reminder = fired.key.clone();
            plane.nest.event(Event::ReminderFailed { bird, reminder, why: why.to_owned() });
        };
        let span = spans::reminder(&fired.bird, fired.key.as_str());
        let delivered = deliver(&plane, &fired).instrument(span.clone()).await;
        spans::finish(&span, (!matches!(delivered, Ok(Ok(())))).then_some("failed"));
        let outcome = match delivered {
            Ok(Ok(())) => Firing::Handled,
            Ok(Err(retry)) => {
                failed(retry.reason());
                Firing::Failed
            }
            Err(error @ CallError::NotDecodable(_)) => {
                failed(&error.to_string());
                Firing::Undelivered
            }
            Err(CallError::NotHeard) => {
                plane.nest.event(Event::ReminderNotHeard(fired.bird.clone()));
                Firing::Undelivered
            }
            // A crash or a failed hatch has its own event.
            Err(_) => Firing::Undelivered,
        };
        plane.nest.submit(Input::Reminded { fired, outcome });
        drop(firing);
    });
}

/// Sends the reminder to its bird, as a `Due` if it has a value. Returns the handler's result.
async fn deliver(
    plane: &Arc<DataPlane>,
    entry: &ReminderEntry,
) -> Result<Result<(), Retry>, CallError> {
    let species = plane.species(entry.species).ok_or(CallError::NotHeard)?;
    let bird = entry.bird.as_str();
    let info = |message| CallInfo::new(plane.me(), entry.species, message);
    let reminder = Reminder::of(entry);
    let Some(value) = &entry.value else {
        let message = species.reminder.ok_or(CallError::NotHeard)?;
        let body = codec::encode_for(species.name, &reminder)?.0.to_vec();
        return call(plane, bird, info(message), &body).await.map(Ok);
    };
    let Reminder { name, due, every } = reminder;
    let attempt = value.errors.saturating_add(1);
    let due = EncodedDue { name, due, every, attempt, value: value.bytes.clone() };
    let body = codec::encode_for(species.name, &due)?.0.to_vec();
    call(plane, bird, info(MessageId::of(&value.message)), &body).await
}

async fn call<R: DeserializeOwned + Send + 'static>(
    plane: &Arc<DataPlane>,
    bird: &str,
    info: CallInfo,
    body: &[u8],
) -> Result<R, CallError> {
    plane
        .call_traced(bird, info, body, HANDLE_WITHIN, DataPlane::decode_own, Parent::current())
        .await
}
