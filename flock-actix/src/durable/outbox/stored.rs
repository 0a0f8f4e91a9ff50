//! The messages that a bird has sent through its state, until they are delivered or given up. They are part of its
//! record, so they commit with the turn that sends them.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use flock_proto::BirdName;
use serde::{Deserialize, Serialize, Serializer};

use crate::base::codec;
use crate::base::collections::SortedMap;
use crate::durable::deaths::CrashMarker;
use crate::durable::format::wake_at::WakeAt;
use crate::durable::reminders::schedule::Schedule;
use crate::durable::reminders::stored::{StoredReminder, Value};

/// The size of one encoded message.
pub(crate) const MAX_MESSAGE: usize = 64 << 10;

/// How many numbers an instance skips before its first message, at least.
const NUMBER_GAP: u64 = 1 << 20;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Outbox {
    /// A random number, by which receivers tell this outbox from all others.
    pub(crate) id: u64,
    /// The number of the last message. Numbers grow, and have gaps.
    last: u64,
    /// The messages for each receiver, oldest first. No list is empty.
    #[serde(rename = "letters")]
    messages: SortedMap<BirdName, MessageQueue>,
}

/// The messages to one receiver. They are in `Arc`s, because each version of the record clones this.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(from = "Vec<OutboxMessage>")]
struct MessageQueue(VecDeque<Arc<OutboxMessage>>);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(Default))]
pub(crate) struct OutboxMessage {
    pub(crate) number: u64,
    /// The wire names of the receiver's species and of the message.
    pub(crate) species: String,
    #[serde(rename = "message")]
    pub(crate) name: String,
    pub(crate) body: Bytes,
    /// In microseconds since 1970.
    pub(crate) sent_at: i64,
    /// The wire name of its `Undelivered`. `None` if it never gives up, or its sender was deleted.
    pub(crate) returns_as: Option<String>,
    /// Whether the message waits until it arrives, and so never returns.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) never_gives_up: bool,
    /// Set if the message has waited while a nest died, and so may have caused that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(rename = "suspicion")]
    pub(crate) crash_marker: Option<CrashMarker>,
    /// The instance's version that commits the message. 0 if it was loaded.
    #[serde(skip)]
    pub(crate) version: u64,
}

/// The oldest messages of an outbox to one receiver.
pub(crate) struct Batch {
    pub(crate) outbox: u64,
    pub(crate) first: Arc<OutboxMessage>,
    pub(super) others: Vec<Arc<OutboxMessage>>,
    /// How many messages wait for this receiver, also beyond the batch, and whether any never gives up.
    pub(super) waiting: usize,
    pub(super) any_never_gives_up: bool,
}

/// The crash marker for the messages to one receiver, up to the one with the number `through`.
#[derive(Clone, Copy)]
pub(crate) struct MarkerRange {
    pub(super) through: u64,
    pub(super) crash_marker: CrashMarker,
}

/// Why a message is given up.
#[derive(Clone, Debug)]
pub(crate) struct Failure {
    pub(crate) why: String,
    pub(crate) may_have_arrived: bool,
}

/// An `Undelivered` whose message is still encoded. Both have the same encoding.
#[derive(Serialize, Deserialize)]
pub(crate) struct EncodedUndelivered {
    pub(crate) to: BirdName,
    pub(crate) message: Bytes,
    pub(crate) may_have_arrived: bool,
    pub(crate) why: String,
}

impl Outbox {
    pub(crate) fn new(id: u64) -> Box<Self> {
        Box::new(Self { id, last: 0, messages: SortedMap::new() })
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.messages.is_empty()
    }

    /// The number of the last message that the bird has sent.
    pub(crate) const fn last_number(&self) -> u64 {
        self.last
    }

    pub(crate) fn receivers(&self) -> impl Iterator<Item = &BirdName> {
        self.messages.keys()
    }

    pub(crate) fn messages_to(
        &self,
        to: &BirdName,
    ) -> impl Iterator<Item = &Arc<OutboxMessage>> + use<'_> {
        self.messages.get(to).into_iter().flat_map(|queue| &queue.0)
    }

    /// Returns up to `most` messages, or `None` if the receiver has none.
    pub(crate) fn batch(&self, to: &BirdName, most: usize) -> Option<Batch> {
        let MessageQueue(all) = self.messages.get(to)?;
        Some(Batch {
            outbox: self.id,
            first: all.front()?.clone(),
            others: all.iter().take(most).skip(1).cloned().collect(),
            waiting: all.len(),
            any_never_gives_up: all.iter().any(|message| message.never_gives_up),
        })
    }

    pub(crate) fn messages(&self) -> impl Iterator<Item = &Arc<OutboxMessage>> {
        self.messages.values().flat_map(|queue| &queue.0)
    }

    /// Skips the numbers that an earlier instance may have used in commits that the store has lost. A
    /// receiver would take them for repeats. `now` is in microseconds since 1970.
    ///
    /// Numbers begin at the time in nanoseconds, which grows faster than any bird sends.
    /// [`NUMBER_GAP`] applies if an earlier nest's clock was ahead of this one's.
    pub(in crate::durable) fn skip_numbers(&mut self, now: i64) {
        let by_clock = now.saturating_mul(1000).max(0).cast_unsigned();
        self.last = by_clock.max(self.last + NUMBER_GAP);
    }

    /// Adds a message, and gives it its number.
    pub(in crate::durable) fn push(&mut self, to: BirdName, message: OutboxMessage) {
        self.last += 1;
        self.messages
            .entry(to)
            .or_default()
            .0
            .push_back(OutboxMessage { number: self.last, ..message }.into());
    }

    /// Removes the messages to one receiver up to this number. Returns whether there were any.
    pub(crate) fn remove_through(&mut self, to: &BirdName, number: u64) -> bool {
        let Some(MessageQueue(messages)) = self.messages.get_mut(to) else { return false };
        let count = messages.partition_point(|message| message.number <= number);
        messages.drain(..count);
        if messages.is_empty() {
            self.messages.remove(to);
        }
        count > 0
    }

    /// Gives a crash marker to the messages to one receiver, up to this number. Returns whether any has changed.
    pub(super) fn mark(
        &mut self,
        to: &BirdName,
        MarkerRange { through, crash_marker }: MarkerRange,
    ) -> bool {
        let messages = self.messages.get_mut(to).into_iter().flat_map(|queue| &mut queue.0);
        let mut has_changed = false;
        for message in messages.take_while(|message| message.number <= through) {
            has_changed |=
                Arc::make_mut(message).crash_marker.replace(crash_marker) != Some(crash_marker);
        }
        has_changed
    }

    /// When the oldest message was sent.
    pub(super) fn oldest(&self) -> Option<i64> {
        self.messages.values().filter_map(|messages| Some(messages.0.front()?.sent_at)).min()
    }

    /// When the row is due for its oldest message. A time of sending after `now` comes from a clock that was ahead,
    /// and counts as `now`.
    pub(crate) fn due_at(&self, now: i64) -> Option<i64> {
        Some(WakeAt::found_after(self.oldest()?.min(now)))
    }

    /// The outbox of a deleted bird. No message may return to a later bird of that name.
    pub(crate) fn without_sender(mut self: Box<Self>) -> Box<Self> {
        self.messages
            .values_mut()
            .flat_map(|queue| &mut queue.0)
            .for_each(|message| Arc::make_mut(message).returns_as = None);
        self
    }
}

impl From<Vec<OutboxMessage>> for MessageQueue {
    fn from(messages: Vec<OutboxMessage>) -> Self {
        Self(messages.into_iter().map(Arc::new).collect())
    }
}

impl Serialize for MessageQueue {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.0.iter().map(|message| &**message))
    }
}

impl OutboxMessage {
    /// The reminder that brings this message back to its sender, unless that was deleted.
    pub(crate) fn returned(
        &self,
        to: &BirdName,
        failure: &Failure,
        now: i64,
    ) -> Option<StoredReminder> {
        let Failure { why, may_have_arrived } = failure.clone();
        let message = self.body.clone();
        let message = EncodedUndelivered { to: to.clone(), message, may_have_arrived, why };
        let bytes = codec::encode_args(&self.species, &message).ok()?;
        let value = Some(Value { message: self.returns_as.clone()?, bytes });
        let name = BirdName::new(&format!("flock.undelivered.{}", self.number)).ok()?;
        let reminder = StoredReminder::new(name, Schedule::after(Duration::ZERO), value, now);
        Some(StoredReminder { is_return: true, ..reminder })
    }
}
