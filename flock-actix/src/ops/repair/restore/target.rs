//! A bird as the store has it now, and as a restore would leave it.

use bytes::Bytes;
use flock_proto::{BirdName, SpeciesId};

use crate::base::collections::{SortedSet, btree_map};
use crate::base::documents::refusal::Refusal;
use crate::base::documents::repairs::Since;
use crate::durable::calls::operators::{KeptCalls, may_have_received};
use crate::durable::format::copies::read::Copies;
use crate::durable::format::copies::{Content, Head, Part, Reason};
use crate::durable::format::effects::Effects;
use crate::durable::format::key_space::{KeySpace, is_item};
use crate::durable::format::record::{FORMAT, Record};
use crate::durable::jobs::operators as jobs;
use crate::durable::logs::operators as logs;
use crate::durable::outbox::operators as outbox;
use crate::durable::signals::rewrite::Rewrite;
use crate::durable::storage::Storage;
use crate::durable::storage::reads::FirstRead;
use crate::durable::storage::version::Version;
use crate::ops::inspector::walk::require;
use crate::ops::repair::restore::request::Exported;
use crate::store::{Capabilities, Changes, Row, Status};

/// The longest key of an entry that a store takes.
const MAX_KEY: usize = 1024;

const CHANGED_SINCE: &str = "The bird has changed since its upgrade. Entries that the upgrade \
                             didn't touch stay as they are now.";
const COMES_BACK: &str = "The bird doesn't exist. It comes back with the export's arguments and \
                          reminders, and without jobs and messages. `delete` undoes that.";
const IS_DAMAGED: &str = "The bird's record is damaged, so its jobs and messages are lost. It gets \
                          the export's arguments and reminders.";
const WITHOUT_CLAIMS: &str = "its deletion has freed its claims; claim its values again";
const WITHOUT_LOGS: &str =
    "Its logs are empty. `flockctl store import` into another store brings their items back.";
const LOGS_STAY: &str = "The bird's logs stay as they are, because a restore rewrites no history.";
const DAMAGED_AGAIN: &str = "The bird's record becomes the damaged one again.";

/// What the store has under the name.
#[derive(Default)]
pub(super) struct BirdInStore {
    pub(super) row: Option<Row>,
    /// `None` if the bird doesn't exist, or its record is damaged.
    pub(super) record: Option<Record>,
    pub(super) content: Content,
    /// The newest items of its logs.
    pub(super) items: logs::Items,
}

pub(super) enum Source {
    Copy(Head, Vec<Part>),
    Export {
        species: String,
        status: Status,
        record: Box<Record>,
        content: Content,
        receipts: SortedSet<Bytes>,
    },
}

pub(super) struct Target {
    pub(super) species: String,
    status: Status,
    /// The record, whose state is replaced by that in `content` at the commit. `Err` has the bytes of a damaged record.
    pub(super) record: Result<Record, Bytes>,
    pub(super) content: Content,
    pub(super) effects: Since,
    /// False only if the bird hasn't changed since the upgrade or the patch that the restore undoes.
    pub(super) loses_changes: bool,
    pub(super) notes: Vec<&'static str>,
}

impl BirdInStore {
    pub(super) async fn read(
        storage: &Storage,
        name: &BirdName,
        rewrite: &mut Rewrite<'_>,
    ) -> Result<Self, Refusal> {
        loop {
            let FirstRead { row, entries, .. } =
                storage.client.with_retries(|| storage.reads.bird(name, None)).await?;
            let Some(own) = row.as_ref().filter(|row| row.status != Status::Deleted) else {
                return Ok(Self { row, ..Self::default() });
            };
            let items = logs::newest(storage, own, entries.as_ref()).await?;
            let (record, entries) = match Record::decode(&own.record) {
                Ok(record) => (Some(record), storage.reads.map(own, entries).await?),
                Err(why) if own.record.first() > Some(&FORMAT) => {
                    return Err(Refusal::Impossible(why));
                }
                // No instance can write such a row.
                Err(_) => (None, Some(storage.reads.pages(name).await?)),
            };
            if let Some((entries, items)) = entries.zip(items) {
                let state = record.as_ref().and_then(|record| record.state.clone());
                let content = Content { state, entries: btree_map(entries) };
                return Ok(Self { row, record, content, items });
            }
            rewrite.pause_bird(SpeciesId::of(&own.species)).await?;
        }
    }

    fn own_row(&self) -> Option<&Row> {
        self.row.as_ref().filter(|row| row.status != Status::Deleted)
    }

    pub(super) fn exists(&self) -> bool {
        self.own_row().is_some()
    }

    pub(super) fn effects(&self) -> Option<Effects> {
        self.record.as_ref().map(Effects::of)
    }

    pub(super) fn damage(&self) -> Option<Part> {
        self.own_row()
            .filter(|_| self.record.is_none())
            .map(|row| Part::Damaged(row.record.clone()))
    }

    fn effects_since(&self, earlier: Option<Effects>) -> Since {
        self.effects().zip(earlier).map_or(Since::Unknown, |(now, earlier)| now.since(earlier))
    }
}

impl Source {
    pub(super) async fn new(
        storage: &Storage,
        name: &BirdName,
        copy: Option<String>,
        export: Option<Exported>,
    ) -> Result<Self, Refusal> {
        match (copy, export) {
            (Some(id), None) => {
                require(storage, Capabilities::COPIES)?;
                let copies = Copies { storage, name };
                let copy = copies.find(&id).await?.ok_or(Refusal::NoSuchCopy)?;
                Ok(Self::Copy(copy.head, copies.parts(copy.id, usize::MAX).await?))
            }
            (None, Some(export)) => Self::of_export(export),
            _ => Err(Refusal::Invalid("name either a `copy` or an `export`".into())),
        }
    }

    fn of_export(
        Exported { species, is_stopped, record, entries, receipts }: Exported,
    ) -> Result<Self, Refusal> {
        let unreadable = |why| Refusal::Impossible(format!("the bird in the export: {why}"));
        let record = Box::new(Record::decode(&record.0).map_err(unreadable)?);
        if BirdName::new(&species).is_err()
            || entries.iter().any(|(key, _)| !(1..=MAX_KEY).contains(&key.0.len()))
        {
            return Err(Refusal::Invalid("the export's species, or one of its keys".into()));
        }
        // Entries may be left from an earlier bird.
        let entries = entries.into_iter().map(|(key, value)| (key.0, value.0));
        let entries = entries.filter(|(key, _)| record.has_map && !is_item(key));
        let content = Content { state: record.state.clone(), entries: btree_map(entries) };
        let status = if is_stopped { Status::Stopped } else { Status::Live };
        let receipts = receipts.into_iter().map(|key| key.0).collect();
        Ok(Self::Export { species, status, record, content, receipts })
    }

    pub(super) const fn calls_to_keep(&self) -> KeptCalls<'_> {
        match self {
            Self::Copy(head, _) => KeptCalls::Before(head.made_at),
            Self::Export { receipts, .. } => KeptCalls::Listed(receipts),
        }
    }

    pub(super) async fn target(
        &self,
        storage: &Storage,
        name: &BirdName,
        now: &BirdInStore,
    ) -> Result<Target, Refusal> {
        let (species, status, record, content) = match self {
            Self::Copy(head, parts) => return Target::of_copy(head, parts, now),
            Self::Export { species, status, record, content, .. } => {
                (species, *status, record, content)
            }
        };
        if let Some(row) = now.own_row().filter(|row| row.species != *species) {
            return Err(Refusal::Impossible(format!(
                "the bird has the species {}, but {species} in the export; delete it first",
                row.species
            )));
        }
        let mut effects = now.effects_since(Some(Effects::of(record)));
        if effects == Since::None
            && record.effects.is_none()
            && may_have_received(storage, name).await?
        {
            effects = Since::Unknown;
        }
        let (record, notes) = match &now.record {
            Some(own) => (own.clone(), notes_on_logs(own)),
            None => {
                let marker = now.row.as_ref().and_then(|row| Record::decode(&row.record).ok());
                let mut revived = record.revived(marker);
                let mut notes = vec![if now.exists() { IS_DAMAGED } else { COMES_BACK }];
                if now.exists() {
                    logs::recover(storage, name, &mut revived).await?;
                } else {
                    notes.extend(logs::forget(&mut revived).then_some(WITHOUT_LOGS));
                    notes.extend(revived.claims.take().and(Some(WITHOUT_CLAIMS)));
                }
                (revived, notes)
            }
        };
        let status = now.own_row().map_or(status, |row| row.status);
        let species = species.clone();
        let record = Ok(record);
        let content = content.clone();
        Ok(Target { species, status, record, content, effects, loses_changes: true, notes })
    }
}

fn notes_on_logs(record: &Record) -> Vec<&'static str> {
    Vec::from_iter((logs::count(record) > 0).then_some(LOGS_STAY))
}

impl Target {
    fn of_copy(head: &Head, parts: &[Part], now: &BirdInStore) -> Result<Self, Refusal> {
        let row = now.own_row().ok_or(Refusal::NoSuchCopy)?;
        let why = "the bird's record is damaged, and a copy has only a part of it; restore it from an export";
        let own = now.record.as_ref().ok_or_else(|| Refusal::Impossible(why.into()))?;
        let mut record = Ok(own.clone());
        let mut content = now.content.clone();
        let mut notes = notes_on_logs(own);
        for part in parts.iter().cloned() {
            match part {
                Part::State(state) => content.state = state,
                Part::Entry(key, value) => content.set_entry(key, value),
                Part::Damaged(bytes) => record = Err(bytes),
            }
        }
        if record.is_err() && (!jobs::list(own).is_empty() || outbox::count(own) > 0) {
            let why = "the copy's damaged record would replace the bird's jobs or messages; wait for their end";
            return Err(Refusal::Impossible(why.into()));
        }
        notes.extend(record.is_err().then_some(DAMAGED_AGAIN));
        let loses_changes = match head.reason {
            _ if let (Some(patch), [part]) = (&head.patch, parts) => {
                let Content { state, entries } = &now.content;
                patch.left != part.digest_of_successor(state.as_ref(), |key| entries.get(key))
            }
            Reason::Upgrade { left, .. } if left == now.content.digest() => false,
            Reason::Upgrade { .. } => {
                notes.push(CHANGED_SINCE);
                true
            }
            Reason::ChangedType | Reason::Restore => true,
        };
        let species = row.species.clone();
        let effects = now.effects_since(head.effects);
        Ok(Self { species, status: row.status, record, content, effects, loses_changes, notes })
    }

    fn has_named_maps(&self) -> bool {
        self.content.entries.keys().any(|key| KeySpace::split(key).0.name().is_some())
    }

    /// Checks that the store can keep what the bird gets.
    pub(super) fn check_store(&self, storage: &Storage) -> Result<(), Refusal> {
        if self.record.is_ok() && self.has_named_maps() {
            require(storage, Capabilities::NAMED_MAPS)?;
        }
        Ok(())
    }

    fn with_content(&self, record: Record) -> Record {
        let state = self.content.state.clone();
        let has_map = !self.content.entries.is_empty();
        Record { state, has_map, has_named_maps: self.has_named_maps(), ..record }
    }

    /// The commit that turns `now` into this, together with other `changes`.
    pub(crate) fn version(&self, now: &BirdInStore, mut changes: Changes) -> Version {
        let kept = changes.views.kept.clone();
        // Entries may be left from an earlier bird.
        changes.clears_entries = now.content.entries.is_empty();
        for part in self.content.parts_unlike(&now.content) {
            if let Part::Entry(key, value) = part {
                changes.entries.insert(key, value);
            }
        }
        let version = match &self.record {
            Ok(record) => Version::new(1, self.status, self.with_content(record.clone())),
            Err(damaged) => {
                let row = now.row.clone().map(|row| Row { record: damaged.clone(), ..row });
                Version::unchanged(row.as_ref())
            }
        };
        version.after(changes).keeping(kept)
    }
}
