//! The messages that a bird has sent through its state (*letters*), until their fate is known. They
//! are part of its record, so they commit with the turn that sends them.

pub(crate) mod attempts;
pub(crate) mod backlog;
pub(crate) mod dispatcher;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use flock_proto::BirdName;
use serde::{Deserialize, Serialize, Serializer};

use crate::codec::{self, Format};
use crate::durable::gate::Gate;
use crate::durable::headroom::Limit;
use crate::durable::reminders::{Schedule, StoredReminder, Value};
use crate::error::OutboxError;

/// The size of one encoded message.
pub(crate) const MAX_LETTER: usize = 64 << 10;

/// What an outbox holds. One receiver gets only a part, so that it can't take the room of the others.
const MAX_LOAD: Load = Load { letters: 4096, bytes: 1 << 20 };
const MAX_LOAD_OF_ONE: Load = Load { letters: 1024, bytes: 256 << 10 };

/// The sender is woken once a letter is one to two times this old, in microseconds. A running sender
/// has usually removed it by then.
const WAKE_AFTER: i64 = 1_000_000;

/// How many numbers an instance skips before its first letter, at least.
const NUMBER_GAP: u64 = 1 << 20;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Outbox {
    /// A random number, by which receivers tell this outbox from all others.
    pub(crate) id: u64,
    /// The number of the last letter. Numbers grow, and have gaps.
    last: u64,
    /// The letters for each receiver, oldest first. No list is empty.
    letters: BTreeMap<BirdName, Queue>,
}

/// Each version of the record is a clone, so the letters are shared.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(from = "Vec<Letter>")]
struct Queue(VecDeque<Arc<Letter>>);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Letter {
    pub(crate) number: u64,
    /// The wire names of the receiver's species and of the message.
    pub(crate) species: String,
    pub(crate) message: String,
    pub(crate) body: Bytes,
    /// In microseconds since 1970.
    pub(crate) sent_at: i64,
    /// The wire name of the message as which the letter returns. `None` if its sender was deleted.
    pub(crate) returns_as: Option<String>,
    /// The instance's version that commits the letter. 0 if it was loaded.
    #[serde(skip)]
    pub(crate) version: u64,
}

/// Why a letter is given up.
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

/// A number of letters, and the size of their messages.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Load {
    pub(super) letters: usize,
    bytes: usize,
}

impl Outbox {
    pub(crate) fn new(id: u64) -> Box<Self> {
        Box::new(Self { id, last: 0, letters: BTreeMap::new() })
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.letters.is_empty()
    }

    pub(crate) fn receivers(&self) -> impl Iterator<Item = &BirdName> {
        self.letters.keys()
    }

    pub(crate) fn letters_to(&self, to: &BirdName) -> impl Iterator<Item = &Arc<Letter>> + use<'_> {
        self.letters.get(to).into_iter().flat_map(|it| &it.0)
    }

    pub(super) fn letters(&self) -> impl Iterator<Item = &Arc<Letter>> {
        self.letters.values().flat_map(|it| &it.0)
    }

    /// Skips the numbers that an earlier instance may have used in commits that the store has lost. A
    /// receiver would take them for repeats. `now` is in microseconds since 1970.
    ///
    /// Numbers begin at the time in nanoseconds, which grows faster than any bird sends.
    /// [`NUMBER_GAP`] applies if an earlier nest's clock was ahead of this one's.
    pub(super) fn skip_numbers(&mut self, now: i64) {
        let by_clock = now.saturating_mul(1000).max(0).cast_unsigned();
        self.last = by_clock.max(self.last + NUMBER_GAP);
    }

    /// Adds a letter, and gives it its number.
    pub(super) fn push(&mut self, to: BirdName, letter: Letter) {
        self.last += 1;
        self.letters
            .entry(to)
            .or_default()
            .0
            .push_back(Letter { number: self.last, ..letter }.into());
    }

    /// Removes the letters to one receiver up to this number. Returns whether there were any.
    pub(crate) fn remove_through(&mut self, to: &BirdName, number: u64) -> bool {
        let Some(Queue(letters)) = self.letters.get_mut(to) else { return false };
        let count = letters.partition_point(|it| it.number <= number);
        letters.drain(..count);
        if letters.is_empty() {
            self.letters.remove(to);
        }
        count > 0
    }

    /// When the oldest letter was sent.
    pub(super) fn oldest(&self) -> Option<i64> {
        self.letters.values().filter_map(|letters| Some(letters.0.front()?.sent_at)).min()
    }

    /// Rounded, so that most commits of a busy sender leave the store's index of due rows alone. No
    /// letter counts as sent after `now`, whichever clock gave it its time.
    pub(super) fn wake_at(&self, now: i64) -> Option<i64> {
        let sent_at = self.oldest()?.min(now);
        Some((sent_at / WAKE_AFTER).saturating_add(2).saturating_mul(WAKE_AFTER))
    }

    /// The outbox of a deleted bird. No letter may return to a later bird of that name.
    pub(super) fn without_sender(mut self: Box<Self>) -> Box<Self> {
        self.letters
            .values_mut()
            .flat_map(|it| &mut it.0)
            .for_each(|it| Arc::make_mut(it).returns_as = None);
        self
    }
}

impl From<Vec<Letter>> for Queue {
    fn from(letters: Vec<Letter>) -> Self {
        Self(letters.into_iter().map(Arc::new).collect())
    }
}

impl Serialize for Queue {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.0.iter().map(|letter| &**letter))
    }
}

impl Letter {
    /// The reminder that brings this letter back to its sender, unless that was deleted.
    pub(crate) fn returned(
        &self,
        to: &BirdName,
        failure: &Failure,
        now: i64,
    ) -> Option<StoredReminder> {
        let Failure { why, may_have_arrived } = failure.clone();
        let message = self.body.clone();
        let message = EncodedUndelivered { to: to.clone(), message, may_have_arrived, why };
        let bytes = codec::encode_args(&self.species, Format::Extended, &message).ok()?;
        let value = Some(Value { message: self.returns_as.clone()?, bytes });
        let name = BirdName::new(&format!("flock.undelivered.{}", self.number)).ok()?;
        let reminder = StoredReminder::new(name, Schedule::after(Duration::ZERO), value, now);
        Some(StoredReminder { is_return: true, ..reminder })
    }
}

impl Load {
    pub(super) fn of<'a>(bodies: impl Iterator<Item = &'a Bytes>) -> Self {
        bodies.fold(Self::default(), |Self { letters, bytes }, body| Self {
            letters: letters + 1,
            bytes: bytes + body.len(),
        })
    }

    /// Checks an outbox that would have this load, of which `one` is for the receiver `to`.
    pub(super) fn check(self, gate: &Gate, to: &BirdName, one: Self) -> Result<(), OutboxError> {
        let exceeds = |it: Self, most: Self| it.letters > most.letters || it.bytes > most.bytes;
        if exceeds(one, MAX_LOAD_OF_ONE) {
            return Err(OutboxError::FullFor(to.clone()));
        }
        if exceeds(self, MAX_LOAD) {
            return Err(OutboxError::Full);
        }
        Limit::Letters.watch(gate, self.letters, MAX_LOAD.letters);
        Limit::OutboxBytes.watch(gate, self.bytes, MAX_LOAD.bytes);
        Limit::LettersForOne.watch(gate, one.letters, MAX_LOAD_OF_ONE.letters);
        Limit::BytesForOne.watch(gate, one.bytes, MAX_LOAD_OF_ONE.bytes);
        Ok(())
    }
}
