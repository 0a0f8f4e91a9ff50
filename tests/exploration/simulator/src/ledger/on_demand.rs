//! Logs what birds on demand must not lose: saved changes and checkpoints (I17), and reminders (L7).

use std::collections::{BTreeMap, BTreeSet};

use flock_actix::birds::HatchWhy;

use super::with;

/// Numbers of calls, each with the name of its bird.
type Calls = BTreeMap<u64, String>;

#[derive(Default)]
pub(super) struct Promises {
    /// The calls that lodgers have handled under mild faults, and haven't saved yet.
    unsaved: Calls,
    /// The calls that hoarders have in a confirmed checkpoint.
    checkpointed: Calls,
    /// The calls whose reminders were confirmed.
    reminders: Calls,
    fired: BTreeSet<u64>,
    /// Whether a bird may have two instances, or have lost its checkpoint.
    may_be_split: bool,
}

impl Promises {
    pub(super) fn begin_phase(&mut self) {
        self.unsaved.clear();
    }
}

/// Records whether the flock may be split. No checkpoint is then sure to be the one that is restored.
pub(crate) fn set_may_be_split(may_be_split: bool) {
    with(|ledger| {
        ledger.promises.may_be_split = may_be_split;
        ledger.promises.checkpointed.retain(|_, _| !may_be_split);
    });
}

/// Records that a nest goes before the flock has recovered from another fault. It may have had the
/// last copy of a reminder.
pub(crate) fn double_fault() {
    with(|ledger| ledger.promises.reminders.clear());
}

pub(crate) fn lodger_changes(bird: &str, call: u64) {
    with(|ledger| {
        if ledger.strict {
            ledger.promises.unsaved.insert(call, bird.into());
        }
    });
}

pub(crate) fn lodger_saves(calls: &[u64]) {
    with(|ledger| ledger.promises.unsaved.retain(|call, _| !calls.contains(call)));
}

/// Checks that the earlier instances of a lodger have saved all their changes.
pub(crate) fn lodger_loads(bird: &str) {
    with(|ledger| {
        if let Some((&call, _)) = ledger.promises.unsaved.iter().find(|(_, of)| *of == bird) {
            ledger.fail("I17", format!("{bird} hatches before #{call} was saved"));
        }
    });
}

pub(crate) fn checkpoint_confirmed(bird: &str, call: u64) {
    with(|ledger| {
        ledger.note(bird, format_args!("#{call} is in a checkpoint"));
        if !ledger.promises.may_be_split {
            ledger.promises.checkpointed.insert(call, bird.into());
        }
    });
}

/// Checks that a hoarder hatches with all calls of its confirmed checkpoints. A later merge isn't
/// enough, because the bird answers calls before it.
pub(crate) fn hoarder_hatches(bird: &str, calls: &BTreeSet<u64>, why: HatchWhy) {
    with(|ledger| {
        let owed = ledger.promises.checkpointed.iter().filter(|(_, of)| *of == bird);
        let owed: BTreeSet<u64> = owed.map(|(call, _)| *call).collect();
        ledger.did.restored += u64::from(why == HatchWhy::NestLost && !owed.is_empty());
        if let Some(call) = owed.difference(calls).next() {
            ledger.fail("I17", format!("{bird} hatches without #{call}: {why:?}"));
        }
    });
}

pub(crate) fn reminder_confirmed(bird: &str, call: u64) {
    with(|ledger| {
        ledger.note(bird, format_args!("the reminder of #{call} is confirmed"));
        ledger.promises.reminders.insert(call, bird.into());
    });
}

pub(crate) fn reminder_fires(bird: &str, call: u64) {
    with(|ledger| {
        ledger.note(bird, format_args!("the reminder of #{call} fires"));
        ledger.did.reminders += u64::from(ledger.promises.fired.insert(call));
    });
}

/// Describes a confirmed reminder that hasn't fired, if there is one.
pub(crate) fn open_reminder() -> Option<String> {
    with(|ledger| {
        let Promises { reminders, fired, .. } = &ledger.promises;
        let (call, bird) = reminders.iter().find(|(call, _)| !fired.contains(call))?;
        Some(format!("the reminder of #{call} to {bird} hasn't fired"))
    })
}
