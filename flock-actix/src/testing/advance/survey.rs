//! What one survey of a flock has found.

use std::time::Duration;

use flock_proto::BirdName;

#[derive(Default)]
pub(super) struct Survey {
    /// How long until something is due, and for which bird.
    pub(super) next: Option<(Duration, BirdName)>,
    pub(super) overdue: Vec<String>,
    /// What the survey itself waits for, in case that never ends.
    pub(super) waking: Option<String>,
}

impl Survey {
    pub(super) fn note_due(&mut self, after: Duration, bird: &BirdName) {
        if self.next.as_ref().is_none_or(|(known, _)| after < *known) {
            self.next = Some((after, bird.clone()));
        }
    }
}
