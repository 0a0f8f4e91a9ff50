//! Computes the rows of stored birds, without hatching them.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use flock_proto::{BirdName, Shown};
use tokio::sync::oneshot;

use crate::base::codec::Supplied;
use crate::base::collections::btree_map;
use crate::base::runtime::job_threads;
use crate::base::runtime::panics::caught;
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::field_rules::Decoder;
use crate::durable::format::key_space::KeySpace;
use crate::durable::format::record::Record;
use crate::durable::storage::Storage;
use crate::durable::views::definition::OwnView;
use crate::durable::views::nest_views::{Input, Source};
use crate::engine::versions::OldState;
use crate::engine::versions::state::State;
use crate::store::views::{
    AFTER_ALL_SOURCES, Basis, BirdFill, Declaration, EntriesFill, Sources, StoredRow, ViewId,
    ViewStore,
};
use crate::store::{Bounds, LOG_KEYS, Preview, Row, Status, Store, StoreError, StoreErrorKind};

/// A bird within these bounds is read together with others.
const SMALL: Bounds = Bounds::new(256, 16 << 10);

/// One view, with what is needed to read its birds and to write their rows.
pub(super) struct Recompute {
    pub(super) view: OwnView,
    pub(super) plane: Arc<DataPlane>,
    pub(super) storage: Arc<Storage>,
}

impl Recompute {
    pub(super) fn declaration(&self) -> &Declaration {
        &self.view.maintained.declaration
    }

    /// The view that gets the rows, if this is a backfill.
    pub(super) fn rows_in(&self) -> Option<ViewId> {
        self.view.backfilled.as_ref().map(|table| table.id)
    }

    pub(super) fn views(&self) -> Result<&dyn ViewStore, StoreError> {
        views_of(&*self.storage.store)
    }

    pub(super) fn decoder(&self) -> Decoder {
        self.plane.decoder(self.view.decoders.rules)
    }

    pub(super) fn map(&self) -> Option<&KeySpace> {
        self.view.map()
    }

    pub(super) async fn previews(&self, names: &[BirdName]) -> Result<Vec<Preview>, StoreError> {
        let bounds = self.map().map_or(Bounds::new(0, SMALL.bytes), |_| SMALL);
        self.storage.store.preview(&self.storage.flock, names, bounds).await
    }

    /// Runs the user's code on a job thread, so that it blocks neither birds nor network links.
    pub(super) async fn on_job_thread<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&Self) -> T + Send + 'static,
    ) -> Result<T, StoreError> {
        let this = self.clone();
        let failed = |why| StoreError::new(StoreErrorKind::Unavailable, why);
        let (answer, answered) = oneshot::channel();
        let task = async move { _ = answer.send(work(&this)) };
        let _running = job_threads::spawn(self.storage.clocks.host(), task).map_err(failed)?;
        answered.await.map_err(|_| failed("making rows has panicked".into()))
    }

    /// All rows of a bird. `None` if the preview lacks something that they need.
    pub(super) fn bird(&self, preview: &Preview) -> Option<Result<Sources, String>> {
        let Row { name, species, status, record, .. } = &preview.row;
        if *status == Status::Deleted || species != self.declaration().species {
            return Some(Ok(Sources::new()));
        }
        let record = match (preview.omitted == 0).then(|| Record::decode(record))? {
            Ok(record) => record,
            Err(why) => return Some(Err(Shown(&why).to_string())),
        };
        let keys = self.keys(&record);
        Some(match (self.map(), record.state) {
            (None, Some(state)) => {
                let rows = self.view.rows_of_state(self.decoder(), name, state);
                rows.map(|rows| btree_map([(Bytes::new(), rows)]))
            }
            (Some(_), _) if !keys.is_empty() => {
                let rows = |(key, value): &(Bytes, Bytes)| {
                    let rows = self.view.rows_of_entry(&self.decoder(), name, key, value)?;
                    Some(rows.map(|rows| (key.clone(), rows)))
                };
                let own = preview.entries.as_ref()?.iter().filter(|(key, _)| keys.contains(key));
                own.filter_map(rows).collect::<Result<Vec<_>, _>>().map(btree_map)
            }
            _ => Ok(Sources::new()),
        })
    }

    /// The range of keys that has the view's entries or items. It excludes trimmed items that await removal.
    pub(super) fn keys(&self, record: &Record) -> Range<Bytes> {
        let keys = match self.map() {
            Some(log) if log.is_log() => {
                record.stored_log(log).map(|log| log.keys(log.head.positions()))
            }
            map => {
                map.filter(|_| record.has_map).map(|space| space.stored_key(&[])..LOG_KEYS.into())
            }
        };
        keys.unwrap_or_default()
    }

    /// Closes the gap of a bird that had no entries when it was read.
    ///
    /// A commit may add the first entry meanwhile, and the claim survives that. So this uses `fill_entries`, which
    /// keeps the rows of existing entries, while `fill` would remove them.
    pub(super) async fn fill_empty(&self, name: &BirdName, claim: i64) -> Result<bool, StoreError> {
        let part = EntriesFill {
            name: name.clone(),
            claim,
            next_claim: None,
            after: Bytes::new(),
            last: AFTER_ALL_SOURCES.into(),
            entries: Vec::new(),
            rows_in: self.rows_in(),
        };
        self.views()?.fill_entries(&self.storage.flock, self.declaration().id, &part).await
    }

    /// Writes the rows of one bird. Returns whether the store has accepted them.
    pub(super) async fn fill_one(
        &self,
        name: &BirdName,
        basis: Basis,
        rows: Result<Sources, String>,
    ) -> Result<bool, StoreError> {
        let bird = [BirdFill { name: name.clone(), basis, rows, rows_in: self.rows_in() }];
        let filled = self.views()?.fill(&self.storage.flock, self.declaration().id, &bird, None);
        Ok(filled.await?.accepted == [true])
    }
}

impl OwnView {
    /// The map or the log from which the rows are computed. `None` for a view of the state.
    pub(crate) fn map(&self) -> Option<&KeySpace> {
        match &self.maintained.source {
            Source::Entries(space) => Some(space),
            Source::State { .. } => None,
        }
    }

    pub(crate) fn rows_of_state(
        &self,
        decoder: Decoder,
        name: &BirdName,
        state: State,
    ) -> Result<Vec<StoredRow>, String> {
        guarded(|| {
            let state = (self.decoders.state)(OldState::new(state, decoder))?;
            self.maintained.rows(Input::of_state(name, &*state))
        })
    }

    /// For comparing the rows that two readings of a state give. `None` if the view fails.
    pub(crate) fn fields_of_rows(
        &self,
        decoder: Decoder,
        name: &BirdName,
        state: State,
    ) -> Option<Supplied> {
        let fields = guarded(|| {
            let state = (self.decoders.state)(OldState::new(state, decoder))?;
            let values = || {
                let rows = self.maintained.rows(Input::of_state(name, &*state));
                rows.map(|rows| rows.into_iter().map(|row| row.value).collect::<Vec<_>>())
            };
            Ok(Supplied::all_of(&values()?, &values()?))
        });
        fields.ok()
    }

    /// `None` if the entry belongs to another map.
    pub(crate) fn rows_of_entry(
        &self,
        decoder: &Decoder,
        name: &BirdName,
        source: &Bytes,
        value: &[u8],
    ) -> Option<Result<Vec<StoredRow>, String>> {
        let (space, key) = KeySpace::split(source);
        (self.map() == Some(&space)).then(|| {
            guarded(|| {
                let key = (self.decoders.key)(decoder, &key)?;
                let value = (self.decoders.value)(decoder, value)?;
                self.maintained.rows(Input { name, source, key: &*key, value: &*value })
            })
        })
    }
}

/// Catches the panic of an upgrade, and makes the error short and printable, so that a store takes it.
fn guarded<T>(make: impl FnOnce() -> Result<T, String>) -> Result<T, String> {
    let made = caught(make).unwrap_or_else(|panic| Err(format!("reading it {panic}")));
    made.map_err(|why| Shown(&why).to_string())
}

pub(super) fn views_of(store: &dyn Store) -> Result<&dyn ViewStore, StoreError> {
    let text = "the store keeps no views. Implement `Store::views`, or pass it on to the store that you wrap";
    store.views().ok_or_else(|| StoreError::new(StoreErrorKind::Misconfigured, text))
}
