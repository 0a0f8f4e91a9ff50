//! Tells other threads that a bird may have fallen asleep or ended, on any nest.

use flock_proto::wire::Frame;
use flock_proto::{Event, Input};

use crate::base::runtime::watched::Watched;

/// A counter that grows whenever the registry may have changed in such a way.
#[derive(Debug, Default)]
pub(crate) struct RegistryChanges(Watched<u64>);

impl RegistryChanges {
    /// Events aren't enough: the core has none for a bird that wakes and sleeps within one frame.
    pub(super) fn on_inputs(&self, inputs: &[Input]) {
        let has_ops =
            |input: &Input| matches!(input, Input::Frame { frame, .. } if Frame::is_ops(frame));
        if inputs.iter().any(has_ops) {
            self.0.change(|count| *count += 1);
        }
    }

    pub(super) fn on_events(&self, events: &[Event]) {
        if events.iter().any(|event| matches!(event, Event::Ended(..))) {
            self.0.change(|count| *count += 1);
        }
    }

    pub(crate) fn count(&self) -> u64 {
        *self.0.borrow()
    }

    /// Waits until the counter differs from `count`.
    pub(crate) async fn after(&self, count: u64) {
        self.0.wait_for(|current| *current != count).await;
    }
}
