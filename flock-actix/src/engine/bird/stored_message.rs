//! Reads a stored message as its bird would, but without the bird.

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::base::codec::{self, Loss, ValueSlot, filled};
use crate::cluster::delivery::field_rules::{Decoder, RejectedValue};
use crate::engine::versions::rollback::Reading;

pub(crate) type ReadMessage = fn(&Decoder, &[u8]) -> Result<Reading, String>;

pub(super) fn read_message<M: Serialize + DeserializeOwned>(
    decoder: &Decoder,
    bytes: &[u8],
) -> Result<Reading, String> {
    let mut slot = None::<M>;
    let loss = with_text(decoder.read_into(bytes, &mut slot))?;
    let message = filled(slot);
    codec::refuse_versions(&message)?;
    Ok(Reading::of_work(&message, bytes, loss))
}

fn with_text(loss: Result<Loss, RejectedValue>) -> Result<Loss, String> {
    loss.map_err(|why| why.to_string())
}

/// Encodes a message again, with the fields that it has in this build.
pub(super) fn rewrite_message<M: Serialize + DeserializeOwned>(payload: &[u8]) -> Option<Vec<u8>> {
    rewrite(payload, &mut None::<M>)
}

fn rewrite(payload: &[u8], slot: &mut dyn ValueSlot) -> Option<Vec<u8>> {
    codec::decode_into(payload, slot).ok()?;
    Some(codec::encode_for("", slot.value()?).ok()?.0.clone())
}
