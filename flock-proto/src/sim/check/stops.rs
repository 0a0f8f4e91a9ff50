//! Invariant I6 for the end of an instance: no bird is stopped without a reason.

use std::collections::BTreeSet;

use crate::sim::check::Checks;
use crate::{BirdName, Input};

/// The names that a stop, an end or a failed hatch may have freed since the flock last converged.
#[derive(Debug, Default)]
pub(in crate::sim) struct MayBeFreed(BTreeSet<BirdName>);

impl MayBeFreed {
    pub(in crate::sim) fn note(&mut self, input: &Input) {
        match input {
            Input::Many(inputs) => inputs.iter().for_each(|input| self.note(input)),
            Input::Stop { name, .. }
            | Input::Undo { name, .. }
            | Input::Ended { name, .. }
            | Input::HatchFailed { name, .. }
            | Input::Grounded { name, .. } => drop(self.0.insert(name.clone())),
            _ => {}
        }
    }

    fn has(&self, name: &BirdName) -> bool {
        self.0.contains(name)
    }
}

impl Checks {
    /// Checks that an instance ends with `EndWhy::Stopped` only if its name may have been freed.
    pub(in crate::sim) fn on_told_stopped(&mut self, name: &BirdName, host: usize) {
        if !self.may_be_freed.has(name) {
            self.fail("I6", format!("host {host} stops {name}, but nobody has asked for that"));
        }
    }
}
