//! Wakes a bird that is suspected of killing its process as soon as its pause ends.

use std::sync::Arc;

use flock_proto::SpeciesId;

use crate::durable::sleepers::pace::{INTERVAL, Pace};
use crate::store::Status;

pub(super) async fn wake_after_pauses(pace: Arc<Pace>) {
    let Pace { plane, storage, .. } = &*pace;
    loop {
        let names = [storage.deaths.pause_ends.next(&storage.clocks).await];
        // The bird may have been stopped during its pause, and a wake-up must not start it again.
        let seen = plane.hlc();
        let rows = storage.client.read(|store, flock| store.load(flock, &names)).await;
        // If the store fails, the search for due rows wakes the bird later.
        for row in rows.unwrap_or_default() {
            if row.status == Status::Live && row.wake_at.is_some() {
                pace.wake(row.name, SpeciesId::of(&row.species), seen, INTERVAL).await;
            }
        }
    }
}
