//! The messages that wake a durable bird, or make it check its row. The bird handles both as a `Chirp`.

use std::sync::Arc;
use std::time::Duration;

use flock_proto::{BirdName, Hlc, MessageId, SpeciesId};

use crate::codec;
use crate::delivery::DataPlane;
use crate::delivery::call_info::{CallInfo, WAKE};
use crate::error::CallError;

/// A message that makes a durable bird check its row if it is awake.
pub(crate) const CHECK: MessageId = MessageId::of("flock.check");

pub(crate) const CHIRP: MessageId = MessageId::of("flock.chirp");

/// Calls a bird, so that it wakes if it is asleep. It doesn't if it was stopped after `made`.
pub(crate) async fn wake(
    plane: &Arc<DataPlane>,
    name: &BirdName,
    species: SpeciesId,
    made: Hlc,
    within: Duration,
) -> Result<(), CallError> {
    signal(plane, name, CallInfo { made, ..CallInfo::new(plane.me(), species, WAKE) }, within).await
}

/// Makes sure that no instance of a bird runs on a row that has been replaced.
pub(crate) async fn check_row(
    plane: &Arc<DataPlane>,
    name: &BirdName,
    species: SpeciesId,
    within: Duration,
) -> Result<(), CallError> {
    signal(plane, name, CallInfo::new(plane.me(), species, CHECK), within).await
}

/// Whether a bird of this name answers, whatever its species. Wakes and starts no bird.
pub(crate) async fn is_awake(
    plane: &Arc<DataPlane>,
    name: &BirdName,
    species: SpeciesId,
    within: Duration,
) -> bool {
    let answer = signal(plane, name, CallInfo::new(plane.me(), species, CHIRP), within).await;
    matches!(answer, Ok(()) | Err(CallError::WrongSpecies { .. }))
}

/// Starts the bird that follows the declared schedules of a species, unless it runs.
pub(crate) async fn start_scheduled(
    plane: &Arc<DataPlane>,
    species: &str,
    within: Duration,
) -> Result<(), CallError> {
    let name = BirdName::new(species).or(Err(CallError::NoSuchBird))?;
    let info = CallInfo::new(plane.me(), SpeciesId::of(species), CHIRP);
    signal(plane, &name, CallInfo { made: plane.hlc(), ..info }, within).await
}

async fn signal(
    plane: &Arc<DataPlane>,
    name: &BirdName,
    info: CallInfo,
    within: Duration,
) -> Result<(), CallError> {
    let body = codec::encode_for("", plane.members.format(), &())?.0.to_vec();
    plane.call_encoded(name.as_str(), info, &body, within).await
}
