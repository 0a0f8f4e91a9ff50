//! Shows what the store keeps about a bird, without waking it.

use std::sync::Arc;

use bytes::Bytes;
use flock_proto::{BirdName, NestId, SpeciesId};
use serde_json::{Value, json};
use tokio::sync::oneshot;

use crate::base::codec::as_json::{self, part};
use crate::base::collections::SortedMap;
use crate::base::documents::stored::{Kept, MapEntry};
use crate::cluster::delivery::DataPlane;
use crate::durable::format::key_space::{KeySpace, is_item};
use crate::durable::format::record::Record;
use crate::durable::jobs::operators as jobs;
use crate::durable::logs::operators as logs;
use crate::durable::outbox::operators as outbox;
use crate::durable::storage::Storage;
use crate::engine::flock::Flock;
use crate::ops::inspector::{DEADLINE, Inspector, Query};
use crate::store::{Row, Status, StoreError};

/// The largest encoded state that is shown. As JSON it still fits into an answer between nests.
pub(super) const MAX_STATE: usize = 256 << 10;

/// How many entries of a map, receivers in an outbox, and messages for each of them are shown.
const LISTED: usize = 20;
const LISTED_MAPS: usize = 32;

/// The largest encoded value of a map or a log that is shown.
pub(super) const MAX_VALUE: usize = 8 << 10;

/// `Ok(None)` if the store has no such bird. The error says why the store couldn't be read.
pub(super) type Lookup = Result<Option<Kept>, String>;

impl Inspector {
    /// Finds a nest that has this durable species, or any durable species for `None`. Prefers this
    /// nest.
    pub(super) fn durable_host(&self, species: Option<SpeciesId>) -> Option<NestId> {
        let view = self.flock.plane().view();
        let hosts = view.members().iter().filter(|member| {
            let mut durable = member.profile.durable.iter();
            durable.any(|&its| species.is_none_or(|species| its == species))
        });
        hosts.map(|member| member.id).min_by_key(|&id| id != view.me())
    }

    /// `with_state` says whether the client may see the state.
    pub(super) async fn stored(&self, name: &BirdName, with_state: bool) -> Lookup {
        let ask = async |nest| {
            let query = Query::Stored { name: name.clone(), with_state };
            let answer = self.ask::<Lookup>(nest, query).await;
            answer.map_err(|why| format!("a nest with the store {why}"))?
        };
        let Some(first) = self.durable_host(None) else { return Ok(None) };
        let Some(kept) = ask(first).await? else { return Ok(None) };
        // Only a nest that has the species knows whether it hides its state.
        match self.durable_host(Some(SpeciesId::of(&kept.species))) {
            Some(second) if second != first && with_state => ask(second).await,
            _ => Ok(Some(kept)),
        }
    }
}

pub(super) async fn read(flock: &Flock, name: BirdName, with_state: bool) -> Option<Lookup> {
    let (plane, (done, result)) = (flock.plane().clone(), oneshot::channel());
    let storage = flock.storage()?.clone();
    // In a task of its own, because an operation of the store must run to its end.
    flock.plane().side.thread.get()?.spawn(async move {
        let lookup = async {
            let row = storage.reads.load(&name).await.map_err(|error| error.to_string())?;
            let Some(row) = row.filter(|row| row.status != Status::Deleted) else {
                return Ok(None);
            };
            let withheld = why_withheld(&plane, &row.species, with_state);
            Kept::of(&storage, row, withheld).await.map(Some)
        };
        let _ = done.send(lookup.await);
    });
    let late = Ok(Err("the store didn't answer in time".to_owned()));
    tokio::time::timeout(DEADLINE * 4 / 5, result).await.unwrap_or(late).ok()
}

/// Why this nest doesn't show the values of a species. `with_state` says whether the client may see any.
pub(crate) fn why_withheld(
    plane: &DataPlane,
    species: &str,
    with_state: bool,
) -> Option<&'static str> {
    match plane.species(SpeciesId::of(species)) {
        _ if !with_state => Some("the nest that serves this has no token"),
        None => Some("no nest that is up has its species"),
        Some(species) => (!species.fields.shows_state).then_some("its species hides it"),
    }
}

impl Kept {
    async fn of(storage: &Arc<Storage>, row: Row, withheld: Option<&str>) -> Result<Self, String> {
        let Row { name, species, status, record, .. } = row;
        let mut kept = Self { species, stopped: status == Status::Stopped, ..Self::default() };
        let record = match Record::decode(&record) {
            Ok(record) => record,
            Err(why) => return Ok(Self { withheld: Some(why), ..kept }),
        };
        kept.outbox_messages = outbox::count(&record);
        kept.outbox = outbox::list(&record, LISTED, withheld.is_none());
        kept.jobs = jobs::list(&record);
        kept.state_bytes = record.state.as_ref().map_or(0, |state| state.value.len());
        kept.state_version = record.state.as_ref().map(|state| state.version);
        if let Some(why) = withheld {
            return Ok(Self { withheld: Some(why.to_owned()), ..kept });
        }
        let logs =
            logs::list(storage, &name, &record, room_for_each(logs::count(&record)), MAX_VALUE);
        kept.logs = logs.await.map_err(|error| error.to_string())?;
        match record.state.map(|state| as_json::of(&state.value, MAX_STATE)) {
            Some(Ok(state)) => kept.state = state,
            Some(Err(why)) => kept.withheld = Some(why),
            None => {}
        }
        if record.has_map {
            kept.add_maps(storage, &name).await.map_err(|error| error.to_string())?;
        }
        Ok(kept)
    }

    /// Reads the first entries of each map, and skips the rest of it.
    async fn add_maps(&mut self, storage: &Storage, name: &BirdName) -> Result<(), StoreError> {
        let (mut maps, mut after) = (SortedMap::<_, Vec<_>>::new(), Bytes::new());
        while maps.len() <= LISTED_MAPS {
            let read =
                storage.client.read(|store, flock| store.entries(flock, name, &after, LISTED + 1));
            let mut page = read.await?;
            page.retain(|(key, _)| !is_item(key));
            for entry in &page {
                maps.entry(KeySpace::split(&entry.0).0)
                    .or_default()
                    .push(entry_within(entry, MAX_VALUE));
            }
            let Some((last, _)) = page.get(LISTED) else { break };
            let space = KeySpace::split(last).0;
            let rest = space.ranges().into_iter().find(|range| range.contains(last));
            let is_full = maps.get(&space).is_some_and(|entries| entries.len() > LISTED);
            after = rest.filter(|_| is_full).map_or(last.clone(), |range| range.end);
        }
        let each = room_for_each(maps.len());
        self.more_entries =
            maps.len() > LISTED_MAPS || maps.values().any(|entries| entries.len() > each);
        self.entries = Some(
            maps.into_values()
                .take(LISTED_MAPS)
                .flat_map(|entries| entries.into_iter().take(each))
                .collect(),
        );
        Ok(())
    }
}

/// How many entries to show of each map or log. All of them together show up to about twice [`LISTED`].
fn room_for_each(count: usize) -> usize {
    LISTED.min(2 * LISTED / count.clamp(1, LISTED_MAPS))
}

pub(super) fn entry_within((key, value): &(Bytes, Bytes), limit: usize) -> Value {
    let (space, key) = KeySpace::split(key);
    let map = space.name().map(String::from);
    json!(MapEntry { key: part(&key, MAX_VALUE), value: part(value, limit), map })
}
