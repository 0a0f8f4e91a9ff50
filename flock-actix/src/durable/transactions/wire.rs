//! What a coordinator and its birds send each other. `docs/internals/wire.md` specifies it.
//!
//! Structs travel as arrays, so a later version may only append fields, and only for a [`Dialect`] that has them.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use flock_proto::{BirdName, Hlc, NestId};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::codec::decode;
use crate::collections::btree_map;
use crate::delivery::reply::ReplyTo;
use crate::durable::format::record::Record;
use crate::durable::transactions::members::{MemberOutcomes, Members};
use crate::error::{CallError, TransactionRefusal};
use crate::store::views::{Kept, RowChanges, StoredRow, ViewChanges, ViewId};
use crate::store::{Changes, Receipt, Row, Status, Write};

/// Which answers a coordinator can read. It says so in the payload of its request for a bird.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Dialect {
    /// That of version 0.1.5, which sends no payload.
    First,
    Second,
}

impl Dialect {
    pub(super) const OWN: &[u8] = &[2];

    pub(crate) const fn of(payload: &[u8]) -> Self {
        if payload.is_empty() { Self::First } else { Self::Second }
    }
}

/// Follows the dialect in a round's request for a bird.
#[derive(Serialize, Deserialize)]
pub(crate) struct RoundRequest {
    pub(super) only_reads: bool,
    /// For a try: the members' keys that this bird keeps.
    pub(super) keys: Vec<Bytes>,
}

impl RoundRequest {
    pub(super) fn payload(&self) -> Vec<u8> {
        [Dialect::OWN, &encode(self)].concat()
    }

    pub(crate) fn of(payload: &[u8]) -> Option<Self> {
        decode(payload.get(Dialect::OWN.len()..).filter(|rest| !rest.is_empty())?).ok()
    }
}

/// Where the steps for a held bird go.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct Address {
    pub(super) nest: NestId,
    /// The hash of its name, which selects the link to its thread.
    pub(super) bird: u64,
    pub(super) ticket: u64,
}

/// The answer to a request for a bird.
#[derive(Serialize, Deserialize)]
pub(super) enum Taken {
    Held(Address),
    /// The key has this receipt, so the bird stays free.
    Receipt(Bytes),
    /// The answer to a [`RoundRequest`]. Only such a bird gets the steps for several members.
    Shared(Address, Sharing),
}

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct Sharing {
    /// A transaction that was made until then has meant an earlier bird.
    pub(super) last_stop: Option<Hlc>,
    /// Whether the bird knows that no key of the request has a receipt.
    pub(super) has_new_keys: bool,
}

#[derive(Serialize, Deserialize)]
pub(super) enum Step {
    /// Answered with a [`MethodAnswer`].
    Call(MethodCall),
    Renew,
    /// Answered with a [`SentWrite`].
    HandOver(HandOver),
    /// Ends a transaction that only reads. Answered with an optional [`Checked`].
    Check,
    End(Verdict),
    /// Answered with a [`KeyState`] for each key.
    LookUp(Vec<Bytes>),
    /// Like `Call`. All earlier members that name the bird have ended.
    MemberCall {
        member: usize,
        outcomes: MemberOutcomes,
        call: MethodCall,
    },
    /// Answered with [`Handed`].
    HandOverAll(MemberOutcomes, Vec<KeyedAnswer>),
    /// Like `Check`.
    CheckAll(MemberOutcomes),
}

#[derive(Serialize, Deserialize)]
pub(super) enum KeyState {
    New,
    Receipt(Bytes),
    /// The store hasn't answered, or a handler with this key still runs.
    Unknown,
}

#[derive(Serialize, Deserialize)]
pub(super) enum Handed {
    /// With the members that have changed the bird.
    Write(Box<SentWrite>, Members),
    /// This member's turn can't be stored. The bird has undone all turns.
    #[serde(rename = "SpoiltBy")]
    FailedBy(usize),
}

#[derive(Serialize, Deserialize)]
pub(super) struct MethodCall {
    pub(super) message: u64,
    pub(super) payload: Bytes,
    pub(super) trace: Option<Bytes>,
    /// Always true. Otherwise a bird of version 0.1.6 would count a panic towards its restart limit.
    pub(super) is_excused: bool,
}

#[derive(Serialize, Deserialize)]
pub(super) struct MethodAnswer {
    pub(super) answer: Bytes,
    pub(super) is_err: bool,
    /// How long the method has run. Since [`Dialect::Second`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) micros: Option<u64>,
}

#[derive(Serialize, Deserialize)]
pub(super) struct HandOver {
    /// Whether the calls are undone first. The write then only guards what they have read.
    pub(super) undoes: bool,
    /// Set for the bird that keeps the key.
    pub(super) receipt: Option<KeyedAnswer>,
}

#[derive(Serialize, Deserialize)]
pub(super) struct KeyedAnswer {
    pub(super) key: Bytes,
    pub(super) digest: u64,
    pub(super) answer: Bytes,
}

/// Since [`Dialect::Second`].
#[derive(Serialize, Deserialize)]
pub(super) enum Checked {
    /// The bird is free, but holds messages back until [`Step::End`].
    AwaitsVerdict,
    /// The member with this number has changed the bird in a round that may only read.
    /// Only [`Step::CheckAll`] gets this answer.
    #[serde(rename = "SpoiltBy")]
    FailedBy(usize),
}

/// What has become of one attempt's writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Verdict {
    Committed,
    /// They have not landed, and never will.
    Aborted,
    Unknown,
}

/// A [`Write`] without its bird's name.
#[derive(Serialize, Deserialize)]
pub(super) struct SentWrite {
    seen: Option<i64>,
    species: String,
    stamp: i64,
    #[serde(with = "SentStatus")]
    status: Status,
    wake_at: Option<i64>,
    record: Bytes,
    clears_entries: bool,
    cleared_ranges: Vec<Range<Bytes>>,
    trashed_ranges: Vec<Range<Bytes>>,
    entries: BTreeMap<Bytes, Option<Bytes>>,
    receipts: Vec<(Bytes, Bytes, Duration)>,
    /// `None` stands for all views.
    kept_views: Option<Vec<i64>>,
    views: Vec<SentView>,
    erased_rows: usize,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "Status")]
enum SentStatus {
    Live,
    Stopped,
    Deleted,
}

#[derive(Serialize, Deserialize)]
struct SentView {
    id: i64,
    is_whole: bool,
    sources: Vec<(Bytes, Vec<SentRow>)>,
}

#[derive(Serialize, Deserialize)]
struct SentRow(Bytes, Bytes, String);

pub(super) fn encode(value: &impl Serialize) -> Vec<u8> {
    with_encoded(value, <[u8]>::to_vec)
}

/// Encodes into a buffer of this thread, so that a step allocates nothing.
pub(super) fn with_encoded<R>(value: &impl Serialize, then: impl FnOnce(&[u8]) -> R) -> R {
    const MAX_KEPT: usize = 16 << 10;
    thread_local!(static BUFFER: Cell<Vec<u8>> = const { Cell::new(Vec::new()) });
    // A hold may be dropped while its thread ends, and the buffer is gone.
    let mut buffer = BUFFER.try_with(Cell::take).unwrap_or_default();
    buffer.clear();
    rmp_serde::encode::write(&mut buffer, value).expect("these types have only plain data");
    let result = then(&buffer);
    if buffer.capacity() <= MAX_KEPT {
        let _ = BUFFER.try_with(|kept| kept.set(buffer));
    }
    result
}

/// A refusal has no error code, so it travels as an answer.
pub(super) fn answer<T: Serialize>(reply: ReplyTo, outcome: Result<T, CallError>) {
    let answer = match outcome {
        Ok(value) => Ok(value),
        Err(CallError::Transaction(refusal)) => Err(refusal),
        Err(error) => return reply.fail(error),
    };
    with_encoded(&answer, |answer| reply.send_slice(answer));
}

/// A reply that blames no panic if the instance ends first.
pub(super) struct PendingReply(pub(super) Option<ReplyTo>);

impl PendingReply {
    pub(super) fn send<T: Serialize>(&mut self, outcome: Result<T, CallError>) {
        if let Some(reply) = self.0.take() {
            answer(reply, outcome);
        }
    }
}

impl Drop for PendingReply {
    fn drop(&mut self) {
        self.send::<()>(Err(CallError::Interrupted));
    }
}

pub(super) fn not_stored(error: impl ToString) -> CallError {
    CallError::NotStored { reason: error.to_string() }
}

pub(super) fn read_answer<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, CallError> {
    Ok(decode::<Result<T, TransactionRefusal>>(bytes)??)
}

impl SentWrite {
    pub(super) fn new(Write { seen, row, changes, group: _ }: Write) -> Self {
        // Each field is named, so that a new one can't be forgotten. Rows of the inbox have turns of their own.
        let Changes {
            clears_entries,
            cleared_ranges,
            trashed_ranges,
            entries,
            receipts,
            views: ViewChanges { kept, rows, erased },
            taken_rows: _,
            required_rows: _,
        } = changes;
        Self {
            seen,
            species: row.species,
            stamp: row.stamp,
            status: row.status,
            wake_at: row.wake_at,
            record: row.record,
            clears_entries,
            cleared_ranges,
            trashed_ranges,
            entries,
            receipts: receipts.into_iter().map(|(key, receipt)| (key, receipt.value, receipt.life)).collect(),
            kept_views: match kept {
                Kept::None => Some(Vec::new()),
                Kept::Only(views) => Some(views.iter().map(|view| view.0).collect()),
                Kept::All => None,
            },
            views: rows.into_iter().map(SentView::new).collect(),
            erased_rows: erased,
        }
    }

    /// The bytes of its record, entries, receipts and view rows.
    pub(super) fn size(&self) -> usize {
        let entries =
            self.entries.iter().map(|(key, value)| key.len() + value.as_ref().map_or(0, Bytes::len));
        let receipts = self.receipts.iter().map(|(key, value, _)| key.len() + value.len());
        let sources = self.views.iter().flat_map(|view| &view.sources).map(|(source, rows)| {
            source.len() + rows.iter().map(|row| row.0.len() + row.1.len() + row.2.len()).sum::<usize>()
        });
        self.record.len() + entries.chain(receipts).chain(sources).sum::<usize>()
    }

    /// A turn that changes its bird notes its stamp in the record, but a deletion leaves no record.
    pub(super) fn may_change_bird(&self) -> bool {
        self.status == Status::Deleted
            || Record::transaction_in(&self.record) == Some(self.stamp.cast_unsigned())
    }

    pub(super) fn of_bird(self, name: BirdName) -> Write {
        let kept = match self.kept_views {
            None => Kept::All,
            Some(views) if views.is_empty() => Kept::None,
            Some(views) => Kept::Only(views.into_iter().map(ViewId).collect()),
        };
        let rows = btree_map(self.views.into_iter().map(SentView::into_changes));
        let receipts = self.receipts.into_iter();
        let changes = Changes {
            clears_entries: self.clears_entries,
            cleared_ranges: self.cleared_ranges,
            trashed_ranges: self.trashed_ranges,
            entries: self.entries,
            receipts: btree_map(receipts.map(|(key, value, life)| (key, Receipt { value, life }))),
            views: ViewChanges { kept, rows, erased: self.erased_rows },
            ..Changes::default()
        };
        let row = Row::new(name, self.species, self.stamp, self.status, self.wake_at, self.record);
        Write { changes, ..Write::new(self.seen, row) }
    }
}

impl SentView {
    fn new((ViewId(id), RowChanges { is_whole, sources }): (ViewId, RowChanges)) -> Self {
        let row = |StoredRow { position, value, columns }| SentRow(position, value, columns);
        let sources =
            sources.into_iter().map(|(source, rows)| (source, rows.into_iter().map(row).collect()));
        Self { id, is_whole, sources: sources.collect() }
    }

    fn into_changes(self) -> (ViewId, RowChanges) {
        let row = |SentRow(position, value, columns)| StoredRow { position, value, columns };
        let sources = self.sources.into_iter();
        let sources =
            btree_map(sources.map(|(source, rows)| (source, rows.into_iter().map(row).collect())));
        (ViewId(self.id), RowChanges { is_whole: self.is_whole, sources })
    }
}
