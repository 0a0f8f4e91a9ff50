//! The bird's existence as a participant of turns: its first change creates it, and a turn can delete it.

use bytes::Bytes;
use flock_proto::Time;

use crate::durable::format::receipts::RequestReceipt;
use crate::durable::format::record::{Birth, Record};
use crate::durable::format::wake_at::WakeAt;
use crate::durable::storage::version::Version;
use crate::durable::turns::participant::{Committed, Participant, Turn};
use crate::store::{Changes, Row, Status};

pub(crate) struct RowPart {
    pub(crate) status: Status,
    /// Set until a turn creates the row.
    unborn: Option<Box<Unborn>>,
    deletes: bool,
    vacates: bool,
}

#[derive(Default)]
struct Unborn {
    birth: Option<Birth>,
    remains: Option<Row>,
    /// Set if `hatch` has learnt that the name has never had a bird: when it asked.
    took_over_at: Option<Time>,
}

impl RowPart {
    /// Whether the bird is in the store, or will be with its next commit.
    pub(crate) const fn exists(&self) -> bool {
        self.unborn.is_none()
    }

    /// The version of a bird that has written only receipts. The name's row stays as it is, but gets a new
    /// stamp, so that no rival can handle the same key. `None` if the bird exists.
    pub(super) fn version_without_bird(&self, number: u64) -> Option<Version> {
        Some(Version::unchanged(self.unborn.as_ref()?.remains.as_ref()).numbered(number))
    }

    /// Takes the record that the earlier bird's row has now. `sleepers` removes its delivered messages.
    pub(crate) fn follow_remains(&mut self, record: Bytes, now: i64) {
        let remains = self.unborn.as_mut().and_then(|unborn| unborn.remains.as_mut());
        if let Some(row) = remains.filter(|row| row.record != record) {
            let wake_at =
                Record::decode(&record).ok().and_then(|record| record.wake_at(row.status, || now));
            row.wake_at = wake_at.map(WakeAt::encode);
            row.record = record;
        }
    }

    /// Whether the store has no state under the name, not even that of a stopped bird.
    pub(crate) fn is_blank(&self) -> bool {
        self.unborn
            .as_ref()
            .is_some_and(|unborn| unborn.remains.iter().all(|row| row.status == Status::Deleted))
    }

    /// Makes the turn that creates the row note that the name has had its first bird.
    pub(crate) fn note_take_over(&mut self, asked_at: Time) {
        self.unborn.iter_mut().for_each(|unborn| unborn.took_over_at = Some(asked_at));
    }

    pub(crate) const fn delete(&mut self) {
        self.deletes = true;
    }

    /// A turn that ends vacant leaves a deletion marker, and the instance goes on as a bird without a row.
    /// Only for a bird on demand that has nothing but a state, which this turn resets.
    pub(crate) const fn set_vacant(&mut self, is_vacant: bool) {
        self.vacates = is_vacant;
    }

    pub(crate) const fn deletes(&self) -> bool {
        self.deletes
    }
}

impl Participant for RowPart {
    fn load(bird: &mut Committed) -> Self {
        let birth = Some(bird.record.birth);
        let unborn = || Unborn { birth, remains: bird.remains.take(), took_over_at: None }.into();
        let unborn = (!bird.has_row).then(unborn);
        Self { status: Status::Live, unborn, deletes: false, vacates: false }
    }

    fn has_changes(&self) -> bool {
        self.deletes
    }

    fn seal(&mut self, turn: Turn<'_>, changes: &mut Changes) {
        if let Some(unborn) = self.unborn.take_if(|_| turn.has_changes) {
            if let Some(Birth::Start(key)) = unborn.birth {
                changes.absorb(RequestReceipt::Start(key).changes());
            }
            if let Some(asked_at) = unborn.took_over_at {
                // A bird that `hatch` has left unchanged has taken nothing, however long ago it asked.
                if turn.is_first {
                    turn.gate.rely_on_look_up(asked_at);
                }
                changes.absorb(RequestReceipt::TakeOver.changes());
            }
        }
        if std::mem::take(&mut self.vacates) {
            self.unborn = Some(Box::default());
        }
        if std::mem::take(&mut self.deletes) {
            self.status = Status::Deleted;
        }
    }

    fn discard(&mut self) -> Result<(), String> {
        self.deletes = false;
        self.vacates = false;
        Ok(())
    }
}
