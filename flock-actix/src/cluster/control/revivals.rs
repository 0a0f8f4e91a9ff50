//! Revives grounded birds after a pause.
//!
//! The nest that owns a bird revives it. Every nest notes when the bird was grounded, so the pause doesn't begin
//! again if the bird gets another owner.

use std::sync::Arc;
use std::time::Duration;

use flock_proto::{BirdName, Input, Nest, Time};

use crate::cluster::control::core_handle::Core;
use crate::cluster::delivery::DataPlane;

/// How often a nest checks for birds that are due. Also the deadline of each request, because the next check
/// repeats it.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// How many birds one check revives.
const MAX_AT_ONCE: usize = 1024;

pub(crate) async fn run(core: Arc<Core>, plane: Arc<DataPlane>, pause: Duration) {
    loop {
        tokio::time::sleep(LOOK_EVERY).await;
        let now = plane.now();
        let Some(due) = core.inspect(move |nest| due(nest, now, pause)).await else { return };
        for name in due {
            let core = core.clone();
            let revive = move |req, deadline| Input::Revive { req, name, deadline };
            plane.spawn(async move { drop(core.ask(LOOK_EVERY, revive).await) });
        }
    }
}

fn due(nest: &Nest, now: Time, pause: Duration) -> Vec<BirdName> {
    let can_run = |name: &&BirdName| nest.find(name).is_some_and(|bird| !bird.unplaced);
    nest.grounded_for(now, pause).filter(can_run).take(MAX_AT_ONCE).cloned().collect()
}
