//! Shows what a patch changes, field by field.

use std::collections::BTreeSet;

use serde_json::Value;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::base::documents::patches::{Difference, Report};

/// A longer value is cut after this many characters of JSON.
const MAX_SHOWN: usize = 400;

/// `place` names the whole value.
pub(super) fn report(place: &str, now: &Value, patched: &Value, patch: &Value) -> Report {
    let mut all = Vec::new();
    compare(&mut all, place, [now, patched], patch);
    let digest = all.iter().fold(0, |digest, Difference { place, now, .. }| {
        xxh3_64_with_seed(format!("{place}={now}").as_bytes(), digest)
    });
    let shorten = |Difference { place, now, patched }| Difference {
        place,
        now: cut(now),
        patched: cut(patched),
    };
    let differences = all.into_iter().map(shorten).collect();
    Report { differences, digest: format!("{digest:x}"), undo: None }
}

fn compare(all: &mut Vec<Difference>, place: &str, values: [&Value; 2], patch: &Value) {
    match (values, patch) {
        ([now, patched], _) if now == patched => {}
        ([Value::Object(now), Value::Object(patched)], Value::Object(fields)) => {
            for name in now.keys().chain(patched.keys()).collect::<BTreeSet<_>>() {
                let values = [now.get(name), patched.get(name)];
                // A field that the patch doesn't name can come or go with an enum's variant. If it only looks
                // different, it has a `HashSet`, which has got another order.
                if fields.contains_key(name) || values.contains(&None) {
                    let values = values.map(|value| value.unwrap_or(&Value::Null));
                    compare(all, &format!("{place}.{name}"), values, &patch[name]);
                }
            }
        }
        ([now, patched], _) => {
            all.push(Difference {
                place: place.into(),
                now: now.clone(),
                patched: patched.clone(),
            });
        }
    }
}

fn cut(value: Value) -> Value {
    let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    match text.char_indices().nth(MAX_SHOWN) {
        Some((end, _)) => format!("{}…", &text[..end]).into(),
        None => value,
    }
}
