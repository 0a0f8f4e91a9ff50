//! The message `flock.deleting`, which tells a durable bird's nest that the coming stop is part of a
//! deletion. `docs/internals/wire.md` specifies it.

use std::sync::Arc;
use std::time::Duration;

use flock_proto::{BirdName, SpeciesId, Time};

use crate::base::codec;
use crate::base::error::CallError;
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::boxed_call::BoxedCall;
use crate::cluster::delivery::call_info::{CallInfo, DELETING};
use crate::durable::format::time::micros;
use crate::durable::signals::wake::NIL;
use crate::durable::storage::Storage;
use crate::durable::storage::gate::Gate;

/// The id of the deletion, and its deadline in two forms, of which the earlier counts:
///
/// - Milliseconds after this message's own deadline. A stalled link would make that too late.
/// - Microseconds since 1970. A wrong clock could make that too late.
type Body = (u64, u32, i64);

pub(crate) struct Deletion<'a> {
    pub(crate) name: &'a BirdName,
    pub(crate) species: SpeciesId,
    /// The random id of the request.
    pub(crate) request: u64,
    pub(crate) deadline: Time,
}

/// Announces a deletion, and waits at most `within` for the bird. Wakes and starts no bird.
pub(crate) async fn announce(
    plane: &Arc<DataPlane>,
    storage: &Storage,
    Deletion { name, species, request, deadline }: Deletion<'_>,
    within: Duration,
) -> Result<(), CallError> {
    let longer = deadline.since(plane.now() + within).as_millis();
    let at = storage.clocks.system_time().saturating_add(micros(deadline.since(plane.now())));
    let body: Body = (request, longer.try_into().unwrap_or(u32::MAX), at);
    let body = codec::encode_for("", &body)?.0.to_vec();
    let info = CallInfo::new(plane.me(), species, DELETING);
    plane.call_encoded(name.as_str(), info, &body, within).await
}

#[cold]
pub(crate) fn note(call: BoxedCall, gate: &Gate) {
    let storage = gate.storage();
    let noted = call.reply.plane.decode_own::<Body>(&call.body).map(|(request, longer, at)| {
        let deadline = call.info.deadline + Duration::from_millis(longer.into());
        let left = at.saturating_sub(storage.clocks.system_time()).try_into().unwrap_or(0);
        let deadline = deadline.min(storage.clocks.now() + Duration::from_micros(left));
        storage.deletions.add(gate.name(), request, deadline, storage.clocks.now());
        bytes::Bytes::from_static(NIL)
    });
    call.into_reply().send(noted);
}
