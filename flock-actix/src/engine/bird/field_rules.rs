//! Applies a species' rules for dropped and renamed fields to what is sent to and from its birds.

use std::sync::Arc;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::base::codec::filled;
use crate::base::error::CallError;
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::builds::unread::Method;
use crate::cluster::delivery::call_info::CallInfo;
use crate::cluster::delivery::field_rules::FieldRules;
use crate::engine::bird::{Bird, Hears, Wire};
use crate::engine::versions::versioned;

pub(crate) const fn of<B: Bird>() -> FieldRules {
    FieldRules {
        species: B::SPECIES,
        refuses_renames: B::REFUSES_RENAMES,
        dropped: B::DROPPED_FIELDS,
        shows_state: B::SHOWS_STATE,
    }
}

#[inline(always)]
pub(crate) fn decode_message<B: Hears<M>, M: Wire>(
    plane: &Arc<DataPlane>,
    bytes: &[u8],
    call: Option<&CallInfo>,
) -> Result<M, CallError> {
    let mut slot = None::<M>;
    let method = &const { Method { rules: of::<B>(), id: B::ID, name: B::NAME } };
    match plane.decode_message(method, bytes, call, &mut slot) {
        Ok(()) => Ok(filled(slot)),
        Err(error) => Err(error),
    }
}

pub(crate) fn decode_answer<B: Bird, R: Serialize + DeserializeOwned>(
    plane: &Arc<DataPlane>,
    bytes: &[u8],
) -> Result<R, CallError> {
    let refusal = "the call has taken effect, but its answer is refused";
    plane.decode_by(&const { of::<B>() }, refusal, bytes)
}

/// The error is the reason why the bird doesn't hatch.
pub(crate) fn decode_args<B: Bird>(
    plane: &Arc<DataPlane>,
    bytes: &[u8],
) -> Result<B::Args, String> {
    let args = versioned::decode(&plane.decoder(of::<B>()), bytes);
    args.map(|(args, _)| args)
        .map_err(|why| format!("its arguments are {}", CallError::NotDecodable(why.to_string())))
}
