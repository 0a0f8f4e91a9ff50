//! Sends a call to a bird of which only the name is known.

use std::sync::Arc;

use bytes::Bytes;
use flock_proto::{BirdName, MessageId, SpeciesId};

use crate::base::collections::SortedSet;
use crate::base::error::CallError;
use crate::base::runtime::panics::caught;
use crate::base::spans::Parent;
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::call_info::CallInfo;
use crate::cluster::delivery::species::Species;
use crate::durable::calls::terms::{WRAPPED_CALL, Wrapped};
use crate::durable::patches::wire::PATCH;
use crate::durable::storage::Storage;
use crate::store::Status;

/// Makes one attempt, and returns the encoded answer. `body` comes from [`wrap`](super::json::wrap).
///
/// The bird's species is unknown. This first tries each species with inbox methods for which the name is a valid id.
/// Then it reads the species from the store. If the name has no row there, it tries the species that only other nests
/// know.
pub(crate) async fn send(
    plane: &Arc<DataPlane>,
    storage: Option<&Arc<Storage>>,
    bird: &BirdName,
    body: &[u8],
) -> Result<Bytes, CallError> {
    let has_id = |species: &&Species| {
        let args = species.args_of_name.filter(|_| species.has_inbox);
        args.is_some_and(|args| matches!(caught(|| args(bird.as_str())), Ok(Some(_))))
    };
    let by_id =
        plane.all_species().filter(has_id).map(|species| SpeciesId::of(species.name)).collect();
    if let Some(outcome) = try_each(plane, bird, WRAPPED_CALL, body, by_id).await {
        return outcome;
    }
    let others = match stored_species(storage, bird).await? {
        Some(species) => SortedSet::from_iter([species]),
        None => durable_species(plane, |species| plane.species(species).is_none()),
    };
    try_each(plane, bird, WRAPPED_CALL, body, others).await.unwrap_or(Err(CallError::NoSuchBird))
}

/// Like [`send`], for any wrapped message to a bird that must exist.
#[cfg(feature = "http")]
pub(crate) async fn send_if_exists(
    plane: &Arc<DataPlane>,
    storage: Option<&Arc<Storage>>,
    bird: &BirdName,
    body: &[u8],
) -> Result<Bytes, CallError> {
    use crate::durable::calls::terms::IF_EXISTS;
    let species = match stored_species(storage, bird).await? {
        Some(species) => SortedSet::from_iter([species]),
        None => durable_species(plane, |_| storage.is_none()),
    };
    try_each(plane, bird, IF_EXISTS, body, species).await.unwrap_or(Err(CallError::NoSuchBird))
}

/// `None` if the name has no live row, or this nest has no store.
async fn stored_species(
    storage: Option<&Arc<Storage>>,
    bird: &BirdName,
) -> Result<Option<SpeciesId>, CallError> {
    let Some(storage) = storage else { return Ok(None) };
    let found = storage.reads.preview(bird).await;
    let found = found.map_err(|error| CallError::NotStored { reason: error.to_string() })?;
    let live = found.filter(|found| found.row.status == Status::Live);
    Ok(live.map(|found| SpeciesId::of(&found.row.species)))
}

fn durable_species(
    plane: &DataPlane,
    is_wanted: impl Fn(SpeciesId) -> bool,
) -> SortedSet<SpeciesId> {
    let view = plane.view();
    let profiles = view.members().iter().map(|member| &member.profile);
    let durable = profiles.flat_map(|profile| &profile.durable).copied();
    durable.filter(|species| is_wanted(*species)).collect()
}

/// `None` if the name belongs to none of these species.
async fn try_each(
    plane: &Arc<DataPlane>,
    bird: &BirdName,
    message: MessageId,
    body: &[u8],
    species: SortedSet<SpeciesId>,
) -> Option<Result<Bytes, CallError>> {
    let within = match Wrapped::read(body) {
        Some(Wrapped { message: PATCH, .. }) => plane.settings.restart_deadline(),
        _ => plane.settings.call_deadline,
    };
    for species in species {
        let info = CallInfo { made: plane.hlc(), ..CallInfo::new(plane.me(), species, message) };
        let undecoded = |_: &Arc<DataPlane>, answer: &[u8]| Ok(Bytes::copy_from_slice(answer));
        let parent = Parent::current();
        match plane.call_traced(bird.as_str(), info, body, within, undecoded, parent).await {
            Err(CallError::NoSuchBird | CallError::WrongSpecies { .. }) => {}
            outcome => return Some(outcome),
        }
    }
    None
}

/// What an error of [`send`] means for whoever has written the call.
pub(crate) fn explain(error: &CallError) -> String {
    match error {
        CallError::NoSuchBird => {
            "no bird has this name, and no species with inbox methods has such an id".into()
        }
        CallError::NotDecodable(why) => why.clone(),
        error => error.to_string(),
    }
}
