//! Makes the rows of each view that the store lacks. After the deploy, one bird for which a view fails
//! would fail all its queries.

use bytes::Bytes;
use flock_proto::BirdName;

use crate::check::reader::Build;
use crate::check::views::{ViewReport, ViewVerdict};
use crate::delivery::field_rules::Decoder;
use crate::durable::format::record::Record;
use crate::durable::views::definition::OwnView;
use crate::store::views::ListedView;
use crate::store::{Row, Status};

#[derive(Default)]
pub(super) struct NewViews<'a>(Vec<Trial<'a>>);

struct Trial<'a> {
    view: &'a OwnView,
    decoder: &'a Decoder,
    /// The first bird for which the view fails, and why.
    failure: Option<(BirdName, String)>,
}

impl<'a> NewViews<'a> {
    pub(super) fn new(build: &'a Build, listed: &[ListedView]) -> Self {
        let trials = build.views.iter().filter_map(|view| {
            let own = &view.kept.declaration;
            let decoder = &build.reader(own.species)?.decoder;
            let is_stored = listed.iter().any(|it| it.id == own.id && it.is_active);
            (!is_stored).then_some(Trial { view, decoder, failure: None })
        });
        Self(trials.collect())
    }

    pub(super) fn row(&mut self, row: &Row) {
        self.try_each(row, |Trial { view, decoder, .. }| {
            // The check reports a damaged record by itself.
            let state = Record::decode(&row.record).ok()?.state.filter(|_| view.map().is_none())?;
            view.rows_of_state(Decoder::clone(decoder), &row.name, state).err()
        });
    }

    pub(super) fn entry(&mut self, row: &Row, key: &Bytes, value: &[u8]) {
        self.try_each(row, |it| it.view.rows_of_entry(it.decoder, &row.name, key, value)?.err());
    }

    fn try_each(&mut self, row: &Row, error: impl Fn(&Trial<'_>) -> Option<String>) {
        for trial in self.0.iter_mut().filter(|it| it.failure.is_none()) {
            if row.species == trial.view.kept.declaration.species && row.status != Status::Deleted {
                trial.failure = error(trial).map(|why| (row.name.clone(), why));
            }
        }
    }

    pub(super) fn refuse_failed(self, reports: &mut [ViewReport]) {
        for Trial { view, failure, .. } in self.0 {
            let report = reports.iter_mut().find(|it| it.name == view.kept.declaration.name);
            if let (Some(report), Some((bird, why))) = (report, failure) {
                report.verdict = ViewVerdict::Refused;
                report.why = format!("it fails for {bird}: {why}");
            }
        }
    }
}
