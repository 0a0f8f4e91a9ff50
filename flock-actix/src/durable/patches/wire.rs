//! The message `flock.patch`. `docs/internals/wire.md` specifies it.

use flock_proto::MessageId;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::base::codec;
use crate::base::error::amounts::check_size;
use crate::durable::inbox::arguments::exact_json;

/// With a key, the bird applies the patch. As a fresh read, it only reports what would change.
pub(crate) const PATCH: MessageId = MessageId::of("flock.patch");

const MAX_BYTES: usize = 64 << 10;

/// The bird may have to decode its value once for each field.
const MAX_FIELDS: usize = 256;

const MAX_REASON: usize = 255;

/// A later version may add a condition, which this one must not ignore.
#[derive(Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Patch {
    /// JSON within a text, so that its numbers stay exact.
    pub(crate) changes: String,
    /// The key of a map's entry, as JSON or as a plain text. `None` for the state.
    pub(crate) entry: Option<String>,
    /// `None` for the map without a name.
    pub(crate) map: Option<String>,
    pub(crate) reason: String,
    /// The digest of an earlier report, which the differences must still have.
    pub(crate) expect: Option<String>,
    /// Another patch, which must change nothing. It is left out unless it is set, because stored keys have the
    /// fingerprint of that encoding.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) expect_values: Option<String>,
}

impl Patch {
    /// Checks all that needs no bird, and returns the message's payload.
    pub(crate) fn encode(&self) -> Result<Vec<u8>, String> {
        self.parse()?;
        codec::encode(self).map_err(|error| error.text().to_owned())
    }

    /// Returns the changes, and the expected values.
    pub(super) fn parse(&self) -> Result<(Value, Option<Value>), String> {
        if self.reason.trim().is_empty() {
            return Err("a patch needs a reason, such as the number of a ticket".into());
        }
        if self.map.is_some() && self.entry.is_none() {
            return Err("a patch of a map needs the key of an entry".into());
        }
        check_size("the reason", self.reason.len(), MAX_REASON)?;
        check_size("the entry's key", self.entry.as_ref().map_or(0, String::len), MAX_BYTES)?;
        let expected = self.expect_values.as_ref().map(|json| parse("the expectation", json));
        Ok((parse("the patch", &self.changes)?, expected.transpose()?))
    }
}

fn parse(what: &str, json: &str) -> Result<Value, String> {
    check_size(what, json.len(), MAX_BYTES)?;
    let json = exact_json(json).map_err(|why| format!("{what} isn't JSON: {why}"))?;
    match count_fields(&json) {
        ..=MAX_FIELDS => Ok(json),
        fields => Err(format!("{what} can have {MAX_FIELDS} fields, not {fields}; split it")),
    }
}

fn count_fields(json: &Value) -> usize {
    match json {
        Value::Object(fields) => fields.len() + fields.values().map(count_fields).sum::<usize>(),
        Value::Array(items) => items.iter().map(count_fields).sum(),
        _ => 0,
    }
}
