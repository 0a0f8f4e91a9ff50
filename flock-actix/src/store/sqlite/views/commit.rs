//! What a commit of birds does to views.

use rusqlite::Connection;

use crate::store::sqlite::failure::Failure;
use crate::store::sqlite::views::catalog;
use crate::store::sqlite::views::rows::Writer;
use crate::store::sqlite::{trash, triggers};
use crate::store::views::Sources;
use crate::store::views::sql::FORMAT;
use crate::store::{Status, Write};

/// Runs `commit`, which returns the accepted writes, and then changes the views in place of their triggers.
pub(in crate::store::sqlite) fn with_views(
    db: &Connection,
    flock: &str,
    writes: &[Write],
    commit: impl FnOnce() -> Result<Vec<bool>, Failure>,
) -> Result<Vec<bool>, Failure> {
    if catalog::format(db)? != Some(FORMAT) {
        return commit();
    }
    let has_triggers = triggers::are_on(db)?;
    let set_keeping = |is_keeping: bool| {
        if has_triggers {
            db.prepare_cached("UPDATE flock_view_format SET is_keeping = ?1")?.execute([is_keeping])
        } else {
            Ok(0)
        }
    };
    set_keeping(true)?;
    let accepted = commit()?;
    set_keeping(false)?;
    for view in catalog::list(db, flock)? {
        let mut rows = Writer::new(db, view.id)?;
        for (Write { row, changes, .. }, _) in
            writes.iter().zip(&accepted).filter(|(_, is_accepted)| **is_accepted)
        {
            match changes.views.rows.get(&view.id) {
                _ if row.status == Status::Deleted
                    && trash::has_any(db, flock, row.name.as_str())? =>
                {
                    rows.remove_all_but_items(&row.name)?;
                }
                _ if row.status == Status::Deleted => rows.whole(&row.name, &Sources::new())?,
                _ if !view.is_active || row.species != view.species => {}
                _ if !changes.views.kept.contains(view.id) => rows.gap(&row.name, None)?,
                Some(new) if new.is_whole => rows.whole(&row.name, &new.sources)?,
                Some(new) => new
                    .sources
                    .iter()
                    .try_for_each(|(source, new)| rows.source(&row.name, source, new))?,
                None => {}
            }
        }
    }
    Ok(accepted)
}
