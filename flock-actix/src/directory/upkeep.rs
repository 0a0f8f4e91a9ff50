//! Troubles of the store that fail no call, and so would go unnoticed.

use flock_proto::Shown;

use crate::error::advice::Advice;
use crate::store::StoreError;

#[derive(Debug, Default)]
pub(crate) struct Upkeep {
    renewal: Trouble,
    expiry: Trouble,
    warning: Trouble,
    /// Whether the last renewal has found the store away. The commits that wait report that.
    is_away: bool,
    has_expiry_failed: bool,
}

impl Upkeep {
    /// A sentence for each trouble that lasts.
    pub(crate) fn troubles(&self) -> Vec<Advice> {
        [&self.renewal, &self.expiry, &self.warning]
            .iter()
            .filter_map(|trouble| trouble.0.clone())
            .collect()
    }

    pub(super) fn on_renewal(&mut self, error: Option<&StoreError>) {
        self.is_away = error.is_some_and(StoreError::may_pass);
        self.renewal.set(error.filter(|_| !self.is_away).map(|error| {
            Advice::with_error(
                "this nest can't renew its row, so new nests may not find it. Check its rights in \
                 the database.",
                error,
            )
        }));
    }

    /// An error that may pass counts only the second time in a row.
    pub(super) fn on_expiry(&mut self, error: Option<&StoreError>) {
        let error = error.filter(|_| !self.is_away);
        let is_repeated = std::mem::replace(&mut self.has_expiry_failed, error.is_some());
        self.expiry.set(error.filter(|error| is_repeated || !error.may_pass()).map(|error| {
            Advice::with_error(
                "expiry fails, so old receipts and deletion markers pile up. Check the nest's \
                 rights and the database's time limits.",
                error,
            )
        }));
    }

    pub(super) fn on_warning(&mut self, warning: Option<String>) {
        self.warning.set(warning.map(Advice::new));
    }
}

/// Logs its beginning and its end.
#[derive(Debug, Default)]
struct Trouble(Option<Advice>);

impl Trouble {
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
