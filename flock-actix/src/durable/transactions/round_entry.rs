//! How an attempt at a transaction enters a round: it queues for a shared one, or acquires its birds itself. The wait
//! in a queue, with its time limits, is here.

use std::sync::Arc;
use std::time::Duration;

use flock_proto::Time;
use tokio::sync::oneshot;

use crate::base::error::CallError;
use crate::base::runtime::bugs::{Bug, planted};
use crate::cluster::overload::shedder::CallPermit;
use crate::durable::signals::wake;
use crate::durable::transactions::acquire::{
    Acquired, acquire_all, wait_until_free, wait_until_later_birds_are_free,
};
use crate::durable::transactions::attempt_error::AttemptError;
use crate::durable::transactions::hold::{Hold, Purpose};
use crate::durable::transactions::lease_timer::LeaseTimer;
use crate::durable::transactions::limits::ACQUIRE_WITHIN;
use crate::durable::transactions::plan::{BirdTarget, Plan};
use crate::durable::transactions::round::{Membership, Round};
use crate::durable::transactions::siblings::Sibling;
use crate::durable::transactions::unnamed_birds::Misses;
use crate::durable::transactions::wait_queues::{LONG_WAIT, QueueKey, Reply, WaitQueues, Waiter};
use crate::durable::transactions::{optimistic, round_scheduler};
use crate::durable::turns::Turns;

/// A transaction gets a round of its own after this many attempts in shared rounds.
const SHARED_ATTEMPTS: u32 = 3;

/// After this many refused tries, a transaction waits for all its birds. Among many, one would always be busy.
const MOST_REFUSALS: usize = 4;

/// A transaction is shed after this many times `shed_after`, even if its queue is short.
const SHED_ANYWAY_FACTOR: u32 = 5;

/// Until this is dropped, the wait queues count the transaction among those that need its birds.
pub(super) struct RoundEntry {
    plan: Arc<Plan>,
    ticket: u64,
    permit: Option<CallPermit>,
    /// `None` if the transaction must not be shed. A shed transaction has had no effect, and after a failed attempt
    /// that is no longer certain.
    shed_after: Option<Duration>,
    is_first_attempt: bool,
    mode: Mode,
    pub(super) misses: Misses,
    /// The birds that have refused a try.
    refused_by: Vec<BirdTarget>,
    /// The birds that it queues for, in the plan's order. Empty until it first meets contention.
    queues_for: Vec<BirdTarget>,
}

/// How the next attempt gets its birds, if other transactions of this nest need them too. A transaction only ever
/// moves down this list.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Mode {
    /// It queues, and shares a round with others.
    SharedRound { failed_attempts: u32 },
    /// It queues for a round of its own.
    OwnRound,
    /// It waits in the birds' mailboxes, because no round can serve it.
    Unqueued,
}

/// Dropping this leaves the queue.
struct QueueEntry<'a> {
    wait_queues: &'a WaitQueues,
    queue_key: QueueKey,
    ticket: u64,
}

impl RoundEntry {
    pub(super) fn new(plan: Arc<Plan>, permit: Option<CallPermit>) -> Self {
        Self {
            ticket: plan.storage.transactions.wait_queues.enter(&plan),
            shed_after: plan.plane.settings.shed_after.filter(|_| permit.is_some()),
            plan,
            permit,
            is_first_attempt: true,
            // If a bird's actor awaits this transaction, it shares no round. Another member might hold that bird, which
            // would then stop polling this transaction.
            mode: if Turns::current().is_some() { Mode::OwnRound } else { Mode::FIRST },
            misses: Misses::default(),
            refused_by: Vec::new(),
            queues_for: Vec::new(),
        }
    }

    pub(super) async fn join(
        &mut self,
        timer: &mut LeaseTimer,
    ) -> Result<Acquired<Membership>, AttemptError> {
        let plan = self.plan.clone();
        if self.may_try() {
            let sibling = Sibling::of(&plan);
            if let Some(acquired) = optimistic::try_all(&plan, timer).await? {
                return Ok(begin_lone_round(&plan, acquired, sibling));
            }
        }
        loop {
            if !self.may_queue() {
                timer.wait(wait_until_later_birds_are_free(&plan, &plan.birds)).await?;
                // Meanwhile, other transactions may have come that need the same birds.
                if !self.may_queue() {
                    let acquired = acquire_all(&plan, &plan.birds, Purpose::Alone, timer).await?;
                    return Ok(begin_lone_round(&plan, acquired, None));
                }
            }
            match Box::pin(self.queue(timer)).await? {
                Reply::Membership(membership) => return Ok(Acquired::Holds(membership)),
                Reply::Receipt(receipt) => return Ok(Acquired::Receipt(receipt)),
                Reply::BirdsWereBusy(birds) => {
                    self.on_refused(&birds);
                    timer.wait(wait_until_free(&plan, &birds)).await?;
                }
                Reply::UnknownKey if !self.is_alone() => {
                    self.mode.note_failed_attempt();
                    return Err(AttemptError::Evicted);
                }
                Reply::UnknownKey => self.mode = Mode::Unqueued,
                Reply::Failed(error) => return Err(error.into()),
            }
        }
    }

    /// Goes on with other birds, of which another may be the busiest. The ticket stays.
    pub(super) fn change_plan(&mut self, plan: Arc<Plan>) {
        let wait_queues = &plan.storage.transactions.wait_queues;
        wait_queues.enter(&plan);
        wait_queues.leave(&self.plan);
        self.plan = plan;
        self.queues_for.clear();
        self.refused_by.clear();
    }

    /// An attempt has failed, and not by missing a bird.
    pub(super) fn on_failed(&mut self, membership: &Membership) {
        self.shed_after = None;
        if membership.round_state.is_shared() {
            self.mode.note_failed_attempt();
        }
    }

    pub(super) const fn use_own_round(&mut self) {
        if let Mode::SharedRound { .. } = self.mode {
            self.mode = Mode::OwnRound;
        }
    }

    const fn is_alone(&self) -> bool {
        !matches!(self.mode, Mode::SharedRound { .. }) || self.misses.next_attempt_waits()
    }

    /// Whether the transaction may use tries and queues.
    fn may_use_rounds(&self) -> bool {
        self.mode != Mode::Unqueued && !planted(Bug::UnorderedTakes)
    }

    /// Whether to ask for all birds at once. Only a first attempt does, and with one bird it would save nothing.
    fn may_try(&mut self) -> bool {
        std::mem::take(&mut self.is_first_attempt)
            && self.plan.birds.len() > 1
            && !self.may_queue()
            && self.may_use_rounds()
            && self.plan.storage.transactions.try_breaker.allows()
    }

    fn may_queue(&mut self) -> bool {
        let storage = &self.plan.storage;
        if self.queues_for.is_empty() {
            self.queues_for.extend(storage.transactions.wait_queues.busiest(&self.plan));
        }
        !self.queues_for.is_empty() && self.may_use_rounds()
    }

    async fn queue(&mut self, timer: &mut LeaseTimer) -> Result<Reply, AttemptError> {
        let Plan { plane, storage, .. } = &*self.plan;
        let wait_queues = &storage.transactions.wait_queues;
        let queue_key = QueueKey::new(&self.plan, &self.queues_for);
        if let Some(shed_after) = self.shed_after {
            wait_queues.refuse_if_full(&queue_key, shed_after, plane.now())?;
        }
        timer.wait(self.wake_birds(wait_queues)).await?;
        // The queue has its own rule for shedding. If its transactions kept their permits, the nest would shed the calls
        // to other birds instead.
        self.permit = None;

        let since = plane.now();
        let shed_at = self.shed_after.map(|after| since + after);
        let (reply, mut replied) = oneshot::channel();
        let waiter =
            Waiter { plan: self.plan.clone(), since, is_alone: self.is_alone(), shed_at, reply };
        if wait_queues.push(&queue_key, self.ticket, waiter) {
            round_scheduler::start(&self.plan, self.queues_for.clone());
        }
        let entry = QueueEntry { wait_queues, queue_key, ticket: self.ticket };
        let shed_anyway_at = self
            .shed_after
            .map(|after| since + after.saturating_mul(SHED_ANYWAY_FACTOR).max(LONG_WAIT));
        let until = || shed_anyway_at.unwrap_or(Time::NEVER);
        let reply = match timer.wait_until_moving_time(until, &mut replied).await.transpose() {
            Some(reply) => reply,
            None => {
                wait_queues.shed(&entry.queue_key, self.ticket, plane.now());
                timer.wait_until(Time::NEVER, replied).await
            }
        };
        let now = plane.now();
        storage.transactions.stats.note_wait(self.queues_for[0].name(), now.since(since), now);
        reply?.or(Err(AttemptError::Evicted))
    }

    /// Waits until the transaction's other birds answer. The round would be refused by one that sleeps, and held up by
    /// one that is stuck.
    async fn wake_birds(&self, wait_queues: &WaitQueues) -> Result<(), CallError> {
        let plan = &*self.plan;
        let now = plan.plane.now();
        let is_first = self.mode == Mode::FIRST;
        let mut pings = Vec::new();
        for bird in
            plan.birds.iter().filter(|bird| !(is_first && wait_queues.has_just_answered(bird, now)))
        {
            let ping = wake::ping_even_if_held(
                &plan.plane,
                bird.name(),
                bird.species,
                plan.began_at(),
                ACQUIRE_WITHIN,
            );
            // Each ping is sent at once. That to the bird with the queue isn't awaited, because that bird is busy. It
            // only wakes the bird, since nests remember a `delete` only if its bird was awake.
            if !self.queues_for.contains(bird) {
                pings.push(ping);
            }
        }
        for ping in pings {
            ping.await?;
        }
        Ok(())
    }

    /// A bird's first refusal may be chance. After its second, the transaction waits for it, and so can't starve.
    fn on_refused(&mut self, birds: &[BirdTarget]) {
        let queues_for_all = self.refused_by.len() >= MOST_REFUSALS;
        let must_queue_for = |bird: &&BirdTarget| {
            queues_for_all
                || self.queues_for.contains(bird)
                || (birds.contains(bird) && self.refused_by.contains(bird))
        };
        self.queues_for = self.plan.birds.iter().filter(must_queue_for).cloned().collect();
        self.refused_by.extend_from_slice(birds);
    }
}

impl Mode {
    const FIRST: Self = Self::SharedRound { failed_attempts: 0 };

    const fn note_failed_attempt(&mut self) {
        if let Self::SharedRound { failed_attempts } = self {
            *failed_attempts += 1;
            if *failed_attempts >= SHARED_ATTEMPTS {
                *self = Self::OwnRound;
            }
        }
    }
}

fn begin_lone_round(
    plan: &Arc<Plan>,
    acquired: Acquired<Vec<Hold>>,
    sibling: Option<Sibling>,
) -> Acquired<Membership> {
    match acquired {
        Acquired::Holds(holds) => {
            Acquired::Holds(Membership::alone(Round::new(vec![plan.clone()], holds, sibling)))
        }
        Acquired::Receipt(receipt) => Acquired::Receipt(receipt),
    }
}

impl Drop for RoundEntry {
    fn drop(&mut self) {
        self.plan.storage.transactions.wait_queues.leave(&self.plan);
    }
}

impl Drop for QueueEntry<'_> {
    fn drop(&mut self) {
        self.wait_queues.withdraw(&self.queue_key, self.ticket);
    }
}
