//! The type that a log's items have in this build, as far as it matters for a rollback.

use crate::codec;
use crate::versions::stranded_items::StrandedItems;
use crate::versions::way_back::WayBack;

#[derive(Clone, Copy)]
pub(crate) struct ItemType {
    version: u32,
    way_back: Option<WayBack>,
}

impl ItemType {
    pub(crate) fn of<T: 'static>() -> Self {
        Self { version: codec::own_version::<T>().unwrap_or(1), way_back: WayBack::of::<T>() }
    }

    /// Takes the log's last items with their positions, the last one first.
    pub(crate) fn note_stranded<'a>(
        self,
        mut items: impl Iterator<Item = (u64, &'a [u8])>,
        stranded: &mut StrandedItems,
    ) {
        if let Some(way_back) = self.way_back
            && let Some((position, _)) =
                items.find(|(_, item)| way_back.strands(codec::split_version(item).0))
        {
            stranded.note(way_back.version(), position);
        }
    }

    /// Whether an item of this version needs a flag, because this build or the one before it can't read it.
    pub(crate) fn flags(self, version: u32) -> bool {
        version > self.version || self.way_back.is_some_and(|way_back| way_back.strands(version))
    }
}
