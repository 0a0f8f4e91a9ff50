//! Accepts or refuses a follower, once its snapshot is ready.
//!
//! A follower's position among the events is fixed when its handler returns, but its snapshot may come later. If
//! that snapshot can be an `Err` that refuses the follower, the follower is provisional until then. It isn't in the
//! presence list, and it can't read an event, because its call hasn't been answered.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use flock_proto::{Hlc, NestId};
use tokio::sync::oneshot;
use tokio::time::timeout;

use crate::base::error::CallError;
use crate::engine::feeds::publisher::held::Precondition;
use crate::engine::feeds::publisher::{Join, Joined, Publisher, Step};
use crate::engine::feeds::wire::{
    Accepted, ExtraRecordsAck, FollowAnswer, FollowCall, Refusal, is_err,
};

/// How long the feed waits for the snapshot of a follower on a nest of version 0.1.2 or 0.1.3.
///
/// Such a nest can't decode [`Refusal::Refused`], so its follower is refused through
/// [`Publisher::refuse_old_nest`]. That works only if the follower hasn't been added to the feed yet. If the
/// snapshot takes longer, the nest gets the refusal and fails to decode it, which also ends the follower.
const WAIT_FOR_OLD_NEST: Duration = Duration::from_secs(1);

pub(super) struct Admission {
    publisher: Arc<Publisher>,
    /// `None` for this nest.
    nest: Option<NestId>,
    join_id: u64,
    made: Hlc,
    extra_records_ack: Option<ExtraRecordsAck>,
    is_provisional: bool,
    /// The name under which a returning follower was present.
    former_name: Option<String>,
    /// Tells the feed whether to add the follower. Set only if the follower is provisional, and on an old nest.
    decision: Option<oneshot::Sender<bool>>,
    joined: oneshot::Receiver<Result<Joined, Refusal>>,
}

impl Admission {
    /// Asks the feed to add the follower, at the position after all events that were published until now.
    pub(super) fn begin(
        publisher: Arc<Publisher>,
        nest: Option<NestId>,
        call: FollowCall,
        extra_records_ack: Option<ExtraRecordsAck>,
    ) -> Self {
        let FollowCall {
            join_id,
            replaces,
            presence,
            previous_presence,
            while_ok,
            extra_records,
            ..
        } = call;
        let is_provisional = publisher.checks_followers() || while_ok == Some(true);
        let former_name = replaces.and(presence.as_ref()).map(|presence| presence.name.clone());
        let (decision, precondition) =
            (is_provisional && while_ok.is_none()).then(wait_for_snapshot).unzip();
        let (to, joined) = oneshot::channel();
        let join = Join {
            nest,
            join_id,
            replaces,
            presence,
            is_provisional,
            previous_presence,
            extra_records,
            joined: to,
        };
        publisher.take(Step::Join(Box::new(join)), || precondition);
        let made = publisher.plane().hlc();
        Self {
            publisher,
            nest,
            join_id,
            made,
            extra_records_ack,
            is_provisional,
            former_name,
            decision,
            joined,
        }
    }

    /// Returns the answer to the follower's call.
    pub(super) async fn finish(
        self,
        snapshot: Result<Bytes, CallError>,
    ) -> Result<FollowAnswer, CallError> {
        let Self { publisher, nest, join_id, made, extra_records_ack, .. } = self;
        let is_refused = self.is_provisional && snapshot.as_deref().is_ok_and(is_err);
        let is_old_nest = self.decision.is_some();
        if let Some(decision) = self.decision {
            // The send fails if the feed has stopped waiting.
            let _ = decision.send(!is_refused);
        }
        let joined = self.joined.await.ok();
        if is_refused && let Some(name) = &self.former_name {
            publisher.stop_waiting_for(name);
        }
        let subscription = joined.iter().flatten().map(|joined| joined.subscription).next();
        let answer = snapshot.and_then(|snapshot| match (joined, nest) {
            (None, Some(nest)) if is_refused && is_old_nest => {
                let session = Some(publisher.refuse_old_nest(nest, join_id));
                Ok(Ok(Accepted { session, made, snapshot, extra_records_ack }))
            }
            _ if is_refused => Ok(Err(Refusal::Refused(snapshot))),
            (Some(joined), _) => Ok(joined.and_then(|mut joined| {
                publisher.admit(&mut joined)?;
                Ok(Accepted { session: joined.session, made, snapshot, extra_records_ack })
            })),
            (None, _) => Err(CallError::Interrupted),
        });
        if let Some(subscription) = subscription.filter(|_| !matches!(answer, Ok(Ok(_)))) {
            publisher.leave(nest, subscription, join_id);
        }
        answer
    }
}

fn wait_for_snapshot() -> (oneshot::Sender<bool>, Precondition) {
    let (decision, decided) = oneshot::channel();
    let decided = timeout(WAIT_FOR_OLD_NEST, decided);
    let should_apply = Box::pin(async move { Ok(!matches!(decided.await, Ok(Ok(false)))) });
    (decision, Precondition { turn: None, should_apply })
}
