//! The metrics of this nest's views.

use std::fmt;
use std::sync::Arc;

use crate::delivery::DataPlane;
use crate::durable::storage::Storage;
use crate::durable::views::operators;
use crate::monitor::metrics::writer::Writer;

pub(super) fn write(
    out: &mut Writer<'_>,
    plane: &DataPlane,
    storage: &Arc<Storage>,
) -> fmt::Result {
    let views = &storage.views;
    // For the next scrape, so that none waits for the store.
    if views.declarations().next().is_some() {
        operators::renew(plane, storage);
    }
    let (progress, troubles) = (views.progress.last().unwrap_or_default(), views.troubles());
    let missing = |id| progress.get(&id).map(|it| it.missing.cast_signed());
    let rows = views.declarations().filter_map(|it| Some(([it.name], missing(it.id)?)));
    out.gauges("view_missing_birds", "Birds that a view lacks.", ["view"], rows)?;
    let count = |name: &str| troubles.iter().filter(|(view, _)| *view == name).count();
    let rows = views.declarations().map(|it| ([it.name], count(it.name)));
    out.gauges("view_problems", "Reasons why a view needs attention.", ["view"], rows)
}
