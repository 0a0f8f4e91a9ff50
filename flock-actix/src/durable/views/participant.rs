//! Updates a bird's view rows as part of each turn. They are computed from the changes that the state, the maps and the
//! logs have prepared.
//!
//! An instance never reads its stored rows. So it replaces all rows of each state, entry or item that a turn has
//! written. It skips that only if a state's rows equal those that this instance wrote last. A table never skips,
//! because a backfill may since have added columns that this build lacks, and these would go stale.

use std::sync::Arc;

use bytes::Bytes;

use crate::base::collections::btree_map;
use crate::base::error::UNDONE;
use crate::base::error::amounts::Size;
use crate::base::runtime::bugs::{Bug, planted};
use crate::durable::format::key_space::KeySpace;
use crate::durable::logs::participant::Logs;
use crate::durable::turns::entries::Visit;
use crate::durable::turns::maps::Maps;
use crate::durable::turns::participant::{Committed, Participant, Turn, Unsealed};
use crate::durable::turns::state::StatePart;
use crate::durable::views::nest_views::{Digest, Input, MaintainedView, Source, SpeciesViews};
use crate::store::Changes;
use crate::store::views::{Kept, RowChanges, StoredRow, ViewChanges};

pub(super) const MAX_WEIGHT_PER_TURN: usize = 32 << 20;

/// Boxed, so that a bird without views pays for one pointer.
pub(crate) struct Views(Option<Box<InstanceViews>>);

struct InstanceViews {
    species: Arc<SpeciesViews>,
    digests: Box<[Digests]>,
    prepared: ViewChanges,
}

/// The digests of the rows that the state has in one view. `None` until the instance has made rows.
#[derive(Clone, Copy, Default)]
struct Digests {
    /// As of the last sealed turn.
    sealed: Option<Digest>,
    /// With the open turn.
    prepared: Option<Digest>,
}

/// Computes how one turn changes the rows of one view.
struct ViewUpdate<'a> {
    turn: Turn<'a>,
    view: &'a MaintainedView,
    /// The size of the rows that the turn has made so far, in all views.
    weight: &'a mut usize,
}

impl Views {
    pub(crate) fn kept(&self) -> Kept {
        self.0.as_ref().map_or(Kept::None, |open| open.species.kept.clone())
    }

    /// Takes the place of [`Participant::prepare`], after all others have prepared.
    pub(crate) fn prepare_from(
        &mut self,
        turn: Turn<'_>,
        state: &StatePart,
        maps: &Maps,
        logs: &Logs,
    ) -> Result<(), Unsealed> {
        let Some(open) = self.0.as_deref_mut().filter(|_| turn.has_changes) else {
            return Ok(());
        };
        if turn.deletes {
            open.prepared.erased = open.species.maps().map(|space| maps.sealed_len(space)).sum();
            return Ok(());
        }
        let mut weight = 0;
        let mut erased = 0;
        for (view, digests) in open.species.views.iter().zip(&mut open.digests) {
            let update = ViewUpdate { turn, view, weight: &mut weight };
            let rows = match &view.source {
                Source::State { version } => {
                    update.of_state(state, *version, &mut digests.prepared)
                }
                Source::Entries(space) if space.is_log() => update
                    .of_entries(space, |visit| logs.visit_pushed(space, visit).map(|()| false)),
                Source::Entries(space) => {
                    update.of_entries(space, |visit| maps.visit_prepared(space, visit))
                }
            };
            let rows = rows.map_err(|why| {
                let name = view.declaration.name;
                Unsealed::Unstorable(format!("the view {name} fails, and {UNDONE}: {why}"))
            })?;
            if let Source::Entries(space) = &view.source
                && rows.as_ref().is_some_and(|rows| rows.is_whole)
            {
                erased += maps.sealed_len(space);
            }
            rows.into_iter().for_each(|rows| add_rows(&mut open.prepared, view, rows));
        }
        open.prepared.erased = erased;
        Ok(())
    }
}

pub(super) fn add_rows(changes: &mut ViewChanges, view: &MaintainedView, rows: RowChanges) {
    // This removes the bird's gap in each backfill. A fill that has claimed the gap, and read an earlier state, then
    // can't overwrite the new rows.
    for backfill in view.backfills().filter(|_| rows.is_whole) {
        changes.rows.insert(backfill, RowChanges { is_whole: true, ..RowChanges::default() });
    }
    changes.rows.extend(view.declaration.extends.iter().map(|version| (*version, rows.clone())));
    changes.rows.insert(view.declaration.id, rows);
}

impl ViewUpdate<'_> {
    fn of_state(
        mut self,
        state: &StatePart,
        own: u32,
        digest: &mut Option<Digest>,
    ) -> Result<Option<RowChanges>, String> {
        let Some((value, version)) = state.prepared()? else { return Ok(None) };
        let input = Input::of_state(self.turn.gate.name(), &*value);
        let may_skip = self.view.backfill.is_none() || planted(Bug::StaleColumns);
        let Some(rows) = self.view.changed_rows(input, may_skip.then_some(digest))? else {
            return Ok(None);
        };
        if version != own {
            return Err(
                "it can't upgrade sleeping birds; move the state's version to `Versioned`".into()
            );
        }
        self.weigh(&rows)?;
        Ok(Some(RowChanges { is_whole: true, sources: btree_map([(Bytes::new(), rows)]) }))
    }

    /// `each` visits what the turn has written, and returns whether that replaces all entries.
    fn of_entries(
        mut self,
        space: &KeySpace,
        each: impl FnOnce(&mut Visit<'_>) -> Result<bool, String>,
    ) -> Result<Option<RowChanges>, String> {
        let mut changes = RowChanges::default();
        changes.is_whole = each(&mut |key, entry| {
            let name = self.turn.gate.name();
            let source = space.stored_key(key);
            let rows = entry
                .map(|(key, value)| self.view.rows(Input { name, source: &source, key, value }));
            let rows = rows.transpose()?.unwrap_or_default();
            self.weigh(&rows)?;
            if !(rows.is_empty() && planted(Bug::StaleRows)) {
                changes.sources.insert(source, rows);
            }
            Ok(())
        })?;
        Ok((changes.is_whole || !changes.sources.is_empty()).then_some(changes))
    }

    fn weigh(&mut self, rows: &[StoredRow]) -> Result<(), String> {
        *self.weight += StoredRow::weigh(rows);
        if *self.weight > MAX_WEIGHT_PER_TURN {
            return Err(format!(
                "one turn can change {} of rows; change less at a time",
                Size(MAX_WEIGHT_PER_TURN)
            ));
        }
        Ok(())
    }
}

impl Participant for Views {
    fn load(bird: &mut Committed) -> Self {
        Self(bird.views.take().map(|species| {
            let digests = vec![Digests::default(); species.views.len()].into();
            Box::new(InstanceViews { species, digests, prepared: ViewChanges::default() })
        }))
    }

    fn has_changes(&self) -> bool {
        false
    }

    fn seal(&mut self, _: Turn<'_>, changes: &mut Changes) {
        if let Some(open) = &mut self.0 {
            open.digests.iter_mut().for_each(|digests| digests.sealed = digests.prepared);
            changes.views = std::mem::take(&mut open.prepared);
        }
    }

    fn discard(&mut self) -> Result<(), String> {
        if let Some(open) = &mut self.0 {
            open.digests.iter_mut().for_each(|digests| digests.prepared = digests.sealed);
            open.prepared = ViewChanges::default();
        }
        Ok(())
    }
}
