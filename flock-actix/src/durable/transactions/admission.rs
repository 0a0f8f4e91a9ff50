//! Decides which transactions at the head of a queue become members of a round.
//!
//! The round already holds the birds that they have queued for. A transaction is admitted if its other birds are free,
//! too, and its key is new.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use crate::base::error::CallError;
use crate::cluster::delivery::DataPlane;
use crate::durable::transactions::hold::{self, Granted, Hold};
use crate::durable::transactions::lease_timer::{LeaseTimer, Leases};
use crate::durable::transactions::limits::{LOOK_UP_WITHIN, ROUND_WITHIN, STUCK_AFTER};
use crate::durable::transactions::plan::{BirdTarget, Plan};
use crate::durable::transactions::wait_queues::{Reply, Waiter};
use crate::durable::transactions::wire::{KeyState, Step};

struct Admission<'a> {
    plane: &'a Arc<DataPlane>,
    timer: &'a mut LeaseTimer,
    members: Vec<Waiter>,
    holds: Vec<Hold>,
}

/// Returns the members and all their birds. The other candidates get their replies.
pub(super) async fn admit(
    plane: &Arc<DataPlane>,
    candidates: Vec<Waiter>,
    holds: Vec<Hold>,
    time_limit: Duration,
    timer: &mut LeaseTimer,
) -> (Vec<Waiter>, Vec<Hold>) {
    timer.leases = Leases::of(&holds);
    let mut admission = Admission { plane, timer, members: candidates, holds };
    admission.try_other_birds(time_limit).await;
    admission.dismiss(reason_to_dismiss);
    admission.look_up_keys().await;
    (admission.members, admission.holds)
}

impl Admission<'_> {
    /// A bird that is stuck can't even refuse. So the wait ends when no further answer has come for a while.
    async fn try_other_birds(&mut self, time_limit: Duration) {
        let mut asked = Vec::from_iter(self.holds.iter().map(|hold| hold.bird.hash()));
        let mut tries = Vec::new();
        for plan in self.members.iter().rev().map(|member| &member.plan) {
            for bird in &plan.birds {
                if !asked.contains(&bird.hash()) {
                    asked.push(bird.hash());
                    tries.push(hold::try_acquire(plan, bird, self.keys_at(bird)));
                }
            }
        }
        let mut until = self.plane.now() + time_limit;
        let latest = until + ROUND_WITHIN;
        for answer in tries {
            if let Ok(Ok(Granted::Hold(hold))) = self.timer.wait_until(until, answer).await {
                self.timer.leases.push(hold.address);
                self.holds.push(hold);
                let now = self.plane.now();
                if now < until {
                    until = (now + STUCK_AFTER).clamp(until, latest);
                }
            }
        }
    }

    async fn look_up_keys(&mut self) {
        let mut questions = Vec::new();
        for hold in self.holds.iter().filter(|hold| !hold.has_new_keys()) {
            let keys = self.keys_at(&hold.bird);
            if !keys.is_empty() {
                let answer = hold.send::<Vec<KeyState>>(Step::LookUp(keys), LOOK_UP_WITHIN);
                questions.push((hold.bird.clone(), answer));
            }
        }
        for (bird, answer) in questions {
            let mut states = self.timer.wait(answer).await.unwrap_or_default().into_iter();
            self.dismiss(|plan, _| match (plan.home == bird).then(|| states.next())? {
                Some(KeyState::New) => None,
                Some(KeyState::Receipt(receipt)) => Some(Reply::Receipt(receipt)),
                Some(KeyState::Unknown) | None => Some(Reply::UnknownKey),
            });
        }
    }

    /// The keys that this bird keeps, in the order of the members.
    fn keys_at(&self, bird: &BirdTarget) -> Vec<Bytes> {
        let plans =
            self.members.iter().map(|member| &member.plan).filter(|plan| plan.home == *bird);
        plans.filter_map(|plan| Some(plan.key.as_ref()?.bytes.clone())).collect()
    }

    /// Sends away each member that gets a reply, and frees the birds that only those have named.
    fn dismiss(&mut self, mut reply: impl FnMut(&Plan, &[Hold]) -> Option<Reply>) {
        let before = self.members.len();
        for member in std::mem::replace(&mut self.members, Vec::with_capacity(before)) {
            match reply(&member.plan, &self.holds) {
                Some(reply) => member.tell(reply),
                None => self.members.push(member),
            }
        }
        if self.members.len() < before {
            self.holds.retain(|hold| {
                self.members.iter().any(|member| member.plan.birds.contains(&hold.bird))
            });
        }
    }
}

/// What keeps a transaction from using these birds.
fn reason_to_dismiss(plan: &Plan, holds: &[Hold]) -> Option<Reply> {
    let mut lacking = Vec::new();
    for bird in &plan.birds {
        match holds.iter().find(|hold| hold.bird == *bird) {
            None => lacking.push(bird.clone()),
            Some(hold) if hold.is_too_new_for(plan) => {
                return Some(Reply::Failed(CallError::NoSuchBird));
            }
            Some(_) => {}
        }
    }
    (!lacking.is_empty()).then_some(Reply::BirdsWereBusy(lacking))
}
