//! Shows what the store keeps about a bird, without waking it.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use flock_proto::{BirdName, NestId, SpeciesId};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::sync::oneshot;

use crate::codec::as_json;
use crate::delivery::DataPlane;
use crate::durable::format::key_space::{KeySpace, is_item};
use crate::durable::format::record::Record;
use crate::durable::jobs::stored::{Stage, StoredJob, type_name};
use crate::durable::logs::items;
use crate::durable::logs::stored::position_of;
use crate::durable::outbox::stored::Outbox;
use crate::durable::storage::Storage;
use crate::durable::storage::outage::Operation;
use crate::flock::Flock;
use crate::inspector::{DEADLINE, Inspector, Query};
use crate::store::{Row, Status, StoreError};

/// The largest encoded state that is shown. As JSON it still fits into an answer between nests.
pub(super) const MAX_STATE: usize = 256 << 10;

/// How many entries of a map, receivers in an outbox, and messages for each of them are shown.
const LISTED: usize = 20;
const LISTED_MAPS: usize = 32;

/// The largest encoded value of a map, and the largest message, that are shown.
pub(super) const MAX_VALUE: usize = 8 << 10;
const MAX_MESSAGE: usize = 1 << 10;

/// What the store keeps under one name.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Kept {
    pub(super) species: String,
    pub(super) stopped: bool,
    state_bytes: usize,
    state_version: Option<u32>,
    state: Value,
    /// The first entries of each map. `None` if there is no map, or if it isn't shown.
    entries: Option<Vec<Value>>,
    more_entries: bool,
    /// Each log with its length and its newest items.
    logs: Vec<Value>,
    /// Why the state or the map isn't shown.
    withheld: Option<String>,
    outbox_messages: usize,
    outbox: Vec<Value>,
    jobs: Vec<Value>,
}

/// `Ok(None)` if the store has no such bird. The error says why the store couldn't be read.
pub(super) type Lookup = Result<Option<Kept>, String>;

impl Inspector {
    /// Finds a nest that has this durable species, or any durable species for `None`. Prefers this
    /// nest.
    pub(super) fn keeper(&self, species: Option<SpeciesId>) -> Option<NestId> {
        let view = self.flock.plane().view();
        let keepers = view.members().iter().filter(|member| {
            let mut durable = member.profile.iter().flat_map(|it| &it.durable);
            durable.any(|&its| species.is_none_or(|species| its == species))
        });
        keepers.map(|member| member.id).min_by_key(|&id| id != view.me())
    }

    /// `with_state` says whether the client may see the state.
    pub(super) async fn stored(&self, name: &BirdName, with_state: bool) -> Lookup {
        let ask = async |nest| {
            let query = Query::Stored { name: name.clone(), with_state };
            let answer = self.ask::<Lookup>(nest, query).await;
            answer.map_err(|why| format!("a nest with the store {why}"))?
        };
        let Some(first) = self.keeper(None) else { return Ok(None) };
        let Some(kept) = ask(first).await? else { return Ok(None) };
        // Only a nest that has the species knows whether it hides its state.
        match self.keeper(Some(SpeciesId::of(&kept.species))) {
            Some(second) if second != first && with_state => ask(second).await,
            _ => Ok(Some(kept)),
        }
    }
}

/// Reads from this nest's store.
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
        record.outbox.as_deref().inspect(|outbox| kept.add_outbox(outbox, withheld.is_none()));
        kept.jobs = record.jobs.iter().flat_map(|it| &it.list).map(job).collect();
        kept.state_bytes = record.state.as_ref().map_or(0, |state| state.value.len());
        kept.state_version = record.state.as_ref().map(|state| state.version);
        if let Some(why) = withheld {
            return Ok(Self { withheld: Some(why.to_owned()), ..kept });
        }
        kept.add_logs(storage, &name, &record).await.map_err(|error| error.to_string())?;
        match record.state.map(|state| shown(&state.value, MAX_STATE)) {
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
        let (mut maps, mut after) = (BTreeMap::<_, Vec<_>>::new(), Bytes::new());
        while maps.len() <= LISTED_MAPS {
            let read = storage.client.run(Operation::Read, |store, flock| {
                store.entries(flock, name, &after, LISTED + 1)
            });
            let mut page = read.await?;
            page.retain(|(key, _)| !is_item(key));
            page.iter()
                .for_each(|it| maps.entry(KeySpace::split(&it.0).0).or_default().push(entry(it)));
            let Some((last, _)) = page.get(LISTED) else { break };
            let space = KeySpace::split(last).0;
            let rest = space.ranges().into_iter().find(|it| it.contains(last));
            after = rest.filter(|_| maps[&space].len() > LISTED).map_or(last.clone(), |it| it.end);
        }
        // Several maps share the room of two.
        let each = LISTED.min(2 * LISTED / maps.len().clamp(1, LISTED_MAPS));
        self.more_entries = maps.len() > LISTED_MAPS || maps.values().any(|it| it.len() > each);
        self.entries = Some(
            maps.into_values().take(LISTED_MAPS).flat_map(|it| it.into_iter().take(each)).collect(),
        );
        Ok(())
    }

    async fn add_logs(
        &mut self,
        storage: &Storage,
        name: &BirdName,
        record: &Record,
    ) -> Result<(), StoreError> {
        // Several logs share the room of two.
        let each = LISTED.min(2 * LISTED / record.logs.len().clamp(1, LISTED_MAPS));
        for log in record.stored_logs() {
            let last = log.head.last(each.min(log.head.newest.into()) as u64);
            let newest = items::first(storage, name, &log, last, each).await?.into_iter().rev();
            let newest = newest.map(
                |(key, it)| json!({ "position": position_of(&key), "value": part(&it, MAX_VALUE) }),
            );
            let length = log.head.end.saturating_sub(log.head.first);
            self.logs.push(json!({ "name": log.name(), "length": length, "newest": newest.collect::<Value>() }));
        }
        Ok(())
    }

    fn add_outbox(&mut self, outbox: &Outbox, with_values: bool) {
        for to in outbox.receivers() {
            let messages = outbox.messages_to(to).count();
            self.outbox_messages += messages;
            if let Some(oldest) =
                outbox.messages_to(to).next().filter(|_| self.outbox.len() < LISTED)
            {
                let next = outbox.messages_to(to).take(LISTED).map(|it| {
                    let value = with_values.then(|| part(&it.body, MAX_MESSAGE));
                    json!({ "number": it.number.to_string(), "name": it.name, "value": value })
                });
                self.outbox.push(json!({
                    "to": to, "messages": messages, "oldest": oldest.name, "sent_ms": oldest.sent_at / 1000,
                    "next": next.collect::<Vec<_>>(),
                }));
            }
        }
    }
}

fn job(job: &StoredJob) -> Value {
    let (stage, time) = match job.stage {
        Stage::Ready { since } => ("waiting", since),
        Stage::Running { since, .. } => ("running", since),
        Stage::Parked => ("parked", job.failed_at),
        Stage::Pausing { until } if job.put_off_because.is_some() => ("put off", until),
        Stage::Pausing { until } => ("pausing", until),
        Stage::Ended { until, .. } => ("result not taken", until),
    };
    json!({
        "name": job.name, "type": type_name(&job.message), "id": job.key, "limit_key": job.limit_key, "stage": stage,
        "time_ms": time / 1000, "attempts": job.number(), "error": job.error_text().or(job.put_off_because.as_deref()),
    })
}

fn entry(entry: &(Bytes, Bytes)) -> Value {
    entry_within(entry, MAX_VALUE)
}

pub(super) fn entry_within((key, value): &(Bytes, Bytes), limit: usize) -> Value {
    let (space, key) = KeySpace::split(key);
    let mut entry = json!({ "key": part(&key, MAX_VALUE), "value": part(value, limit) });
    space.name().into_iter().for_each(|name| entry["map"] = name.into());
    entry
}

pub(crate) fn part(encoded: &[u8], limit: usize) -> Value {
    shown(encoded, limit).unwrap_or_else(|why| format!("({why})").into())
}

fn shown(encoded: &[u8], limit: usize) -> Result<Value, String> {
    if encoded.len() > limit {
        return Err(format!("it is larger than {} KiB", limit >> 10));
    }
    as_json::of(encoded)
}
