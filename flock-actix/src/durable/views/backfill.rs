//! Gives the stored rows of a table the optional columns of this build.
//!
//! Builds that differ only in such columns share the table's id and rows. No column goes stale, because a
//! table replaces its rows with each write of their source. But a row lacks the columns that its writer lacks.
//!
//! So each set of columns has a *backfill*: a view without rows, whose scan and gaps tell which birds another
//! build has written. Its fill writes into the table. No query depends on it.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

use crate::durable::views::column_change::ColumnChange;
use crate::durable::views::definition::OwnView;
use crate::durable::views::kept::KeptView;
use crate::durable::views::recompute::Recompute;
use crate::runtime::bugs::{Bug, planted};
use crate::runtime::lock;
use crate::store::StoreError;
use crate::store::views::{ColumnType, Declaration, ListedView, ViewStore};

pub(super) const FILL_ANEW: &str = "To fill the table anew, raise `version` in `#[table]`";

/// The name of a table's backfill. The dot keeps it apart from the names of users' views.
pub(crate) fn name_for(table: &str) -> String {
    format!("{table}.columns")
}

/// The backfill of a table, as a view for the upkeep.
pub(super) fn of(table: &OwnView) -> Option<OwnView> {
    let own = &table.kept.declaration;
    let declaration = Declaration {
        id: table.kept.backfill?.id,
        name: interned(name_for(own.name)),
        extends: Vec::new(),
        ..own.clone()
    };
    let kept = Arc::new(KeptView { declaration, ..KeptView::clone(&table.kept) });
    Some(OwnView { kept, backfilled: Some(own.clone()), ..table.clone() })
}

/// Whether this is the backfill of a table that has never had an optional column.
pub(super) fn is_needless(view: &OwnView, all: &[ListedView]) -> bool {
    view.backfilled.is_some()
        && view.kept.backfill.is_some_and(|backfill| !backfill.has_optional_columns)
        && all.iter().all(|listed| listed.name != view.kept.declaration.name)
}

/// A fill leaves no gaps in other views. So a backfill waits while another build's fill could undo its work,
/// and until each backfill whose work it would undo is removed.
pub(super) fn must_wait(view: &OwnView, all: &[ListedView]) -> bool {
    let Some(table) = &view.backfilled else { return false };
    let own = &view.kept.declaration;
    let active = || all.iter().filter(|listed| listed.is_active);
    let has_rival = active().any(|listed| listed.name == own.name && listed.id != own.id);
    has_rival && !planted(Bug::RivalBackfills)
        || !active().any(|listed| listed.id == table.id && listed.scanned_to.is_none())
}

/// Call this after taking a fill's basis. A later gap in the table then makes that basis fail.
pub(super) async fn may_write(source: &Recompute) -> Result<bool, StoreError> {
    let Some(table) = source.rows_in() else { return Ok(true) };
    let views = source.views()?;
    let flock = &source.storage.flock;
    Ok(!must_wait(&source.view, &views.list(flock).await?)
        && views.gaps(flock, table, "", 1).await?.is_empty())
}

/// Whether the table has optional columns, and the store knows of no build with just these.
pub(crate) fn is_new(table: &OwnView, all: &[ListedView]) -> bool {
    let backfill = table.kept.backfill.filter(|backfill| backfill.has_optional_columns);
    backfill.is_some_and(|own| all.iter().all(|listed| listed.id != own.id))
}

/// Why this build can't share the table's rows. A column with another type or name would be `NULL` in them.
pub(crate) async fn obstacle(
    views: &dyn ViewStore,
    flock: &str,
    table: &OwnView,
) -> Result<Option<String>, StoreError> {
    if !table.is_table || !is_new(table, &views.list(flock).await?) {
        return Ok(None);
    }
    let Declaration { id, name, columns, .. } = table.kept.declaration;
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
