//! Decides whether a follower stays, once its snapshot is there.
//!
//! A follower gets its place among the events when its handler returns, and its snapshot may come
//! later. If that can refuse it, the follower is *on trial* meanwhile: it isn't present, and it can't
//! read an event, because it lacks the answer to its call.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use flock_proto::{Hlc, NestId};
use tokio::sync::oneshot;
use tokio::time::timeout;

use crate::error::CallError;
use crate::feeds::publisher::held::Hold;
use crate::feeds::publisher::{Join, Joined, Publisher, Step};
use crate::feeds::wire::{Accepted, FollowAnswer, FollowCall, Granted, Refusal, is_err};

/// How long the feed waits for the snapshot of an old nest's follower. Such a nest learns of a refusal
/// only if the follower has got no place. After this time, it fails to decode the refusal instead, which
/// ends the follower, too.
const WAIT_FOR_OLD_NEST: Duration = Duration::from_secs(1);

pub(super) struct Admission {
    publisher: Arc<Publisher>,
    /// `None` for this nest.
    nest: Option<NestId>,
    join_id: u64,
    made: Hlc,
    granted: Option<Granted>,
    is_on_trial: bool,
    /// The name under which a returning follower was present.
    former_name: Option<String>,
    /// Tells the feed whether the follower of an old nest gets a place.
    gets_place: Option<oneshot::Sender<bool>>,
    joined: oneshot::Receiver<Result<Joined, Refusal>>,
}

impl Admission {
    /// Asks the feed for a place behind the events that were published until now.
    pub(super) fn begin(
        publisher: Arc<Publisher>,
        nest: Option<NestId>,
        call: FollowCall,
        granted: Option<Granted>,
    ) -> Self {
        let FollowCall { join_id, replaces, presence, inherited, while_ok, extras, .. } = call;
        let is_on_trial = publisher.checks_followers() || while_ok == Some(true);
        let former_name = replaces.and(presence.as_ref()).map(|presence| presence.name.clone());
        let (gets_place, hold) =
            (is_on_trial && while_ok.is_none()).then(hold_for_snapshot).unzip();
        let (to, joined) = oneshot::channel();
        let join =
            Join { nest, join_id, replaces, presence, is_on_trial, inherited, extras, joined: to };
        publisher.take(Step::Join(Box::new(join)), || hold);
        let made = publisher.plane().hlc();
        Self {
            publisher,
            nest,
            join_id,
            made,
            granted,
            is_on_trial,
            former_name,
            gets_place,
            joined,
        }
    }

    /// Returns the answer to the follower's call.
    pub(super) async fn finish(
        self,
        snapshot: Result<Bytes, CallError>,
    ) -> Result<FollowAnswer, CallError> {
        let Self { publisher, nest, join_id, made, granted, .. } = self;
        let is_refused = self.is_on_trial && snapshot.as_deref().is_ok_and(is_err);
        let is_old_nest = self.gets_place.is_some();
        if let Some(gets_place) = self.gets_place {
            // The send fails if the feed has stopped waiting.
            let _ = gets_place.send(!is_refused);
        }
        let joined = self.joined.await.ok();
        if is_refused && let Some(name) = &self.former_name {
            publisher.give_up_on(name);
        }
        let subscription = joined.iter().flatten().map(|joined| joined.subscription).next();
        let answer = snapshot.and_then(|snapshot| match (joined, nest) {
            (None, Some(nest)) if is_refused && is_old_nest => {
                let session = Some(publisher.turn_away(nest, join_id));
                Ok(Ok(Accepted { session, made, snapshot, granted }))
            }
            _ if is_refused => Ok(Err(Refusal::Refused(snapshot))),
            (Some(joined), _) => Ok(joined.and_then(|mut joined| {
                publisher.admit(&mut joined)?;
                Ok(Accepted { session: joined.session, made, snapshot, granted })
            })),
            (None, _) => Err(CallError::Interrupted),
        });
        if let Some(subscription) = subscription.filter(|_| !matches!(answer, Ok(Ok(_)))) {
            publisher.leave(nest, subscription, join_id);
        }
        answer
    }
}

fn hold_for_snapshot() -> (oneshot::Sender<bool>, Hold) {
    let (gets_place, told) = oneshot::channel();
    let told = timeout(WAIT_FOR_OLD_NEST, told);
    let verdict = Box::pin(async move { Ok(!matches!(told.await, Ok(Ok(false)))) });
    (gets_place, Hold { turn: None, verdict })
}
