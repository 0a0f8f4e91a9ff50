//! What an instance keeps on a nest whose birds [stay awake](crate::Builder::stay_awake).
//!
//! The core doesn't know of that setting. To it, the species has the usual idle time, so it hatches the
//! birds of a dead nest only when they are needed, and forgets the others after that time. The rest:
//!
//! - `supervision::idle_timer` sets no timer for such a bird.
//! - `memory` chooses the birds that sleep, and bounds their number.
//! - `supervision::instance_ends` lets an unused bird sleep when it is told to move.

use std::sync::Arc;

use crate::delivery::DataPlane;
use crate::durable::life::loaded::Loaded;
use crate::memory::Uses;

pub(crate) struct Stay {
    pub(crate) uses: Arc<Uses>,
}

impl Stay {
    /// A bird with an idle time gets one, too, because it competes for the same budget.
    pub(crate) fn new(loaded: &Loaded, plane: &DataPlane) -> Option<Self> {
        let uses = || Arc::new(Uses::new(loaded.stays_awake, plane.now()));
        plane.settings.stays_awake.then(|| Self { uses: uses() })
    }
}
