//! Shows what the store keeps about a bird, without waking it.

use std::sync::Arc;

use bytes::Bytes;
use flock_proto::{BirdName, NestId, SpeciesId};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::sync::oneshot;

use crate::durable::key_space::KeySpace;
use crate::durable::outbox::Outbox;
use crate::durable::record::Record;
use crate::durable::storage::{Operation, Storage};
use crate::flock::Flock;
use crate::inspector::{DEADLINE, Inspector, Query, as_json};
use crate::store::{Row, Status};

/// The largest encoded state that is shown. As JSON it still fits into an answer between nests.
const MAX_STATE: usize = 256 << 10;

/// How many entries of a map, and how many receivers in an outbox, are shown.
const LISTED: usize = 20;

/// The largest encoded value of a map that is shown.
const MAX_VALUE: usize = 8 << 10;

/// What the store keeps under one name.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Kept {
    pub(super) species: String,
    pub(super) stopped: bool,
    state_bytes: usize,
    state_version: Option<u32>,
    state: Value,
    /// The first entries of the map. `None` if there is no map, or if it isn't shown.
    entries: Option<Vec<Value>>,
    more_entries: bool,
    /// Why the state or the map isn't shown.
    withheld: Option<String>,
    outbox_messages: usize,
    outbox: Vec<Value>,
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
    let storage = plane.storage.get()?.clone();
    // In a task of its own, because an operation of the store must run to its end.
    flock.plane().side_thread.get()?.spawn(async move {
        let lookup = async {
            let row = storage.load(&name).await.map_err(|error| error.to_string())?;
            let Some(row) = row.filter(|row| row.status != Status::Deleted) else {
                return Ok(None);
            };
            let withheld = match plane.species(SpeciesId::of(&row.species)) {
                _ if !with_state => Some("the nest that serves this has no token"),
                None => Some("no nest that is up has its species"),
                Some(species) => (!species.shows_state).then_some("its species hides it"),
            };
            Kept::of(&storage, row, withheld).await.map(Some)
        };
        let _ = done.send(lookup.await);
    });
    let late = Ok(Err("the store didn't answer in time".to_owned()));
    tokio::time::timeout(DEADLINE * 4 / 5, result).await.unwrap_or(late).ok()
}

impl Kept {
    async fn of(storage: &Arc<Storage>, row: Row, withheld: Option<&str>) -> Result<Self, String> {
        let Row { name, species, status, record, .. } = row;
        let mut kept = Self { species, stopped: status == Status::Stopped, ..Self::default() };
        let record = match Record::decode(&record) {
            Ok(record) => record,
            Err(why) => return Ok(Self { withheld: Some(why), ..kept }),
        };
        record.outbox.as_deref().inspect(|outbox| kept.add_outbox(outbox));
        kept.state_bytes = record.state.as_ref().map_or(0, |state| state.value.len());
        kept.state_version = record.state.as_ref().map(|state| state.version);
        if let Some(why) = withheld {
            return Ok(Self { withheld: Some(why.to_owned()), ..kept });
        }
        match record.state.map(|state| shown(&state.value, MAX_STATE)) {
            Some(Ok(state)) => kept.state = state,
            Some(Err(why)) => kept.withheld = Some(why),
            None => {}
        }
        if record.has_map {
            let read = storage
                .run(Operation::Read, |store, flock| store.entries(flock, &name, &[], LISTED + 1));
            let entries = read.await.map_err(|error| error.to_string())?;
            kept.more_entries = entries.len() > LISTED;
            kept.entries = Some(entries.iter().take(LISTED).map(entry).collect());
        }
        Ok(kept)
    }

    fn add_outbox(&mut self, outbox: &Outbox) {
        for to in outbox.receivers() {
            let messages = outbox.messages_to(to).count();
            self.outbox_messages += messages;
            if let Some(oldest) =
                outbox.messages_to(to).next().filter(|_| self.outbox.len() < LISTED)
            {
                let (oldest, sent_ms) = (&oldest.name, oldest.sent_at / 1000);
                self.outbox.push(
                    json!({ "to": to, "messages": messages, "oldest": oldest, "sent_ms": sent_ms }),
                );
            }
        }
    }
}

fn entry((key, value): &(Bytes, Bytes)) -> Value {
    let (space, key) = KeySpace::split(key);
    let part = |bytes| shown(bytes, MAX_VALUE).unwrap_or_else(|why| format!("({why})").into());
    json!({ "map": space.name(), "key": part(&key), "value": part(value) })
}

fn shown(encoded: &[u8], limit: usize) -> Result<Value, String> {
    if encoded.len() > limit {
        return Err(format!("it is larger than {} KiB", limit >> 10));
    }
    as_json::of(encoded)
}
