//! Remembers which states an idle bird had merged, so that its next instance doesn't merge them
//! again.
//!
//! A snapshot lists the states that it includes, but the state that an idle bird saves has no such
//! list. The nest of an instance that has lost a conflict resends its state for a minute, to each
//! new owner of the name. So when the winner goes idle, its nest sends the list to all members.

use crate::collections::name_map::NameMap;
use crate::nest::io::Io;
use crate::wire::{Frame, Saved, Snapshot, SnapshotId};
use crate::{BirdName, NestId, Time};

/// How many states are remembered for one bird. The oldest are dropped first.
const MAX_STATES: usize = 8 * Snapshot::PAST;

#[derive(Debug, Default)]
struct SavedByBird {
    past: Vec<SnapshotId>,
    until: Time,
    /// Whether this nest has received the state of a losing instance, which that instance's nest
    /// keeps resending.
    has_rival: bool,
}

#[derive(Debug, Default)]
pub(crate) struct SavedStates(NameMap<SavedByBird>);

impl SavedStates {
    /// Whether the bird has saved this state as part of its own.
    pub(crate) fn contains(&self, name: &BirdName, state: &Snapshot) -> bool {
        self.0.get(name).is_some_and(|saved| {
            saved.past.iter().any(|snapshot_id| snapshot_id.covers(&state.id()))
        })
    }

    /// Notes that a losing instance of this bird has left a state, which its nest will keep
    /// resending. If the bird has gone idle before this news, the members get its list now.
    pub(crate) fn note_rival(&mut self, io: &mut Io, name: &BirdName) {
        let saved = self.add(name, &[], io.now() + io.config.aftermath);
        let was_known = std::mem::replace(&mut saved.has_rival, true);
        if !was_known && !saved.past.is_empty() {
            let view = io.view().clone();
            self.send(io, name, view.others());
        }
    }

    /// Records the states that a local bird has saved.
    pub(super) fn on_idle(&mut self, io: &mut Io, name: &BirdName, past: &[SnapshotId]) {
        if !past.is_empty() {
            self.add(name, past, io.now() + io.config.aftermath);
            let view = io.view().clone();
            self.send(io, name, view.others());
        }
    }

    pub(super) fn on_frame(&mut self, io: &Io, Saved { name, past, remaining }: &Saved) {
        self.add(name, past, io.now() + io.config.aftermath.min(*remaining));
    }

    /// Resends the lists of the birds that have won a conflict on this nest. `to` returns the
    /// receiver for a bird's name.
    pub(crate) fn repeat(&self, io: &mut Io, to: impl Fn(&Io, &BirdName) -> Option<NestId>) {
        for (name, _) in
            self.0.iter().filter(|(_, saved)| saved.has_rival && !saved.past.is_empty())
        {
            self.send(io, name, to(io, name).filter(|to| *to != io.id()));
        }
    }

    /// Forgets the states that no nest sends any more.
    pub(crate) fn expire(&mut self, now: Time) {
        self.0.retain(|_, saved| now < saved.until);
    }

    fn add(&mut self, name: &BirdName, past: &[SnapshotId], until: Time) -> &mut SavedByBird {
        let saved = self.0.get_or_insert_with(name, SavedByBird::default);
        for snapshot_id in past.iter().take(MAX_STATES) {
            if !saved.past.contains(snapshot_id) {
                saved.past.push(*snapshot_id);
            }
        }
        saved.past.drain(..saved.past.len().saturating_sub(MAX_STATES));
        saved.until = saved.until.max(until);
        saved
    }

    fn send(&self, io: &mut Io, name: &BirdName, to: impl IntoIterator<Item = NestId>) {
        if let Some(known) = self.0.get(name).filter(|known| known.has_rival) {
            let remaining = known.until.since(io.now());
            let saved = Saved { name: name.clone(), past: known.past.clone(), remaining };
            io.send_to_all(to, &Frame::Saved(saved));
        }
    }
}
