//! Compares JSON responses with released shapes, such as those in `cluster.json`.
//!
//! A shape has the structure of its response, with the name of a type in place of each value. A
//! field whose name ends with `?` may be null or absent. A response may have additional fields.

use std::collections::BTreeSet;

use serde_json::Value;

/// The released shapes, and which of their values no response has contained yet.
pub(crate) struct Shapes {
    released: Value,
    unseen: BTreeSet<String>,
}

impl Shapes {
    pub(crate) fn of(json: &str) -> Self {
        let released = serde_json::from_str(json).expect("valid JSON");
        let mut unseen = BTreeSet::new();
        leaves(&released, "", &mut unseen);
        Self { released, unseen }
    }

    /// Checks a response against the shape of this name.
    ///
    /// # Panics
    /// If a released field is missing or has another type.
    pub(crate) fn check(&mut self, name: &str, response: &Value) {
        compare(&self.released[name], response, &format!("/{name}"), &mut self.unseen);
    }

    /// The paths of the values that were null, absent or in an empty list in all responses.
    pub(crate) fn unseen(&self) -> impl Iterator<Item = &str> {
        self.unseen.iter().map(String::as_str)
    }
}

fn leaves(shape: &Value, path: &str, all: &mut BTreeSet<String>) {
    match shape {
        Value::Object(fields) => {
            fields.iter().for_each(|(key, shape)| leaves(shape, &format!("{path}/{key}"), all));
        }
        Value::Array(item) => leaves(&item[0], path, all),
        _ => drop(all.insert(path.to_owned())),
    }
}

fn compare(shape: &Value, value: &Value, path: &str, unseen: &mut BTreeSet<String>) {
    match (shape, value) {
        (Value::Object(fields), Value::Object(_)) => {
            for (key, shape) in fields {
                let field = &value[key.trim_end_matches('?')];
                if !(key.ends_with('?') && field.is_null()) {
                    compare(shape, field, &format!("{path}/{key}"), unseen);
                }
            }
        }
        (Value::Array(item), Value::Array(items)) => {
            items.iter().for_each(|value| compare(&item[0], value, path, unseen));
        }
        (_, Value::String(_)) if shape == "string" => drop(unseen.remove(path)),
        (_, Value::Number(_)) if shape == "number" => drop(unseen.remove(path)),
        (_, Value::Bool(_)) if shape == "boolean" => drop(unseen.remove(path)),
        _ => panic!("{path} was released as {shape}, but is {value}"),
    }
}
