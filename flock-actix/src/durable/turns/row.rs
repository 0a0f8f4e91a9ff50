//! The bird's existence as a participant of turns: its first commit creates it, and a turn can delete it.

use crate::durable::format::receipts::RequestReceipt;
use crate::durable::format::record::Birth;
use crate::durable::turns::participant::{Committed, Participant, Turn};
use crate::store::{Changes, Status};

pub(crate) struct RowPart {
    pub(crate) status: Status,
    /// Set until a turn creates the row.
    unborn: Option<Birth>,
    deletes: bool,
}

impl RowPart {
    /// Whether the bird is in the store, or will be with its next commit.
    pub(crate) const fn exists(&self) -> bool {
        self.unborn.is_none()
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
        let unborn = (!bird.has_row).then_some(bird.record.birth);
        Self { status: Status::Live, unborn, deletes: false }
    }

    fn has_changes(&self) -> bool {
        self.deletes
    }

    fn seal(&mut self, turn: Turn<'_>, changes: &mut Changes) {
        if let Some(Birth::Start(key)) = self.unborn.take_if(|_| turn.has_changes) {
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
