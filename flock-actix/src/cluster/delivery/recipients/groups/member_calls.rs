//! The calls of other nests to this nest's members of groups. A nest that leaves finishes them first.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use flock_proto::Time;
use tokio::time::sleep;

use crate::base::runtime::lock;
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::recipients::wire::{Failure, Question, Target};

/// A nest that has left can't refuse a call. So it stays until no call to a member has arrived for this long.
const QUIET_FOR: Duration = Duration::from_millis(250);

const LOOK_AGAIN: Duration = Duration::from_millis(10);

/// Delays the leave until it is dropped.
pub(crate) type OpenCall = Arc<()>;

#[derive(Default)]
pub(crate) struct MemberCalls(Mutex<State>);

#[derive(Default)]
struct State {
    is_draining: bool,
    quiet_at: Time,
    open: OpenCall,
}

impl MemberCalls {
    /// From the start of a leave, the members here take no calls of other nests. Recipients still do.
    pub(crate) fn admit(
        &self,
        question: &Question,
        now: Time,
    ) -> Result<Option<OpenCall>, Failure> {
        let mut state = lock(&self.0);
        match question {
            Question::Message(Target::Actor(_), ..) | Question::Group(_) => return Ok(None),
            Question::Message(..) => state.quiet_at = now + QUIET_FOR,
        }
        if state.is_draining { Err(Failure::Gone) } else { Ok(Some(state.open.clone())) }
    }

    pub(crate) async fn drain(&self, plane: &DataPlane) {
        lock(&self.0).is_draining = true;
        // The birds need most of the time.
        let until = plane.now() + plane.settings.leave_timeout / 6;
        while plane.now() < until && self.is_busy(plane.now()) {
            sleep(LOOK_AGAIN).await;
        }
    }

    pub(super) fn is_draining(&self) -> bool {
        lock(&self.0).is_draining
    }

    fn is_busy(&self, now: Time) -> bool {
        let state = lock(&self.0);
        now < state.quiet_at || Arc::strong_count(&state.open) > 1
    }
}
