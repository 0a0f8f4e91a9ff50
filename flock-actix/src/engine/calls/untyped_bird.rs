//! Calls the bird of a decoded `BirdRecipient`, whose species this build may not even contain.

use std::sync::Arc;
use std::time::Duration;

use flock_proto::{BirdName, MessageId, SpeciesId};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::base::codec::Value;
use crate::base::error::CallError;
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::call_info::{CAST_LIFETIME, CallInfo};
use crate::cluster::delivery::payloads::DecodeAs;
use crate::cluster::delivery::pending_calls::DecodeAnswer;
use crate::cluster::delivery::send::Target;
use crate::engine::calls::callee::Callee;
use crate::engine::calls::deferred_casts::Deferral;
use crate::engine::calls::request::Reply;
use crate::engine::calls::underway::Attempt;
use crate::engine::calls::{interception, restriction};

/// How a `BirdRecipient` is sent and stored.
#[derive(Clone, Serialize, Deserialize)]
pub(super) enum BirdAddress {
    /// The hashes are those of the wire names. They are text, because a state may be exported as JSON.
    V1 { bird: BirdName, species: HexHash, message: HexHash, durable: bool },
}

#[derive(Clone, Copy, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub(super) struct HexHash(pub(super) u64);

impl From<HexHash> for String {
    fn from(hash: HexHash) -> Self {
        format!("{:016x}", hash.0)
    }
}

impl TryFrom<String> for HexHash {
    type Error = std::num::ParseIntError;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        u64::from_str_radix(&text, 16).map(Self)
    }
}

pub(crate) struct UntypedBird {
    pub(super) to: Target,
    pub(super) address: BirdAddress,
    callee: &'static Callee,
}

impl UntypedBird {
    pub(super) fn new(address: BirdAddress, home: Option<Arc<DataPlane>>) -> Self {
        let BirdAddress::V1 { bird, durable, .. } = &address;
        let callee = if *durable { &Callee::ANY_DURABLE } else { &Callee::NONE };
        Self { to: Target::new(bird.clone(), home), callee, address }
    }

    pub(super) fn try_call<R: Serialize + DeserializeOwned + Send + 'static>(
        &self,
        message: &dyn Value,
        deadline: Option<Duration>,
    ) -> Result<Reply<R>, CallError> {
        let plane = self.to.home().ok_or(CallError::Unbound)?;
        interception::admit_without_key()?;
        let body = plane.encode(self.to.name().as_str(), message)?;
        let within = deadline.unwrap_or(plane.settings.call_deadline);
        Ok(self.call_encoded(plane, &body.0, within, |plane, answer| {
            plane.decode(DecodeAs::OtherAnswer, answer)
        }))
    }

    pub(crate) fn call_encoded<R: Send + 'static>(
        &self,
        plane: &Arc<DataPlane>,
        body: &[u8],
        within: Duration,
        decode: DecodeAnswer<R>,
    ) -> Reply<R> {
        let attempt = Attempt {
            to: &self.to,
            callee: self.callee,
            info: self.info(plane),
            body,
            within,
            wait: false,
        };
        Reply::of_attempt(plane, attempt, decode)
    }

    pub(super) fn do_send(&self, message: &dyn Value) {
        let Some(plane) = self.to.home().filter(|_| !interception::refuses_cast()) else { return };
        let name = self.to.name();
        // The refusal ends the transaction from which this is sent.
        if self.callee.is_durable && restriction::refuse_plain_call(name).is_err() {
            return;
        }
        match plane.encode(name.as_str(), message) {
            Ok(body) => self.cast_encoded(plane, &body.0),
            Err(error) => plane.losses.fail_cast(name.as_str(), &error),
        }
    }

    pub(crate) fn cast_encoded(&self, plane: &Arc<DataPlane>, body: &[u8]) {
        let name = self.to.name().as_str();
        let envelope = plane.own_envelope(name, &self.info(plane), body, CAST_LIFETIME);
        plane.casts.note_sent();
        match Deferral::of_cast(self.to.hash()) {
            Some(deferral) => {
                let kept = deferral.keep(plane, &self.to, envelope, false);
                kept.unwrap_or_else(|no_room| plane.losses.lose(name, no_room));
            }
            None => plane.dispatch_or_fail(name, envelope),
        }
    }

    fn info(&self, plane: &DataPlane) -> CallInfo {
        let BirdAddress::V1 { species, message, .. } = self.address;
        let info = CallInfo::new(plane.me(), SpeciesId(species.0), MessageId(message.0));
        CallInfo { made: plane.hlc(), ..info }
    }
}
