//! An encoded event, change of presence, item of a log or signal. All queues and followers of a nest
//! share one copy, one decoded value, and one text for browsers.

use std::any::Any;
use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::base::collections::SortedMap;
use crate::base::error::CallError;
use crate::base::runtime::panics::caught;

/// What an item in a queue weighs beyond its bytes.
pub(super) const OVERHEAD: usize = 128;

#[derive(Clone)]
pub(crate) struct Record(Arc<Shared>);

struct Shared {
    content: Content,
    weight: usize,
    decoded: OnceLock<Option<Arc<dyn Any + Send + Sync>>>,
    #[cfg(feature = "ws")]
    json: OnceLock<Option<(std::any::TypeId, Bytes)>>,
}

#[derive(Serialize, Deserialize)]
pub(crate) enum Content {
    #[serde(rename = "e")]
    Event(Bytes),
    #[serde(rename = "p")]
    Presence(Change),
    // The others go only to nests that have asked for `ExtraRecords`.
    #[serde(rename = "u")]
    Private { user: String, event: Bytes },
    #[serde(rename = "i")]
    Item(LogItem),
    #[serde(rename = "s")]
    Signal(Signal),
}

/// An item that the bird has appended to one of its logs.
#[derive(Serialize, Deserialize)]
pub(crate) struct LogItem {
    pub(crate) log: String,
    pub(crate) position: u64,
    /// `None` if the followers must read it from the store.
    pub(crate) value: Option<Bytes>,
}

/// A message from one WebSocket to the others of its bird. It doesn't pass through the bird's mailbox.
#[derive(Serialize, Deserialize)]
pub(crate) struct Signal {
    /// The sender's subscription and join id.
    pub(crate) from: (u64, u64),
    /// The message as browsers get it.
    pub(crate) json: Bytes,
}

/// A change of presence. A whole list is a change in which everybody joins.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Change {
    pub(crate) joined: SortedMap<String, Bytes>,
    pub(crate) left: BTreeSet<String>,
}

pub(super) const fn entry_weight(name: &str, value: &[u8]) -> usize {
    name.len() + value.len() + 16
}

impl Record {
    pub(crate) fn new(content: Content) -> Self {
        let bytes = match &content {
            Content::Event(event) => event.len(),
            Content::Presence(Change { joined, left }) => {
                let joined = joined.iter().map(|(name, value)| entry_weight(name, value));
                joined.chain(left.iter().map(|name| entry_weight(name, &[]))).sum()
            }
            Content::Private { user, event } => user.len() + event.len(),
            Content::Item(item) => item.log.len() + item.value.as_ref().map_or(0, Bytes::len),
            Content::Signal(signal) => signal.json.len(),
        };
        Self(Arc::new(Shared {
            content,
            weight: bytes + OVERHEAD,
            decoded: OnceLock::new(),
            #[cfg(feature = "ws")]
            json: OnceLock::new(),
        }))
    }

    /// Makes the record of a whole presence list.
    pub(super) fn list(joined: SortedMap<String, Bytes>) -> Self {
        Self::new(Content::Presence(Change { joined, left: BTreeSet::new() }))
    }

    pub(crate) fn content(&self) -> &Content {
        &self.0.content
    }

    pub(crate) fn joined(&self) -> impl Iterator<Item = (&String, &Bytes)> {
        let change =
            if let Content::Presence(change) = self.content() { Some(change) } else { None };
        change.into_iter().flat_map(|change| &change.joined)
    }

    /// How much the record counts towards the limits of queues.
    pub(super) fn weight(&self) -> usize {
        self.0.weight
    }

    /// Returns the event if a follower has decoded it as a `T`.
    #[inline]
    pub(super) fn decoded_event<T: Send + Sync + 'static>(&self) -> Option<Arc<T>> {
        let Content::Event(_) = self.0.content else { return None };
        self.0.decoded.get()?.clone()?.downcast().ok()
    }

    /// Returns the decoded value. Only the first caller runs `decode`, unless that fails.
    pub(crate) fn decoded<T: Send + Sync + 'static>(
        &self,
        decode: impl Fn() -> Result<T, CallError>,
    ) -> Result<Arc<T>, CallError> {
        let shared = self.0.decoded.get_or_init(|| Some(Arc::new(decode().ok()?)));
        match shared.clone().map(Arc::downcast) {
            Some(Ok(value)) => Ok(value),
            _ => decode().map(Arc::new),
        }
    }

    /// Returns the record as the JSON of the type `of`. Only the first caller runs `write`, unless that fails.
    #[cfg(feature = "ws")]
    pub(crate) fn json<E>(
        &self,
        of: std::any::TypeId,
        write: impl Fn() -> Result<Bytes, E>,
    ) -> Result<Bytes, E> {
        match self.0.json.get_or_init(|| Some((of, write().ok()?))) {
            Some((known, json)) if *known == of => Ok(json.clone()),
            _ => write(),
        }
    }
}

impl Drop for Shared {
    fn drop(&mut self) {
        // The `drop` of the value is the user's code.
        let _ = caught(|| drop(self.decoded.take()));
    }
}

impl Serialize for Record {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.content().serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Record {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Content::deserialize(deserializer).map(Self::new)
    }
}
