//! Sends a call to a bird of which only the name is known.

use std::sync::Arc;

use bytes::Bytes;
use flock_proto::{BirdName, SpeciesId};

use crate::codec::Format;
use crate::collections::SortedSet;
use crate::delivery::DataPlane;
use crate::delivery::call_info::CallInfo;
use crate::delivery::species::Species;
use crate::durable::calls::refusal::Refusal;
use crate::durable::calls::terms::TERMS;
use crate::durable::storage::Storage;
use crate::error::CallError;
use crate::runtime::panics::caught;
use crate::spans::Parent;
use crate::store::Status;

/// Makes one attempt, and returns the encoded answer. `body` comes from [`wrap`](super::json::wrap).
///
/// It first tries the species with inbox methods that have such an id. Then it asks the store, and for a
/// name without a row it tries the species that only other nests know.
pub(crate) async fn send(
    plane: &Arc<DataPlane>,
    storage: Option<&Arc<Storage>>,
    bird: &BirdName,
    body: &[u8],
) -> Result<Bytes, CallError> {
    let has_id = |species: &&Species| {
        let args = species.args_of_name.filter(|_| species.has_inbox);
        args.is_some_and(|args| {
            matches!(caught(|| args(bird.as_str(), Format::Extended)), Ok(Some(_)))
        })
    };
    let by_id = plane.all_species().filter(has_id).map(|it| SpeciesId::of(it.name)).collect();
    if let Some(outcome) = try_each(plane, bird, body, by_id).await {
        return outcome;
    }
    let row = match storage {
        Some(storage) => storage.reads.preview(bird).await,
        None => Ok(None),
    };
    let row = row.map_err(|error| CallError::NotStored { reason: error.to_string() })?;
    let others = match row.filter(|it| it.row.status == Status::Live) {
        Some(it) => SortedSet::from_iter([SpeciesId::of(&it.row.species)]),
        None => {
            let view = plane.view();
            let durable =
                view.members().iter().flat_map(|it| &it.profile).flat_map(|it| &it.durable);
            durable.copied().filter(|id| plane.species(*id).is_none()).collect()
        }
    };
    try_each(plane, bird, body, others).await.unwrap_or(Err(CallError::NoSuchBird))
}

/// `None` if the name belongs to none of these species.
async fn try_each(
    plane: &Arc<DataPlane>,
    bird: &BirdName,
    body: &[u8],
    species: SortedSet<SpeciesId>,
) -> Option<Result<Bytes, CallError>> {
    for species in species {
        let info = CallInfo { made: plane.hlc(), ..CallInfo::new(plane.me(), species, TERMS) };
        let within = plane.settings.call_deadline;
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
        CallError::NotHeard => {
            "the bird runs on a nest of version 0.1.3 or older; finish the deploy".into()
        }
        CallError::NotDecodable(why) => why.clone(),
        error => Refusal::of(error).to_string(),
    }
}
