//! The properties, and the serial history with which a run is compared.

use super::Step;
use super::world::{BIRDS, Set, Stage};
use crate::step::Violation;

/// What must hold in every run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Property {
    /// Each member, even one that declines, has read what all before it have left.
    Serializability,
    /// The rows have all changes of the committed members.
    Atomicity,
    /// No row and no free bird has a change that isn't committed.
    NoEscapedTurn,
    /// A caller is answered only when the store has its receipt.
    NoEarlyAnswer,
    /// At most one member commits with each key.
    OncePerKey,
    /// Without further faults, all transactions end and all birds become free, even if no wait times out.
    NoDeadlock,
    /// No transaction is sent away for ever. The search itself checks this.
    NoLivelock,
}

impl Property {
    /// The name in a violation.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Serializability => "serializability",
            Self::Atomicity => "atomicity",
            Self::NoEscapedTurn => "no escaped turn",
            Self::NoEarlyAnswer => "no early answer",
            Self::OncePerKey => "once per key",
            Self::NoDeadlock => "no deadlock",
            Self::NoLivelock => "no livelock",
        }
    }
}

impl Step<'_> {
    /// Appends a member to the serial history.
    pub(super) fn note_commit(&mut self, who: usize, is_kept: bool) {
        if self.world.receipts.has(self.scene.plans[who].key) {
            self.violate(
                Property::OncePerKey,
                format!("transaction {who} commits with a used key"),
            );
        }
        for (bird, seen) in self.world.transactions[who].seen.into_iter().enumerate() {
            let Some(seen) = seen else { continue };
            let serial = self.world.serial[bird];
            if seen != serial {
                let what =
                    format!("transaction {who} has read {seen:?} at bird {bird}, not {serial:?}");
                self.violate(Property::Serializability, what);
            }
            if is_kept {
                self.world.serial[bird].add(who);
            }
        }
    }

    pub(super) fn check_answer(&mut self, who: usize) {
        if !self.world.receipts.has(self.scene.plans[who].key) {
            self.violate(Property::NoEarlyAnswer, format!("transaction {who} has no receipt"));
        }
    }

    pub(super) fn check(&mut self) {
        for (number, bird) in self.world.birds.into_iter().enumerate() {
            let serial = self.world.serial[number];
            let visible = if bird.hold.is_some() { bird.row } else { bird.row | bird.memory };
            if visible - serial != Set::NONE {
                let what = format!("bird {number} shows {visible:?}, not {serial:?}");
                self.violate(Property::NoEscapedTurn, what);
            }
            if serial - bird.row != Set::NONE {
                let what = format!("the row of bird {number} has {:?}, not {serial:?}", bird.row);
                self.violate(Property::Atomicity, what);
            }
        }
    }

    pub(super) fn check_rest(&mut self) {
        let waiting = self.scene.all() - self.at(Stage::Done);
        let held: Set = (0..BIRDS).filter(|&bird| self.world.birds[bird].hold.is_some()).collect();
        if waiting != Set::NONE || held != Set::NONE {
            let what =
                format!("the transactions {waiting:?} wait, and the birds {held:?} are held");
            self.violate(Property::NoDeadlock, what);
        }
    }

    fn violate(&mut self, property: Property, what: String) {
        self.violation.get_or_insert(Violation { invariant: property.name(), what });
    }
}
