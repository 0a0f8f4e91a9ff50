//! Reaches a member that is a bird by its name, wherever it is. These messages start no bird that was stopped.
//!
//! Any thread may send them, so they all take one lane.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use flock_proto::{BirdName, MessageId, SpeciesId};

use crate::base::error::CallError;
use crate::base::runtime::threads::in_router_lane;
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::call_info::{CAST_LIFETIME, CHIRP, CallInfo};
use crate::cluster::delivery::recipients::groups::wire::BirdMethod;

/// MessagePack's nil.
const EMPTY_MESSAGE: &[u8] = b"\xc0";

impl BirdMethod {
    pub(crate) fn cast(self, plane: &Arc<DataPlane>, bird: &BirdName, message: &[u8]) {
        let cast = plane.own_envelope(bird.as_str(), &self.info(plane), message, CAST_LIFETIME);
        in_router_lane(|| plane.dispatch_or_fail(bird.as_str(), cast));
    }

    /// Sends the call at once.
    pub(crate) fn call(
        self,
        plane: &Arc<DataPlane>,
        bird: &BirdName,
        message: &[u8],
        within: Duration,
    ) -> impl Future<Output = Result<Bytes, CallError>> + Send + use<> {
        let as_it_is = |_: &_, answer: &[u8]| Ok(Bytes::copy_from_slice(answer));
        in_router_lane(|| {
            plane.call_decoding(bird.as_str(), self.info(plane), message, within, as_it_is)
        })
    }

    /// The answer shows that an instance has started, and has taken the earlier messages.
    pub(super) async fn chirp(
        self,
        plane: &Arc<DataPlane>,
        bird: &BirdName,
        within: Duration,
    ) -> Result<(), CallError> {
        Self { message: CHIRP.0, ..self }.call(plane, bird, EMPTY_MESSAGE, within).await.map(drop)
    }

    fn info(self, plane: &DataPlane) -> CallInfo {
        CallInfo::new(plane.me(), SpeciesId(self.species), MessageId(self.message))
    }
}
