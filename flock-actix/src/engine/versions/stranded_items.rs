//! The stranded items of one log: those that can't be downgraded to the previous version of their type.
//!
//! A bird reads only its newest items, so the log's head in the record must remember the older ones. It has only the
//! position of the last stranded item of each version. That is enough to tell whether any is left, because a log is
//! trimmed from its beginning.

use serde::{Deserialize, Serialize};

use crate::base::codec::NamedVersion;

/// Has at most one element for each version of the type.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct StrandedItems(Vec<LastItem>);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct LastItem {
    #[serde(rename = "type")]
    type_name: String,
    version: u32,
    position: u64,
}

impl StrandedItems {
    pub(crate) const NONE: Self = Self(Vec::new());

    pub(crate) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn versions(&self) -> impl Iterator<Item = NamedVersion> {
        self.0
            .iter()
            .map(|last| NamedVersion { name: last.type_name.clone(), number: last.version })
    }

    /// Notes the position of the last item with this version.
    pub(super) fn note(&mut self, NamedVersion { name, number }: NamedVersion, position: u64) {
        self.0.retain(|last| last.version != number);
        self.0.push(LastItem { type_name: name, version: number, position });
    }

    pub(crate) fn trim_before(&mut self, position: u64) {
        self.0.retain(|last| last.position >= position);
    }
}
