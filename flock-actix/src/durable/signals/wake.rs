//! The messages that wake a durable bird, or make it check its row. The bird handles both as a `Chirp`.
//! The functions that aren't `async` send at once, so that a caller can have many calls under way.

use std::sync::Arc;
use std::time::Duration;

use flock_proto::{BirdName, Hlc, MessageId, SpeciesId};

use crate::base::error::CallError;
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::call_info::{CHIRP, CallInfo, PING_EVEN_IF_HELD, WAKE};

/// A message that makes a durable bird check its row if it is awake.
pub(crate) const CHECK: MessageId = MessageId::of("flock.check");

/// The encoding of nil in MessagePack. The messages in this file have it as their body.
pub(super) const NIL: &[u8] = &[0xc0];

/// Calls a bird, so that it wakes if it is asleep. It doesn't if it was stopped after `made`.
pub(crate) async fn wake(
    plane: &Arc<DataPlane>,
    name: &BirdName,
    species: SpeciesId,
    made: Hlc,
    within: Duration,
) -> Result<(), CallError> {
    let info = CallInfo { made, ..CallInfo::new(plane.me(), species, WAKE) };
    plane.call_encoded(name.as_str(), info, NIL, within).await
}

/// Makes sure that no instance of a bird runs on a row that has been replaced. Gives false if one still may.
pub(crate) fn check_row(
    plane: &Arc<DataPlane>,
    name: &BirdName,
    species: SpeciesId,
    within: Duration,
) -> impl Future<Output = bool> + Send + use<> {
    use CallError::{NotStored, OutcomeUnknown, TimedOut};
    let info = CallInfo::new(plane.me(), species, CHECK);
    let answer = plane.call_encoded::<()>(name.as_str(), info, NIL, within);
    async { !matches!(answer.await, Err(TimedOut | OutcomeUnknown | NotStored { .. })) }
}

/// Starts the bird that follows the declared schedules of a species, unless it runs.
pub(crate) async fn start_scheduled(
    plane: &Arc<DataPlane>,
    species: &str,
    within: Duration,
) -> Result<(), CallError> {
    let name = BirdName::new(species).or(Err(CallError::NoSuchBird))?;
    chirp(plane, &name, SpeciesId::of(species), plane.hlc(), within).await
}

/// Like [`chirp`], but doesn't wait for a transaction that holds the bird.
pub(crate) fn ping_even_if_held(
    plane: &Arc<DataPlane>,
    name: &BirdName,
    species: SpeciesId,
    made: Hlc,
    within: Duration,
) -> impl Future<Output = Result<(), CallError>> + Send + use<> {
    let info = CallInfo { made, ..CallInfo::new(plane.me(), species, PING_EVEN_IF_HELD) };
    plane.call_encoded(name.as_str(), info, NIL, within)
}

/// Sends a plain `Chirp`. It wakes or starts the bird as any call that was `made` then.
pub(crate) fn chirp(
    plane: &Arc<DataPlane>,
    name: &BirdName,
    species: SpeciesId,
    made: Hlc,
    within: Duration,
) -> impl Future<Output = Result<(), CallError>> + Send + use<> {
    let info = CallInfo { made, ..CallInfo::new(plane.me(), species, CHIRP) };
    plane.call_encoded(name.as_str(), info, NIL, within)
}
