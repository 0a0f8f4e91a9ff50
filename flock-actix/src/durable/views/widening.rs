//! Lets a view reuse a version in the store if its row differs only by wider numbers.
//!
//! Rows and keys encode an integer in the same way whatever its type. So both builds write the same rows under the same
//! id, and no fill is needed. The difference shows only in SQL, where a `u64` has another column type than a `u32`, and
//! another key in the row's JSON. Such a column is [`ColumnType::Widened`], and is written under both keys.
//!
//! Each nest works this out from the store when it starts. `spelling` recognises the narrower version.

use crate::base::runtime::lock;
use crate::durable::views::backfill;
use crate::durable::views::column_change::ColumnChange;
use crate::durable::views::definition::{Definition, OwnView, ViewLocation, Widening};
use crate::durable::views::nest_views::{Backfill, NestViews, QueriedVersion};
use crate::durable::views::spelling::Fields;
use crate::store::views::{ColumnType, ListedView, ViewId, ViewStore};
use crate::store::{Store, StoreError};

/// Returns the views, adjusted so that they reuse the narrower versions in this store.
pub(crate) async fn fit(
    own: &[OwnView],
    store: &dyn Store,
    flock: &str,
) -> Result<Vec<OwnView>, StoreError> {
    let Some(views) = store.views().filter(|_| !own.is_empty()) else { return Ok(own.to_vec()) };
    let location = ViewLocation::new(flock, store);
    let listed = views.list(flock).await?;
    let mut fitted = Vec::new();
    for view in own {
        let mut definition = (view.define)();
        definition.widening = narrower_version(&definition, location, &listed).unwrap_or_default();
        let optional = optional_columns(&definition, location, views, &listed).await?;
        definition.widening.columns.extend(optional);
        fitted.push(if definition.widening == Widening::default() {
            view.clone()
        } else {
            definition.into_view(location).expect("the same definition has made `view`")
        });
    }
    Ok(fitted)
}

/// `None` if the store has the view's own version, or none that is only narrower.
fn narrower_version(
    view: &Definition,
    location: ViewLocation<'_>,
    listed: &[ListedView],
) -> Option<Widening> {
    let mut versions = versions_of(view.name, listed);
    if view.names_versions() || versions.contains(&view.id(location)) {
        return None;
    }
    let fields = if view.shares_rows(location) { Fields::Required } else { Fields::All };
    versions.sort_by_key(|id| listed.iter().any(|version| version.id == *id && version.is_shown));
    versions.into_iter().rev().find_map(|id| {
        let columns = view.find_narrower(fields, |shape| location.id_of(shape) == id)?;
        Some(Widening { id: Some(id), columns })
    })
}

/// Finds the widened ones among a table's optional columns. These need a search of their own, because they are no part
/// of the table's id.
async fn optional_columns(
    table: &Definition,
    location: ViewLocation<'_>,
    views: &dyn ViewStore,
    listed: &[ListedView],
) -> Result<Vec<&'static str>, StoreError> {
    let id = table.id(location);
    let may_have_one =
        table.backfill(location).is_some_and(|backfill| backfill.has_optional_columns)
            && table.columns.iter().any(|column| column.kind == ColumnType::Numeric);
    if !may_have_one || !versions_of(table.name, listed).contains(&id) {
        return Ok(Vec::new());
    }
    // Each row that has such a column has its narrow key, whichever build has written it.
    let mut columns =
        ColumnChange::new(views.columns(location.flock, id).await?, table.columns).widened;
    for (column, field) in table.columns.iter().zip(table.spelling.fields) {
        columns.retain(|name| *name != column.name || !field.has_128_bits());
    }
    // The table may have no such row yet. But each running build has declared a backfill, whose id includes a hash of
    // its optional columns.
    let mut backfills = versions_of(&backfill::name_for_columns(table.name), listed);
    backfills.retain(|other| table.backfill(location).is_some_and(|own| own.id != *other));
    if !backfills.is_empty() {
        let is_listed = |shape| backfills.contains(&Backfill::id_for(id, shape));
        columns.extend(table.find_narrower(Fields::All, is_listed).into_iter().flatten());
    }
    Ok(columns)
}

/// The active versions of the view with this name, the oldest first.
fn versions_of(name: &str, listed: &[ListedView]) -> Vec<ViewId> {
    let versions = listed.iter().filter(|version| version.is_active && version.name == name);
    versions.map(|version| version.id).collect()
}

/// Gives a view the version that an earlier query on this nest has found.
pub(super) fn as_queried(
    nest: &NestViews,
    mut view: Definition,
    location: ViewLocation<'_>,
) -> Definition {
    view.widening.id = lock(&nest.queried).get(&view.id(location)).and_then(|found| found.narrower);
    view
}

/// Looks for the version of a view as the program defines it. Returns whether there is one to query.
pub(super) fn find_for_queries(
    nest: &NestViews,
    view: &Definition,
    location: ViewLocation<'_>,
    listed: &[ListedView],
) -> bool {
    let own = view.id(location);
    let among = versions_of(view.name, listed);
    let last = lock(&nest.queried).get(&own).cloned().filter(|last| last.among == among);
    let narrower = match last {
        Some(last) => last.narrower,
        None => narrower_version(view, location, listed).and_then(|widening| widening.id),
    };
    let exists = among.contains(&narrower.unwrap_or(own));
    lock(&nest.queried).insert(own, QueriedVersion { among, narrower });
    exists
}
