//! The items of one log that don't fit the way back of their type.
//!
//! A bird reads only its newest items, so the log's head remembers the others. A log is trimmed from
//! its beginning, so the last such item of each version tells whether any is left.

use serde::{Deserialize, Serialize};

use crate::bird::way_back::{NamedVersion, WayBack};
use crate::codec;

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

/// The type that a log's items have in this build.
#[derive(Clone, Copy)]
pub(crate) struct ItemType {
    version: u32,
    way_back: Option<WayBack>,
}

impl StrandedItems {
    pub(crate) const NONE: Self = Self(Vec::new());

    pub(crate) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn versions(&self) -> impl Iterator<Item = NamedVersion> {
        self.0.iter().map(|it| NamedVersion { name: it.type_name.clone(), number: it.version })
    }

    /// Takes the log's last items with their positions, the last one first.
    pub(super) fn note<'a>(
        &mut self,
        item_type: ItemType,
        mut items: impl Iterator<Item = (u64, &'a [u8])>,
    ) {
        if let Some(way_back) = item_type.way_back
            && let Some((position, _)) =
                items.find(|(_, item)| way_back.strands(codec::split_version(item).0))
        {
            let NamedVersion { name, number } = way_back.version();
            self.0.retain(|it| it.version != number);
            self.0.push(LastItem { type_name: name, version: number, position });
        }
    }

    pub(super) fn trim_before(&mut self, position: u64) {
        self.0.retain(|it| it.position >= position);
    }
}

impl ItemType {
    pub(super) fn of<T: 'static>() -> Self {
        Self { version: codec::own_version::<T>().unwrap_or(1), way_back: WayBack::of::<T>() }
    }

    /// Whether an item of this version needs a flag, because this build or the one before it can't read it.
    pub(super) fn flags(self, version: u32) -> bool {
        version > self.version || self.way_back.is_some_and(|it| it.strands(version))
    }
}
