//! Finds the shape of a message that serde doesn't name: its tag and variants, or its required fields.
//!
//! For a type with `tag` or `flatten`, serde's derive passes `#[serde(rename)]` to no deserializer, and for `flatten` it
//! drops that name altogether. So only the shape shows that such a type was renamed.

use serde::de::DeserializeOwned;
use serde_json::{Map, Value, json};

const MAX_FIELDS: usize = 64;

/// Builds a message by adding each field that `M` misses, and returns the hash of what `M` has asked for. `None` if that
/// is too little to tell types apart: no variants, and fewer than two fields.
pub(super) fn of<M: DeserializeOwned>() -> Option<u64> {
    hash(&|fields| M::deserialize(fields).err().map(|error| error.to_string()))
}

/// `complaint` returns the error with which the type refuses these fields.
fn hash(complaint: &dyn Fn(&Map<String, Value>) -> Option<String>) -> Option<u64> {
    let mut fields = Map::new();
    let mut shape = String::new();
    let mut has_variants = false;
    let mut last = complaint(&fields);
    while let Some(field) = last.as_deref().and_then(missing_field).map(String::from)
        && !fields.contains_key(&field)
        && fields.len() < MAX_FIELDS
    {
        shape.extend([&field, "\n"]);
        for sample in samples() {
            fields.insert(field.clone(), sample);
            last = complaint(&fields);
            let Some(error) = last.as_deref() else { break };
            if missing_field(error).is_some() {
                break;
            }
            // This error lists all variants. Other errors may have names from Rust, which a rename changes.
            if error.starts_with("unknown variant ``") {
                shape.push_str(error);
                has_variants = true;
            }
        }
    }
    (has_variants || fields.len() >= 2).then(|| flock_proto::hash64(&shape))
}

fn missing_field(error: &str) -> Option<&str> {
    error.strip_prefix("missing field `")?.strip_suffix('`')
}

/// One of these fits most fields. The shape ends at the first field that takes none.
fn samples() -> [Value; 7] {
    let time = json!("2000-01-01T00:00:00Z");
    let uuid = json!("00000000-0000-0000-0000-000000000000");
    [json!(""), json!(1), json!(false), json!([]), time, uuid, json!({})]
}
