//! Passes a membership on when its bird moves, so that the bird gets each broadcast once, and in order.
//!
//! Each broadcast goes to both nests, but reaches them at different times. So both hold their broadcasts for the bird,
//! until the old nest has said which ones it has delivered.
//!
//! ```text
//! old nest                                          new nest
//!     |  the instance ends; holds broadcasts            |
//!     |  a chirp, by the bird's name                    |
//!     |------------------------------------------------>|  the instance joins; holds broadcasts
//!     |<------------------------------------------------|  TakeOver, to all nests
//!     |<------------------------------------------------|  the chirp's answer
//!     |  Flush, to all nests                            |
//!     |  ends the membership                            |
//!     |  casts what it holds, by the bird's name        |
//!     |------------------------------------------------>|
//!     |  answers TakeOver: each sender's last broadcast |
//!     |------------------------------------------------>|  Flush, to all nests
//!     |                                                 |  drops those, and delivers the later ones
//! ```
//!
//! The first `Flush` brings the old nest all that was sent before the join. The second brings the new nest all that the
//! old one has delivered. If the bird moves on meanwhile, its second handover waits for the first.
//!
//! If the old nest dies, the new one delivers all that it holds.

use std::sync::Arc;
use std::time::Duration;

use flock_proto::{BirdName, Input};
use serde::de::DeserializeOwned;
use tokio::time::{Instant, sleep};

use crate::base::error::{CallError, GroupError};
use crate::cluster::delivery::shutdown::LeaveDelay;

use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::recipients::groups::memberships::{BirdState, Membership};
use crate::cluster::delivery::recipients::groups::questions::Asked;
use crate::cluster::delivery::recipients::groups::wire::{
    BirdMembership, BirdMethod, Broadcast, GroupQuestion,
};
use crate::cluster::delivery::recipients::warn;
use crate::cluster::delivery::recipients::wire::{Id, encode};

/// How long a step of a handover may take. A cast has as long to follow its bird.
const STEP_WITHIN: Duration = Duration::from_secs(60);

const LOOK_AGAIN: Duration = Duration::from_millis(20);

struct Handover {
    plane: Arc<DataPlane>,
    id: Id,
    membership: BirdMembership,
    method: BirdMethod,
}

/// Makes an instance of a bird a member.
pub(crate) fn join(plane: &Arc<DataPlane>, new: Membership) -> Result<(), GroupError> {
    let bird = new.bird.as_ref().map(|bird| (bird.method, bird.follows_another));
    let membership = new.of_bird();
    let id = plane.recipients.memberships.join(plane, new)?;
    let (Some(id), Some(membership), Some((method, follows_another))) = (id, membership, bird)
    else {
        return Ok(());
    };
    plane.nest.submit(Input::KeepRunning { name: membership.bird.clone() });
    if follows_another {
        // At once, so that the question precedes this nest's answer to the `Flush`.
        let asked = Asked::all(plane, &GroupQuestion::TakeOver(membership.clone()));
        plane.spawn(Handover { plane: plane.clone(), id, membership, method }.take_over(asked));
    }
    Ok(())
}

/// Begins to hand over the memberships of a bird that moves. Call this before the core learns of the departure.
pub(crate) fn begin(plane: &Arc<DataPlane>, bird: &BirdName) {
    for (id, membership, method) in plane.recipients.memberships.depart(bird) {
        let delay = LeaveDelay::new(plane);
        let handover = Handover { plane: plane.clone(), id, membership, method };
        plane.spawn(async move {
            handover.hand_over().await;
            drop(delay);
        });
    }
}

impl Handover {
    /// The old nest's part.
    async fn hand_over(&self) -> Option<()> {
        let recipients = &self.plane.recipients;
        while recipients.memberships.with_bird(self.id, |bird| bird.follows_another)? {
            sleep(LOOK_AGAIN).await;
        }
        let reached = self.step(self.reach_bird()).await.unwrap_or(Err(CallError::TimedOut));
        let has_rival = self.flush().await;
        let (bird, last) = recipients.memberships.end_departed(self.id)?;
        let BirdState { held, successors, .. } = *bird;
        let has_ended = matches!(reached, Err(CallError::NoSuchBird));
        if let Err(error) = &reached
            && !has_ended
        {
            let BirdMembership { bird, group, .. } = &self.membership;
            let effect = format_args!("{bird} may miss broadcasts to the group {group}");
            warn(
                &self.plane,
                &format_args!("{effect}: it hasn't answered after its move: {error}"),
            );
        }
        let mut held = held.filter(|_| !has_ended && !has_rival).unwrap_or_default();
        if held.len() > 0 {
            self.cast(&held.take());
            // The broadcasts that the new nest holds must come after these.
            let bird = std::slice::from_ref(&self.membership.bird);
            self.step(self.plane.await_casts(bird, STEP_WITHIN)).await;
        }
        let last = encode(&last);
        successors.into_iter().for_each(|caller| caller.finish(&self.plane, Ok(last.clone())));
        recipients.peers.flush(&self.plane).await;
        Some(())
    }

    /// The new nest's part.
    async fn take_over(self, asked: Vec<Asked>) {
        let memberships = &self.plane.recipients.memberships;
        // The old nest may need several steps. A leave doesn't shorten this wait, because without the answer, both nests
        // would deliver the same broadcasts.
        let until = Instant::now() + 3 * STEP_WITHIN;
        let mut delivered = Vec::new();
        for asked in asked {
            delivered.extend(self.answer::<Vec<Id>>(asked, until).await.unwrap_or_default());
        }
        if !delivered.is_empty() {
            self.flush().await;
        }
        memberships.with_bird(self.id, |bird| {
            bird.held.iter_mut().for_each(|held| held.drop_up_to(&delivered));
            bird.follows_another = false;
        });
        // If the bird has moved on, its next handover delivers the rest.
        let next_burst = |bird: &mut BirdState| {
            let burst = bird.held.as_mut().filter(|_| !bird.has_departed)?.take();
            if burst.is_empty() {
                bird.held = None;
            }
            Some(burst)
        };
        while let Some(burst) = memberships.with_bird(self.id, next_burst).flatten() {
            self.cast(&burst);
            tokio::task::yield_now().await;
        }
    }

    /// Waits until an instance of the bird has started, and has taken the earlier messages of this nest.
    async fn reach_bird(&self) -> Result<(), CallError> {
        let until = Instant::now() + STEP_WITHIN;
        loop {
            let within = until.saturating_duration_since(Instant::now());
            match self.method.chirp(&self.plane, &self.membership.bird, within).await {
                Err(
                    CallError::Overloaded
                    | CallError::Interrupted
                    | CallError::OutcomeUnknown
                    | CallError::Crashed,
                ) if Instant::now() < until => sleep(LOOK_AGAIN).await,
                outcome => return outcome,
            }
        }
    }

    /// Waits for the broadcasts that any nest has sent so far. Returns whether the bird has a rival.
    async fn flush(&self) -> bool {
        let until = Instant::now() + STEP_WITHIN;
        let mut has_rival = false;
        for asked in Asked::all(&self.plane, &GroupQuestion::Flush(self.membership.clone())) {
            has_rival |= self.step(self.answer(asked, until)).await.flatten().unwrap_or(false);
        }
        has_rival
    }

    /// Returns `None` if the asked nest is gone or late.
    async fn answer<T: DeserializeOwned>(&self, asked: Asked, until: Instant) -> Option<T> {
        rmp_serde::from_slice(&asked.answer(&self.plane, until).await?.ok()?).ok()
    }

    /// Returns `None` if this nest leaves, and needs the rest of its time to deliver what is held.
    async fn step<T>(&self, step: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            result = step => Some(result),
            () = self.plane.leave_runs_short() => None,
        }
    }

    fn cast(&self, broadcasts: &[Arc<Broadcast>]) {
        for broadcast in broadcasts {
            self.method.cast(&self.plane, &self.membership.bird, &broadcast.message);
        }
    }
}
