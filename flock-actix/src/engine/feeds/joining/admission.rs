//! Accepts or refuses a follower, once its snapshot is ready.
//!
//! A follower's position among the events is fixed when its handler returns, but its snapshot may come later. That
//! snapshot can be an `Err`, which refuses the follower. So the follower is provisional until then. It isn't in the
//! presence list, and it can't read an event, because its call hasn't been answered.

use std::sync::Arc;

use bytes::Bytes;
use flock_proto::{Hlc, NestId};
use tokio::sync::oneshot;

use crate::base::error::CallError;
use crate::engine::feeds::publisher::{Join, Joined, Publisher, Step};
use crate::engine::feeds::wire::{Accepted, FollowAnswer, FollowCall, LogExtent, Refusal, is_err};

pub(super) struct Admission {
    publisher: Arc<Publisher>,
    /// `None` for this nest.
    nest: Option<NestId>,
    join_id: u64,
    made: Hlc,
    log: Option<LogExtent>,
    is_snapshot_a_map: bool,
    /// The name under which a returning follower was present.
    former_name: Option<String>,
    joined: oneshot::Receiver<Result<Joined, Refusal>>,
}

impl Admission {
    /// Asks the feed to add the follower, at the position after all events that were published until now.
    pub(super) fn begin(
        publisher: Arc<Publisher>,
        nest: Option<NestId>,
        call: FollowCall,
        log: Option<LogExtent>,
    ) -> Self {
        let FollowCall {
            join_id,
            replaces,
            presence,
            previous_presence,
            is_snapshot_a_map,
            extra_records,
            ..
        } = call;
        let former_name = replaces.and(presence.as_ref()).map(|presence| presence.name.clone());
        let (to, joined) = oneshot::channel();
        let join = Join {
            nest,
            join_id,
            replaces,
            presence,
            previous_presence,
            extra_records,
            joined: to,
        };
        publisher.take(Step::Join(Box::new(join)), || None);
        let made = publisher.plane().hlc();
        Self { publisher, nest, join_id, made, log, is_snapshot_a_map, former_name, joined }
    }

    /// Returns the answer to the follower's call.
    pub(super) async fn finish(
        self,
        snapshot: Result<Bytes, CallError>,
    ) -> Result<FollowAnswer, CallError> {
        let Self { publisher, nest, join_id, made, log, .. } = self;
        let is_refused = !self.is_snapshot_a_map && snapshot.as_deref().is_ok_and(is_err);
        let joined = self.joined.await.ok();
        if is_refused && let Some(name) = &self.former_name {
            publisher.stop_waiting_for(name);
        }
        let subscription = joined.iter().flatten().map(|joined| joined.subscription).next();
        let answer = snapshot.and_then(|snapshot| match joined {
            _ if is_refused => Ok(Err(Refusal::Refused(snapshot))),
            Some(joined) => Ok(joined.and_then(|mut joined| {
                publisher.admit(&mut joined)?;
                Ok(Accepted { session: joined.session, made, snapshot, log })
            })),
            None => Err(CallError::Interrupted),
        });
        if let Some(subscription) = subscription.filter(|_| !matches!(answer, Ok(Ok(_)))) {
            publisher.leave(nest, subscription, join_id);
        }
        answer
    }
}
