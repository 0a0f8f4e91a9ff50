//! The type that a log's items have in this build, as far as it matters for a rollback.

use crate::base::codec;
use crate::engine::versions::downgrade::Downgrader;
use crate::engine::versions::stranded_items::StrandedItems;

#[derive(Clone, Copy)]
pub(crate) struct ItemType {
    version: u32,
    downgrader: Option<Downgrader>,
}

impl ItemType {
    pub(crate) fn of<T: 'static>() -> Self {
        Self { version: codec::own_version::<T>().unwrap_or(1), downgrader: Downgrader::of::<T>() }
    }

    /// Records the last of these items that is stranded, if any is. `items` has them with their positions, the newest
    /// first.
    pub(crate) fn note_stranded<'a>(
        self,
        mut items: impl Iterator<Item = (u64, &'a [u8])>,
        stranded: &mut StrandedItems,
    ) {
        if let Some(downgrader) = self.downgrader
            && let Some((position, _)) =
                items.find(|(_, item)| downgrader.strands(codec::split_version(item).0))
        {
            stranded.note(downgrader.version(), position);
        }
    }

    /// Whether an item of this version needs a flag, because this build or the one before it can't read it.
    pub(crate) fn needs_flag(self, version: u32) -> bool {
        version > self.version
            || self.downgrader.is_some_and(|downgrader| downgrader.strands(version))
    }
}
