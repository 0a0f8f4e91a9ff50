//! The bird's existence as a participant of turns: its first change creates it, and a turn can delete it.

use bytes::Bytes;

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
}

struct Unborn {
    birth: Birth,
    remains: Option<Row>,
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
        let remains = self.unborn.as_mut().and_then(|it| it.remains.as_mut());
        if let Some(row) = remains.filter(|it| it.record != record) {
            let wake_at =
                Record::decode(&record).ok().and_then(|it| it.wake_at(row.status, || now));
            row.wake_at = wake_at.map(WakeAt::encode);
            row.record = record;
        }
    }

    pub(crate) const fn delete(&mut self) {
        self.deletes = true;
    }

    pub(crate) const fn deletes(&self) -> bool {
        self.deletes
    }
}

impl Participant for RowPart {
    fn load(bird: &mut Committed) -> Self {
        let birth = bird.record.birth;
        let unborn = (!bird.has_row).then(|| Unborn { birth, remains: bird.remains.take() }.into());
        Self { status: Status::Live, unborn, deletes: false }
    }

    fn has_changes(&self) -> bool {
        self.deletes
    }

    fn seal(&mut self, turn: Turn<'_>, changes: &mut Changes) {
        if let Some(Birth::Start(key)) =
            self.unborn.take_if(|_| turn.has_changes).map(|it| it.birth)
        {
            changes.absorb(RequestReceipt::Start(key).changes());
        }
        if std::mem::take(&mut self.deletes) {
            self.status = Status::Deleted;
        }
    }

    fn discard(&mut self) -> Result<(), String> {
        self.deletes = false;
        Ok(())
    }
}
