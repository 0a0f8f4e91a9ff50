//! The types of a build's species, erased.

use std::collections::BTreeSet;

use bytes::Bytes;
use flock_proto::BirdName;

use crate::base::collections::SortedMap;
use crate::base::runtime::panics::caught;
use crate::cluster::delivery::field_rules::Decoder;
use crate::durable::format::key_space::KeySpace;
use crate::durable::format::record::{CreationId, Record};
use crate::durable::jobs::stored::StoredJob;
use crate::durable::outbox::stored::OutboxMessage;
use crate::durable::reminders::stored::StoredReminder;
use crate::durable::stored_part::{Read, ReadEntry, StoredPart};
use crate::durable::views::definition::OwnView;
use crate::durable::{jobs, reminders};
use crate::engine::bird::handlers::Handlers;
use crate::engine::bird::{Bird, field_rules, message_handler};
use crate::engine::versions::rollback::Reading;
use crate::engine::versions::state::State;
use crate::engine::versions::{OldState, versioned};

#[derive(Default)]
pub(crate) struct Build {
    pub(crate) readers: Vec<Reader>,
    pub(crate) views: Vec<OwnView>,
    pub(crate) skipped: BTreeSet<String>,
    pub(crate) max_state_bytes: usize,
}

/// See [`Read::State`].
type ReadState =
    Box<dyn Fn(OldState, usize) -> anyhow::Result<(Reading, Option<State>)> + Send + Sync>;

/// Reads what the birds of one durable species store.
pub(crate) struct Reader {
    pub(super) shown_as: &'static str,
    /// The wire name, and then the other names that its rows may have.
    pub(super) stored_as: Vec<&'static str>,
    /// Reports name such a species only if the store lists it.
    pub(super) is_built_in: bool,
    pub(super) decoder: Decoder,
    pub(super) state: Option<ReadState>,
    /// The readers of the maps' entries, and of the logs' items.
    maps: SortedMap<KeySpace, ReadEntry>,
    /// Whether a call can start a bird of this name. `None` if the species isn't on demand.
    accepts_name: fn(&BirdName) -> Option<bool>,
    pub(super) args: fn(&Decoder, &[u8]) -> Result<Reading, String>,
    pub(super) handlers: &'static Handlers,
}

impl Build {
    pub(super) fn reader(&self, stored_as: &str) -> Option<&Reader> {
        self.readers.iter().find(|reader| reader.is_for(stored_as))
    }

    pub(super) fn skips(&self, stored_as: &str) -> bool {
        let is_skipped = |name: &str| self.skipped.contains(name);
        is_skipped(stored_as)
            || self.reader(stored_as).is_some_and(|reader| is_skipped(reader.shown_as))
    }
}

impl Reader {
    /// Takes the species whose renames are allowed.
    pub(crate) fn of<B: Bird>(allow_renames: &[String]) -> Self {
        let mut reader = Self {
            shown_as: B::SHOWN_AS,
            stored_as: [&[B::SPECIES][..], B::ALSO_STORED_AS].concat(),
            decoder: Decoder::unbound(field_rules::of::<B>().allowing(allow_renames)),
            is_built_in: false,
            state: None,
            maps: SortedMap::new(),
            accepts_name: |name| {
                let args = B::DEMAND?.0;
                Some(matches!(caught(|| args(name.as_str())), Ok(Some(Ok(_)))))
            },
            args: |decoder, bytes| {
                let read = versioned::decode::<B::Args>(decoder, bytes);
                read.map(|(args, loss)| Reading::of(&args, bytes, loss))
                    .map_err(|why| why.to_string())
            },
            handlers: message_handler::of::<B>(),
        };
        for (name, part) in B::STORED_FIELDS {
            // A name that is refused here has no entries.
            let _ = part.map(|part| reader.add(*name, part));
        }
        reader
    }

    pub(crate) fn of_built_in<B: Bird>() -> Self {
        Self { is_built_in: true, ..Self::of::<B>(&[]) }
    }

    pub(crate) fn is_for(&self, stored_as: &str) -> bool {
        self.stored_as.contains(&stored_as)
    }

    /// Whether an id leads to this name. `None` unless a call has created the bird on demand.
    pub(super) fn has_id(&self, bird: &BirdName, record: &Record) -> Option<bool> {
        (self.accepts_name)(bird).filter(|_| matches!(record.creation_id, CreationId::Call(_)))
    }

    /// `None` if the arguments are unreadable, and the bird takes them from its name instead.
    pub(crate) fn read_args(
        &self,
        bird: &BirdName,
        record: &Record,
    ) -> Option<Result<Reading, String>> {
        let read = guarded(|| (self.args)(&self.decoder, &record.args));
        (read.is_ok() || self.has_id(bird, record).is_none()).then_some(read)
    }

    /// Reads an entry of a map, or an item of a log. `None` if its type is unknown.
    pub(crate) fn read_entry(
        &self,
        bird: &BirdName,
        key: &Bytes,
        value: &[u8],
    ) -> Option<Result<Reading, String>> {
        let (space, key) = KeySpace::split(key);
        let read = self.maps.get(&space)?;
        Some(guarded(|| {
            read(&self.decoder, bird, &space, &key, value).map_err(|why| why.to_string())
        }))
    }

    pub(super) fn read_reminder(&self, reminder: &StoredReminder) -> Result<Reading, String> {
        let (handler, body) = reminders::runner::message_of(self.handlers, reminder)?;
        (handler.read)(&self.decoder, &body)
    }

    pub(super) fn read_job(&self, job: &StoredJob) -> Result<Reading, String> {
        let (handler, body) = jobs::runner::results::stored_message_of(self.handlers, job)?;
        (handler.read)(&self.decoder, &body)
    }

    pub(super) fn read_message(&self, message: &OutboxMessage) -> Result<Reading, String> {
        let handler = self.handlers.named(&message.name).ok_or_else(|| {
            format!(
                "the species {} has no handler with the wire name {:?}; if that was renamed, add \
                 it as an `alias`",
                self.shown_as, message.name
            )
        })?;
        (handler.read)(&self.decoder, &message.body)
    }

    #[cfg(feature = "http")]
    pub(crate) fn reads_state(&self, state: &State) -> bool {
        let old = OldState::new(state.clone(), self.decoder.clone());
        self.state
            .as_ref()
            .is_some_and(|read| matches!(caught(|| read(old, usize::MAX)), Ok(Ok(_))))
    }

    pub(super) fn add(&mut self, name: Option<&str>, part: StoredPart) -> Result<(), String> {
        match part.0 {
            Read::State(read) => self.state = Some(Box::new(read)),
            Read::Map(read) => {
                self.maps.insert(name.map_or(Ok(KeySpace::default()), KeySpace::named)?, read);
            }
            Read::Log(read) => {
                _ = self.maps.insert(KeySpace::of_log(name.unwrap_or_default())?, read)
            }
        }
        Ok(())
    }
}

/// Catches panics, because upgrades and serde's traits are the user's code.
pub(super) fn guarded<T>(read: impl FnOnce() -> Result<T, String>) -> Result<T, String> {
    caught(read).unwrap_or_else(|panic| Err(format!("reading it {panic}")))
}
