//! The fields of a snapshot that this build doesn't know. The instance puts them into its own snapshots, so that a
//! build that knows them finds them again. `codec/unknown/merge.rs` says where a field can stay.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use flock_proto::Event;

use crate::base::codec::{Merged, Unknown, Value};
use crate::cluster::delivery::bird_entry::BirdEntry;
use crate::cluster::delivery::epoch::Loss;

pub(crate) struct ForeignFields {
    entry: Arc<BirdEntry>,
    /// `None` once all are lost.
    unknown: Option<Unknown>,
}

impl ForeignFields {
    pub(crate) const fn new(entry: Arc<BirdEntry>, unknown: Unknown) -> Self {
        Self { entry, unknown: Some(unknown) }
    }

    pub(crate) fn names(&self) -> BTreeSet<String> {
        self.unknown.as_ref().map(Unknown::names).unwrap_or_default()
    }

    /// Adds the fields to `encoded`, which is the encoding of `snapshot`, and reports those that have lost their place.
    pub(crate) fn add_to(
        &mut self,
        snapshot: &dyn Value,
        encoded: Bytes,
        is_readable: impl Fn(&Bytes) -> bool,
    ) -> Bytes {
        let Some(unknown) = self.unknown.take() else { return encoded };
        let mut merged = unknown.merge_into(snapshot, &encoded);
        // For example, a field may make an `untagged` enum take another variant.
        if merged.kept.as_ref().is_some_and(|kept| !is_readable(kept.payload())) {
            merged = unknown.all_lost();
        }
        let Merged { kept, lost } = merged;
        if let Some(field) = lost.first() {
            let why = format!(
                "its snapshot loses the field `{field}`, which this build doesn't know, because the value around that \
                 field has changed. If the species has removed it, add {field:?} to its `DROPPED_FIELDS`"
            );
            self.entry.home.nest.event(Event::StateLost { bird: self.entry.name.clone(), why });
            self.entry.begin_epoch(Some(Loss::Move));
        }
        self.unknown = kept;
        self.unknown.as_ref().map_or(encoded, |kept| kept.payload().clone())
    }
}
