//! The views that a nest keeps up to date.

use std::sync::Arc;

use flock_proto::NestName;

use crate::Builder;
use crate::api::builder::store::with_retries;
use crate::base::error::StartError;
use crate::base::runtime::threads::Executors;
use crate::durable::views::continuation::{Continues, OUTDATED, OUTDATED_EXTENDS};
use crate::durable::views::definition::{OwnView, View, ViewLocation};
use crate::durable::views::maintenance::OwnViews;
use crate::durable::views::widening;
use crate::store::Store;

const MAX_VIEWS_OF_SPECIES: usize = 32;

/// # Views
impl Builder {
    /// Keeps a [view](crate::views) up to date with each commit of this nest, and backfills it if it is new. Call this
    /// on every nest that runs the view's species. A [table](crate::views::Table) comes with its species, and needs no
    /// call.
    pub fn view<V: View>(mut self) -> Self {
        self.views.push(V::definition);
        self
    }

    /// Checks the views, and declares them in the opened store.
    pub(super) async fn declare_views(
        &mut self,
        store: Option<Arc<dyn Store>>,
        executors: &Executors,
        nest: &NestName,
    ) -> Result<OwnViews, StartError> {
        let backfills =
            store.as_ref().is_none_or(|store| ViewLocation::new(&self.flock, &**store).backfills);
        let own = self.check_views(backfills)?;
        for view in &own {
            let why = match view.continues {
                Continues::Outdated => OUTDATED,
                _ if view.has_outdated_extends => OUTDATED_EXTENDS,
                _ => continue,
            };
            return Err(StartError::BadView {
                view: view.maintained.declaration.name,
                why: why.into(),
            });
        }
        let Some(first) = self.views.first() else { return Ok(OwnViews::new(own, nest)) };
        let store = store.ok_or_else(|| StartError::NoStore(first().species))?;
        let flock = self.flock.clone();
        let nest = nest.clone();
        let declared = async move {
            let fitted = with_retries(|| widening::fit(&own, &*store, &flock)).await?;
            let views = OwnViews::new(fitted, &nest);
            if let Some((view, why)) = with_retries(|| views.unfit_table(&*store, &flock)).await? {
                return Err(StartError::BadView { view, why });
            }
            with_retries(|| views.declare(&*store, &flock)).await?;
            Ok(views)
        };
        executors.at(None).spawn(declared).await.unwrap_or(Err(StartError::Closed))
    }

    pub(super) fn check_views(&self, backfills: bool) -> Result<Vec<OwnView>, StartError> {
        let mut all = Vec::<OwnView>::new();
        for definition in self.views.iter().map(|define| define()) {
            let (view, species) = (definition.name, definition.species);
            let bad = |why| StartError::BadView { view, why };
            let new = definition.at(ViewLocation { flock: &self.flock, backfills }).map_err(bad)?;
            let earlier = || all.iter().map(|view| &view.maintained.declaration);
            match earlier().find(|other| other.name == view) {
                Some(same) if *same == new.maintained.declaration => {}
                Some(_) => return Err(bad("another view has its name; rename one".into())),
                None if earlier().filter(|other| other.species == species).count()
                    == MAX_VIEWS_OF_SPECIES =>
                {
                    return Err(bad(format!("a species has at most {MAX_VIEWS_OF_SPECIES} views")));
                }
                None => all.push(new),
            }
        }
        Ok(all)
    }
}
