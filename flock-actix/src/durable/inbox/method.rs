//! A method with `#[message(inbox)]`, without its types.

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::codec::{self, Format};

/// A method that has opted in.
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
    let mut json = serde_json::Deserializer::from_str(json);
    let mut unknown = None;
    let note = |path: serde_ignored::Path<'_>| _ = unknown.get_or_insert_with(|| path.to_string());
    let message = serde_ignored::deserialize::<_, _, M>(&mut json, note);
    // A misspelt name is the better explanation of a missing one.
    if let Some(path) = unknown {
        return Err(format!("unknown field `{path}`"));
    }
    let message = message.and_then(|it| json.end().map(|()| it)).map_err(|why| why.to_string())?;
    let encoded = codec::encode_for("", Format::Extended, &message);
    Ok(encoded.map_err(|why| why.text().to_owned())?.0.clone())
}
