//! Tells watchers the epoch of a bird on this nest. This is a long poll: if the watcher knows the current epoch
//! already, the answer waits for a change.

use std::sync::Arc;
use std::time::Duration;

use flock_proto::{BirdName, Location, NestId};
use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;
use tokio::time::timeout;

use crate::base::codec;
use crate::base::error::CallError;
use crate::cluster::control::core_handle::Core;
use crate::cluster::delivery::epoch::SentEpoch;
use crate::cluster::delivery::reply::ReplyTo;
use crate::cluster::delivery::{DataPlane, service};

/// How long an answer waits for a change.
pub(super) const LONG_POLL: Duration = Duration::from_secs(4);

/// How many questions of other nests may wait.
const MAX_WAITING: usize = 65_536;

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Question {
    pub(super) bird: BirdName,
    /// The id of the last epoch that the watcher has seen.
    pub(super) known: Option<u32>,
}

#[derive(Serialize, Deserialize)]
pub(super) enum Answer {
    Runs(SentEpoch),
    /// The bird has yet to move here from that nest.
    On(NestId),
    Asleep,
    Unclear,
}

pub(crate) fn start(core: Arc<Core>, plane: &Arc<DataPlane>) {
    let room = Arc::new(Semaphore::new(MAX_WAITING));
    let weak = Arc::downgrade(plane);
    let serve = move |body: &[u8], reply: ReplyTo| {
        let Some(plane) = weak.upgrade() else { return };
        let question = match codec::decode::<Question>(body) {
            Ok(question) => question,
            Err(error) => return reply.fail(error),
        };
        let Ok(permit) = room.clone().try_acquire_owned() else {
            return reply.fail(CallError::Overloaded);
        };
        let core = core.clone();
        plane.clone().spawn(async move {
            service::answer(reply, &answer(&core, &plane, question).await);
            drop(permit);
        });
    };
    let _ = plane.epochs.server.set(Box::new(serve));
}

pub(super) async fn answer(core: &Core, plane: &DataPlane, question: Question) -> Answer {
    let Question { bird, known } = question;
    let find = || plane.table.find(bird.as_str(), bird.hash64());
    if let Some(entry) = find() {
        let changes = entry.changes();
        let change = async {
            loop {
                let changed = changes.notified();
                if entry.running_epoch().is_none_or(|epoch| Some(epoch.id) != known) {
                    break;
                }
                changed.await;
            }
        };
        let _ = timeout(LONG_POLL, change).await;
    }
    // After a partition, a watcher must not learn of the new epoch before the state of the bird's rival has
    // arrived. The watcher would react by registering with the bird again. That would change this instance's state,
    // so it could no longer simply adopt the rival's.
    let epoch = find().and_then(|entry| entry.running_epoch());
    match core.inspect(move |nest| nest.locate(&bird)).await {
        Some(Location::Here) => epoch.map_or(Answer::Unclear, Answer::Runs),
        Some(Location::On(nest)) => Answer::On(nest),
        Some(Location::Asleep) => Answer::Asleep,
        Some(Location::Unclear) | None => Answer::Unclear,
    }
}
