//! The bird's events as a participant of turns. They wait in the feed, which keeps their order with
//! the followers' snapshots, and learn here whether their turn was undone.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::durable::storage::gate::Gate;
use crate::durable::turns::participant::{Committed, Participant, Turn};
use crate::store::Changes;

pub(crate) struct Events(Option<Arc<AtomicBool>>);

impl Events {
    /// Returns a flag that is set if the open turn is undone, and the instance goes on.
    pub(crate) fn add(&mut self) -> Arc<AtomicBool> {
        self.0.get_or_insert_default().clone()
    }
}

impl Participant for Events {
    fn load(_: &mut Committed) -> Self {
        Self(None)
    }

    fn has_changes(&self) -> bool {
        false
    }

    fn seal(&mut self, _: Turn<'_>, _: &mut Changes) {
        self.0 = None;
    }

    fn discard(&mut self) -> Result<(), String> {
        self.0.take().inspect(|is_undone| is_undone.store(true, Ordering::Release));
        Ok(())
    }

    fn close(&mut self, _: &Gate) {
        self.0 = None;
    }
}
