//! A method with `#[message(inbox)]`, without its types.

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::base::codec;
use crate::durable::inbox::arguments;

/// A method that the inbox may call.
#[derive(Clone, Copy)]
pub(crate) struct InboxMethod {
    /// The name of its function.
    pub(super) name: &'static str,
    /// Turns JSON into the encoded message.
    pub(super) encode: fn(&str) -> Result<Vec<u8>, String>,
}

impl InboxMethod {
    pub(crate) const fn of<M: Serialize + DeserializeOwned>(name: &'static str) -> Self {
        Self { name, encode: encode::<M> }
    }
}

fn encode<M: Serialize + DeserializeOwned>(json: &str) -> Result<Vec<u8>, String> {
    let message = arguments::read::<M>(json)?;
    let encoded = codec::encode_for("", &message);
    Ok(encoded.map_err(|why| why.text().to_owned())?.0.clone())
}
