//! Finds out whether another nest can use the store, for a nest that can't.

use std::sync::Arc;
use std::time::Duration;

use flock_proto::{BirdName, MessageId, Needs, NestId, SpeciesId};

use crate::codec::{self, Format};
use crate::delivery::DataPlane;
use crate::delivery::reply::ReplyTo;
use crate::error::CallError;

/// A call to a nest's service. The answer says whether the store has lately taken a write of that nest.
pub(super) const HAS_STORE: MessageId = MessageId::of("flock.has_store");

/// A nest writes every 2 s, and the write may take a while.
const LATELY: Duration = Duration::from_secs(5);

const ANSWER_WITHIN: Duration = Duration::from_secs(3);

/// How many names are tried to find one that a given nest would run. Enough for weight 1 among a hundred
/// nests of weight 64, most of the time.
const MAX_NAMES: u64 = 16_384;

pub(super) fn answer(plane: &DataPlane, reply: ReplyTo) {
    let directory = plane.storage.get().and_then(|it| it.directory.as_ref());
    let has_store = directory.is_some_and(|it| it.unwritten_for() < LATELY);
    reply.send(codec::encode_for("", Format::Plain, &has_store).map(|it| it.0.clone().into()));
}

/// Whether `peer`, on which `species` is durable, can use the store. `None` if that is unknown.
pub(crate) async fn ask(plane: &Arc<DataPlane>, peer: NestId, species: SpeciesId) -> Option<bool> {
    match plane.call_service(peer, HAS_STORE, &[], ANSWER_WITHIN).await {
        Err(CallError::NotHeard) => ask_older(plane, peer, species).await,
        answer => answer.ok(),
    }
}

/// Version 0.1.2 doesn't know the question. But it reads the store before it says that a bird doesn't
/// exist, so it is asked to wake one.
async fn ask_older(plane: &Arc<DataPlane>, peer: NestId, species: SpeciesId) -> Option<bool> {
    let (storage, view) = (plane.storage.get()?, plane.view());
    // That shows only that the peer can read. If this nest can, too, the store may refuse all writes, and
    // the peer's row tells.
    let listing = storage.directory.as_ref()?.listing();
    if listing.is_within(ANSWER_WITHIN) {
        return Some(listing.has_written(&view.member(peer)?.name, LATELY));
    }
    let (random, needs) = (storage.random(), Needs::new(species, &[]));
    let name = (0..MAX_NAMES)
        .filter_map(|number| BirdName::new(&format!("flock.probe-{random:x}-{number}")).ok())
        .find(|name| view.runner(name.hash64(), needs) == Some(peer))?;
    match plane.wake(&name, species, plane.hlc(), ANSWER_WITHIN).await {
        Err(CallError::NoSuchBird) => Some(true),
        Err(CallError::NotStored { .. }) => Some(false),
        _ => None,
    }
}
