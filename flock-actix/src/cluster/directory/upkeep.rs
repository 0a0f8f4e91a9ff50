//! Problems with the store's background maintenance. They fail no call, and so would go unnoticed.

use flock_proto::Shown;

use crate::base::error::advice::Advice;
use crate::cluster::directory::other_versions::describe;
use crate::store::{NestRow, StoreError};

#[derive(Debug, Default)]
pub(crate) struct Upkeep {
    renewal: Problem,
    expiry: Problem,
    warning: Problem,
    other_version: Problem,
    /// Whether the last renewal has found the store unavailable. The commits that wait report that.
    is_unavailable: bool,
    has_expiry_failed: bool,
}

impl Upkeep {
    /// A sentence for each current problem.
    pub(crate) fn problems(&self) -> Vec<Advice> {
        [&self.renewal, &self.expiry, &self.warning, &self.other_version]
            .iter()
            .filter_map(|problem| problem.0.clone())
            .collect()
    }

    pub(super) fn on_renewal(&mut self, error: Option<&StoreError>) {
        self.is_unavailable = error.is_some_and(StoreError::is_transient);
        self.renewal.set(error.filter(|_| !self.is_unavailable).map(|error| {
            Advice::with_error(
                "this nest can't renew its row, so new nests may not find it. Check its rights in \
                 the database.",
                error,
            )
        }));
    }

    /// A transient error counts only the second time in a row.
    pub(super) fn on_expiry(&mut self, error: Option<&StoreError>) {
        let error = error.filter(|_| !self.is_unavailable);
        let is_repeated = std::mem::replace(&mut self.has_expiry_failed, error.is_some());
        self.expiry.set(error.filter(|error| is_repeated || !error.is_transient()).map(|error| {
            Advice::with_error(
                "expiry fails, so old receipts and deletion markers pile up. Check the nest's \
                 rights and the database's time limits.",
                error,
            )
        }));
    }

    pub(super) fn on_other_version(&mut self, running: Option<&NestRow>) {
        let advice = |(nest, why)| Advice::new(format!("{nest} mustn't run; {why}"));
        self.other_version.set(running.map(describe).map(advice));
    }

    pub(super) fn on_warning(&mut self, warning: Option<String>) {
        self.warning.set(warning.map(Advice::new));
    }
}

/// A problem that may be present or not. It is logged when it begins and when it ends.
#[derive(Debug, Default)]
struct Problem(Option<Advice>);

impl Problem {
    fn set(&mut self, now: Option<Advice>) {
        match (&self.0, &now) {
            (None, Some(why)) => {
                tracing::warn!("the store needs attention, because {}", Shown(&why.to_string()))
            }
            (Some(why), None) => tracing::info!("no longer reported: {}", Shown(&why.to_string())),
            _ => {}
        }
        self.0 = now;
    }
}
