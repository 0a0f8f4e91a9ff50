//! Rewrites the stored rows that another build has written.
//!
//! Builds can share a view's id and rows although their rows differ. No value goes stale, because a row is replaced
//! whenever its source is written. But a row has only the columns and the fields of the build that wrote it.
//!
//! The store sees a backfill as a further view without rows. Its scan and its gaps track the birds that another build
//! has written, and its fill writes their rows into the real view. No query depends on it. There are two kinds:
//!
//! | name | for | shared by |
//! |---|---|---|
//! | `VIEW.columns` | a table with optional columns | all builds with the same columns |
//! | `VIEW.build` | a view with an [opaque](super::field::Field::is_opaque) field | the nests of one executable |
//!
//! The second kind waits while two executables run, and a flock may run two for good, such as one for each processor.
//! The first kind still fills the new columns of such a flock.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

use crate::base::runtime::bugs::{Bug, planted};
use crate::base::runtime::lock;
use crate::durable::views::column_change::ColumnChange;
use crate::durable::views::definition::OwnView;
use crate::durable::views::nest_views::MaintainedView;
use crate::durable::views::recompute::Recompute;
use crate::store::StoreError;
use crate::store::views::{ColumnType, Declaration, ListedView, ViewStore};

pub(super) const FILL_ANEW: &str = "To fill the table anew, raise `version` in `#[table]`";

/// The name of the backfill of a table's columns. The dot keeps it apart from the names of users' views.
pub(super) fn name_for_columns(table: &str) -> String {
    format!("{table}.columns")
}

fn name_for_build(view: &str) -> String {
    format!("{view}.build")
}

/// If this is the name of a backfill, returns the name of its view.
#[cfg(feature = "http")]
pub(crate) fn view_of(name: &str) -> Option<&str> {
    name.split_once('.').map(|(view, _)| view)
}

/// Returns the view's backfills in the form of views, so that `maintenance` declares and fills them like any other.
pub(super) fn of(view: &OwnView) -> impl Iterator<Item = OwnView> {
    let MaintainedView { declaration: own, backfill, build_backfill, .. } = &*view.maintained;
    let of_columns = backfill.map(|backfill| (backfill.id, name_for_columns(own.name)));
    let of_build = build_backfill.map(|id| (id, name_for_build(own.name)));
    of_columns.into_iter().chain(of_build).map(|(id, name)| {
        let declaration =
            Declaration { id, name: interned(name), extends: Vec::new(), ..own.clone() };
        let maintained =
            Arc::new(MaintainedView { declaration, ..MaintainedView::clone(&view.maintained) });
        OwnView { maintained, backfilled: Some(own.clone()), ..view.clone() }
    })
}

/// Whether this is a backfill of the kind `VIEW.build`.
pub(super) fn is_of_build(view: &OwnView) -> bool {
    view.maintained.build_backfill == Some(view.maintained.declaration.id)
}

/// Whether this is the backfill of the columns of a table that has never had an optional column.
pub(super) fn is_needless(view: &OwnView, all: &[ListedView]) -> bool {
    let own = &view.maintained.declaration;
    let backfill = view.maintained.backfill.filter(|backfill| backfill.id == own.id);
    backfill.is_some_and(|backfill| !backfill.has_optional_columns)
        && all.iter().all(|listed| listed.name != own.name)
}

/// Whether `listed` is the backfill of a build that has gone, and this build has none of that kind to replace it.
pub(super) fn is_abandoned(listed: &ListedView, view: &OwnView) -> bool {
    let MaintainedView { declaration: own, backfill, build_backfill, .. } = &*view.maintained;
    !listed.is_in_use()
        && (backfill.is_none() && listed.name == name_for_columns(own.name)
            || build_backfill.is_none() && listed.name == name_for_build(own.name))
}

/// Whether a backfill must not write yet. It waits for the end of its view's scan, and until the backfills of other
/// builds are removed: those of its own kind, and those with other columns.
///
/// Unlike a commit, a fill leaves no gaps in other views. So two fills that write the same view could overwrite each
/// other's columns, and neither would notice.
pub(super) fn must_wait(view: &OwnView, all: &[ListedView]) -> bool {
    let Some(target) = &view.backfilled else { return false };
    let names = [view.maintained.declaration.name, &name_for_columns(target.name)];
    let is_rival = |listed: &ListedView| {
        names.contains(&listed.name.as_str())
            && view.maintained.backfills().all(|own| own != listed.id)
    };
    let active = || all.iter().filter(|listed| listed.is_active);
    active().any(is_rival) && !planted(Bug::RivalBackfills)
        || !active().any(|listed| listed.id == target.id && listed.scanned_to.is_none())
}

/// Whether the view has rows of another build that this build's own backfill has yet to rewrite.
pub(super) async fn is_under_way(source: &Recompute) -> Result<bool, StoreError> {
    let Some(id) = source.view.maintained.build_backfill else { return Ok(false) };
    let progress = source.views()?.progress(&source.storage.flock, id).await?;
    Ok(progress.is_none_or(|progress| progress.missing > 0))
}

/// Whether the fill may write now. A backfill may not while it [must wait](must_wait), or while its view has a gap.
///
/// Call this after reading the bird's stamp or claiming its gap. A commit that leaves a gap in the view after this
/// call then makes the store refuse the write.
pub(super) async fn may_write(source: &Recompute) -> Result<bool, StoreError> {
    let Some(table) = source.rows_in() else { return Ok(true) };
    let views = source.views()?;
    let flock = &source.storage.flock;
    Ok(!must_wait(&source.view, &views.list(flock).await?)
        && views.gaps(flock, table, "", 1).await?.is_empty())
}

/// Whether the table has optional columns, and no build with exactly these columns has declared it yet.
pub(crate) fn is_new(table: &OwnView, all: &[ListedView]) -> bool {
    let backfill = table.maintained.backfill.filter(|backfill| backfill.has_optional_columns);
    backfill.is_some_and(|own| all.iter().all(|listed| listed.id != own.id))
}

/// Returns the reason if this build can't share the table's stored rows. A column that was renamed or has another type
/// would be `NULL` in them.
pub(crate) async fn obstacle(
    views: &dyn ViewStore,
    flock: &str,
    table: &OwnView,
) -> Result<Option<String>, StoreError> {
    if !table.is_table || !is_new(table, &views.list(flock).await?) {
        return Ok(None);
    }
    let Declaration { id, name, columns, .. } = table.maintained.declaration;
    let change = ColumnChange::new(views.columns(flock, id).await?, columns);
    let unfit = columns
        .iter()
        .find(|column| column.kind != ColumnType::Widened && change.widened.contains(&column.name));
    Ok(match change.retyped().or(unfit.map(|column| column.name)) {
        Some(column) => Some(format!(
            "the column `{column}` of the table {name} has another SQL type in the store. {FILL_ANEW}"
        )),
        None if change.gained.is_empty() || change.lost.is_empty() => None,
        None => change.describe().map(|difference| {
            format!(
                "the table {name} both gains and loses columns; {difference}. Keep a column's name with \
                 `#[table(name = old)]`, or remove and add in two releases. {FILL_ANEW}"
            )
        }),
    })
}

fn interned(name: String) -> &'static str {
    static NAMES: Mutex<BTreeSet<&str>> = Mutex::new(BTreeSet::new());
    let mut names = lock(&NAMES);
    let name = names.get(name.as_str()).copied().unwrap_or_else(|| name.leak());
    names.insert(name);
    name
}
