//! The stored fields that this build drops, although the program hasn't declared that.

use std::collections::BTreeSet;
use std::sync::Mutex;

use flock_proto::{BirdName, Shown};

use crate::base::collections::SortedMap;
use crate::base::runtime::lock;

const MAX_FIELDS: usize = 32;

/// The last bird that has dropped each field, by the wire name of its species and the name of the field.
#[derive(Debug, Default)]
pub(crate) struct DroppedFields(Mutex<SortedMap<&'static str, SortedMap<String, BirdName>>>);

impl DroppedFields {
    /// Notes the fields that a bird drops, and logs each of them once.
    pub(crate) fn note(&self, species: &'static str, bird: &BirdName, fields: &BTreeSet<String>) {
        for field in fields {
            let mut all = lock(&self.0);
            let known = all.entry(species).or_default();
            let has_room = known.len() < MAX_FIELDS || known.contains_key(field);
            if has_room && known.insert(field.clone(), bird.clone()).is_none() {
                drop(all);
                tracing::warn!(bird = %Shown(bird.as_str()), "{}", describe_drop(species, field, bird));
            }
        }
    }

    /// Each species and field, with the last bird.
    pub(crate) fn all(&self) -> Vec<(&'static str, String, BirdName)> {
        let all = lock(&self.0);
        let each = all.iter().flat_map(|(species, fields)| {
            fields.iter().map(|(field, bird)| (*species, field.clone(), bird.clone()))
        });
        each.collect()
    }
}

pub(crate) fn describe_drop(species: &str, field: &str, bird: &BirdName) -> String {
    format!(
        "birds of species {species}, such as {}, lose a stored field `{field}` that this build doesn't \
         know and can't keep in place. `flockctl copies` has the old values. Deploy a build that has the \
         field, or add {field:?} to the species' `DROPPED_FIELDS`",
        Shown(bird.as_str())
    )
}
