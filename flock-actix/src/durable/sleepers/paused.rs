//! Wakes the birds whose jobs wait for several types, when one of these is paused or resumed. A row is in
//! the queue of one type only, and its bird then chooses one that isn't paused.

use std::sync::Arc;

use tokio::time::sleep;

use crate::durable::format::wake_at::Queue;
use crate::durable::jobs::slots::JobKind;
use crate::durable::sleepers::due::wake_all;
use crate::durable::sleepers::pace::Pace;
use crate::durable::sleepers::search::{POLL_EVERY, Search, Wanted};

pub(super) async fn follow_pauses(pace: Arc<Pace>, species: &'static str) {
    let jobs = &pace.storage.jobs;
    let is_paused =
        |kind: &&JobKind| jobs.slots(kind.type_id).is_some_and(|slots| slots.is_paused());
    let mut handled = None;
    while !pace.plane.is_closed() {
        let paused: Vec<_> =
            jobs.kinds_of(species).iter().filter(is_paused).map(|kind| kind.message).collect();
        // With other members, this nest may take over rows that nobody has woken yet.
        let current = (!paused.is_empty()).then(|| (paused, pace.plane.view().fingerprint()));
        if current != handled && wake_birds(&pace, species).await {
            handled = current;
        }
        sleep(POLL_EVERY).await;
    }
}

/// Returns `false` if the store fails.
async fn wake_birds(pace: &Pace, species: &'static str) -> bool {
    let types = pace.storage.jobs.kinds_of(species).iter().map(|kind| Queue::of_type(kind.message));
    let all: Vec<_> = types.flat_map(|own| [own..=own, own.those_with_time()]).collect();
    for queues in all {
        let search = Search { species, wanted: Wanted::LookingAgainIn(queues), is_rare: false };
        if !wake_all(pace, &search).await {
            return false;
        }
    }
    true
}
