//! Warns of risky patterns in the code of durable birds, once for each species.

use std::collections::HashSet;
use std::sync::Mutex;

use flock_proto::{Event, Shown};

use crate::durable::format::key_space::KeySpace;
use crate::durable::reminders::stored::StoredReminder;
use crate::durable::storage::gate::Gate;
use crate::runtime::lock;

/// What this nest has warned of, with the wire name of the species.
#[derive(Default)]
pub(super) struct Warnings(Mutex<HashSet<(String, Pattern)>>);

#[derive(PartialEq, Eq, Hash)]
enum Pattern {
    GuardAcrossAwait,
    UnusedMap(KeySpace),
    NoCopies,
    /// With the wire name of the reminder's message, if it has a value.
    HandlerAtRisk(Option<String>),
}

impl Warnings {
    pub(super) fn warn_of_handler(&self, gate: &Gate, reminder: &StoredReminder) {
        let message = reminder.value.as_ref().map(|it| it.message.clone());
        if self.is_new(gate, Pattern::HandlerAtRisk(message)) {
            let (bird, reminder) = (gate.name().clone(), reminder.name.clone());
            gate.storage().report(Event::HandlerAtRisk { bird, reminder });
        }
    }

    pub(super) fn warn_of_guard(&self, gate: &Gate) {
        if self.is_new(gate, Pattern::GuardAcrossAwait) {
            tracing::warn!(
                "{} holds a guard of its state or map across an await, so its messages and answers \
                 wait; drop the guard before the await",
                Shown(gate.name().as_str())
            );
        }
    }

    pub(super) fn warn_of_unused_map(&self, gate: &Gate, map: KeySpace) {
        if self.is_new(gate, Pattern::UnusedMap(map.clone())) {
            tracing::warn!(
                "{} doesn't ask for {map}, whose entries stay in the store; if you have renamed the \
                 map, give it its old name again",
                Shown(gate.name().as_str())
            );
        }
    }

    pub(super) fn warn_of_no_copies(&self, gate: &Gate, why: &str) {
        if self.is_new(gate, Pattern::NoCopies) {
            tracing::warn!(
                "an upgrade or a dropped field overwrites stored values of {} and other birds of its \
                 species, and no copy is kept: {why}",
                Shown(gate.name().as_str())
            );
        }
    }

    fn is_new(&self, gate: &Gate, pattern: Pattern) -> bool {
        let species = gate.species();
        lock(&self.0).insert((species, pattern))
    }
}
