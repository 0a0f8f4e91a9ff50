//! Computes the rows that a restore commits together with its bird.
//!
//! A write without them leaves a gap, and all queries of the view fail until the fill has closed that.

use std::sync::Arc;

use bytes::Bytes;
use flock_proto::BirdName;

use crate::base::collections::SortedSet;
use crate::cluster::delivery::DataPlane;
use crate::durable::format::copies::{Content, Part};
use crate::durable::format::key_space::KeySpace;
use crate::durable::storage::Storage;
use crate::durable::views::participant::{MAX_WEIGHT_PER_TURN, add_rows};
use crate::durable::views::recompute::Recompute;
use crate::durable::views::{backfill, left_out};
use crate::store::StoreError;
use crate::store::views::{Kept, RowChanges, StoredRow, ViewChanges};

/// How a restore changes a bird.
pub(crate) struct RestoredBird {
    pub(crate) name: BirdName,
    pub(crate) before: Content,
    pub(crate) after: Content,
    /// Whether the record was damaged, so that nothing is known of the bird's rows.
    pub(crate) was_damaged: bool,
}

impl RestoredBird {
    /// Leaves a view to its fill if it fails for the bird, or if its rows are too large for one commit.
    pub(crate) async fn view_changes(
        self,
        species: &str,
        plane: &Arc<DataPlane>,
        storage: &Arc<Storage>,
    ) -> Result<ViewChanges, StoreError> {
        let bird = Arc::new(self);
        let mut changes = ViewChanges::default();
        let mut kept = Vec::new();
        for view in storage.views.definitions_of(species) {
            let source =
                Recompute { view: view.clone(), plane: plane.clone(), storage: storage.clone() };
            let room = MAX_WEIGHT_PER_TURN.saturating_sub(changes.weight());
            let bird = bird.clone();
            let rows =
                Arc::new(source).on_job_thread(move |source| bird.rows(source, room)).await?;
            let Some(rows) = rows else { continue };
            kept.extend(view.maintained.ids());
            if rows.is_whole || !rows.sources.is_empty() {
                add_rows(&mut changes, &view.maintained, rows);
            }
        }
        changes.kept = Kept::Only(kept.into());
        Ok(changes)
    }

    /// `None` if they can't be computed, or weigh more than `room`.
    fn rows(&self, source: &Recompute, mut room: usize) -> Option<RowChanges> {
        let Self { name, before, after, was_damaged } = self;
        let lacks_rows =
            *was_damaged || left_out::flagged(source).iter().any(|flagged| flagged.bird == *name);
        let mut changes = RowChanges::default();
        let Some(space) = source.map() else {
            changes.is_whole = lacks_rows || before.state != after.state;
            if let Some(state) = after.state.clone().filter(|_| changes.is_whole) {
                let rows = source.view.rows_of_state(source.decoder(), name, state).ok()?;
                changes.sources.insert(Bytes::new(), rows);
            }
            return Some(changes);
        };
        if space.is_log() {
            // A restore changes no item.
            return (!lacks_rows).then_some(changes);
        }
        changes.is_whole = lacks_rows || before.entries.is_empty();
        let with_rows = if changes.is_whole { &Content::default() } else { before };
        for part in after.parts_unlike(with_rows) {
            let Part::Entry(key, value) = part else { continue };
            if KeySpace::split(&key).0 != *space {
                continue;
            }
            let rows = value
                .and_then(|value| source.view.rows_of_entry(&source.decoder(), name, &key, &value));
            let rows = rows.transpose().ok()?.unwrap_or_default();
            room = room.checked_sub(StoredRow::weigh(&rows))?;
            changes.sources.insert(key, rows);
        }
        Some(changes)
    }
}

/// The names of the views in use of which a write keeps no version up to date.
pub(crate) async fn left_to_fill(
    storage: &Storage,
    species: &str,
    kept: &Kept,
) -> Result<Vec<String>, StoreError> {
    let Some(views) = storage.store.views() else { return Ok(Vec::new()) };
    let all = views.list(&storage.flock).await?;
    let is_backfill = |name: &str| backfill::view_of(name).is_some();
    let is_kept = |name: &str| all.iter().any(|view| view.name == name && kept.contains(view.id));
    let in_use = all.iter().filter(|view| view.species == species && view.is_in_use());
    let names: SortedSet<_> = in_use.map(|view| view.name.clone()).collect();
    Ok(names.into_iter().filter(|name| !is_backfill(name) && !is_kept(name)).collect())
}
