//! Acquires the birds that a closure calls without having named them. These are its *found* birds.
//!
//! Its round holds other birds by then, so waiting could deadlock. It therefore only tries to acquire such a bird. If the
//! bird is busy, the attempt has *missed* it. The next attempt acquires it beforehand, like a named bird.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use crate::base::error::{CallError, TransactionRefusal};
use crate::base::runtime::lock;
use crate::durable::signals::wake;
use crate::durable::transactions::hold::{self, Granted, Hold, Purpose};
use crate::durable::transactions::lease_timer::LeaseTimer;
use crate::durable::transactions::limits::{
    ACQUIRE_WITHIN, FIND_WITHIN, STUCK_AFTER, WAIT_GROWS_BY,
};
use crate::durable::transactions::plan::{BirdTarget, Plan};

/// After this many misses, an attempt waits for a busy bird. Otherwise a closure that calls another bird in each attempt
/// could starve.
const MISSES_BEFORE_WAIT: u32 = 4;

/// How many attempts at a transaction have missed a bird.
#[derive(Clone, Copy, Default)]
pub(super) struct Misses(pub(super) u32);

/// The birds that one attempt has called without naming them.
pub(super) struct UnnamedBirds {
    plan: Arc<Plan>,
    misses: Misses,
    found: Mutex<Vec<BirdTarget>>,
}

enum Approach {
    Try,
    Wait,
    Miss,
}

impl Misses {
    /// Whether the next attempt waits in the mailboxes of the birds that it finds. It needs a round to itself.
    pub(super) const fn next_attempt_waits(self) -> bool {
        self.0 > 0 && self.0.is_multiple_of(MISSES_BEFORE_WAIT)
    }

    /// Of two waiting attempts that block each other, the one with more misses gives up later.
    fn stretch(self, time_limit: Duration) -> Duration {
        if !self.next_attempt_waits() {
            return time_limit;
        }
        let earlier_waits = self.0 / MISSES_BEFORE_WAIT - 1;
        time_limit.saturating_mul(WAIT_GROWS_BY.saturating_pow(earlier_waits)).min(FIND_WITHIN)
    }
}

impl UnnamedBirds {
    pub(super) fn new(plan: Arc<Plan>, misses: Misses) -> Self {
        Self { plan, misses, found: Mutex::default() }
    }

    /// Call this before each call. It checks a found bird as the named ones were checked.
    pub(super) fn admit(&self, bird: &BirdTarget) -> Result<(), CallError> {
        let plan = &*self.plan;
        let was_named = plan.was_named(bird.name());
        // An unbound reference can stand for a named bird.
        if !was_named || bird.target.home().is_some() {
            bird.check_flock(&plan.storage)?;
        }
        let mut found = lock(&self.found);
        if was_named || found.iter().any(|other| other.name() == bird.name()) {
            return Ok(());
        }
        plan.refuse_own_bird(std::slice::from_ref(bird.name()))?;
        if found.len() >= plan.room_for_found() {
            return Err(TransactionRefusal::TooManyBirds.into());
        }
        found.push(bird.clone());
        Ok(())
    }

    pub(super) fn found(&self) -> Vec<BirdTarget> {
        lock(&self.found).clone()
    }

    /// `None` is a miss.
    pub(super) async fn take(self: Arc<Self>, bird: BirdTarget) -> Result<Option<Hold>, CallError> {
        let plan = &*self.plan;
        let time_limit = self.misses.stretch(hold::time_limit_of_try(&plan.plane, &plan.storage));
        let mut timer = LeaseTimer::new(plan.plane.clone(), plan.plane.now() + time_limit);
        let granted = match self.approach(&bird) {
            Approach::Try => timer.wait(try_or_wake(plan, &bird)).await,
            Approach::Wait => timer.wait(hold::acquire(plan, &bird, Purpose::Alone)).await,
            Approach::Miss => return Ok(None),
        };
        match granted {
            Ok(Granted::Hold(hold)) => Ok(Some(hold)),
            Err(error) if !error.is_transient() => Err(error),
            Err(CallError::TimedOut | CallError::NotStored { .. }) => {
                plan.plane.spawn(avoid_while_stuck(self.plan.clone(), bird));
                Ok(None)
            }
            _ => Ok(None),
        }
    }

    fn approach(&self, bird: &BirdTarget) -> Approach {
        let storage = &self.plan.storage;
        if lock(&storage.transactions.stuck).contains(&bird.hash()) {
            Approach::Miss
        } else if self.misses.next_attempt_waits() {
            Approach::Wait
        } else {
            Approach::Try
        }
    }
}

/// Marks a bird as stuck until it answers. Otherwise each transaction that needs this bird would try it in vain,
/// and would keep its other birds locked meanwhile.
async fn avoid_while_stuck(plan: Arc<Plan>, bird: BirdTarget) {
    let Plan { plane, storage, .. } = &*plan;
    if !lock(&storage.transactions.stuck).insert(bird.hash()) {
        return;
    }
    let end = plane.now() + ACQUIRE_WITHIN;
    let ping = || {
        wake::ping_even_if_held(plane, bird.name(), bird.species, plan.began_at(), ACQUIRE_WITHIN)
    };
    while ping().await.is_err_and(|error| error.is_transient())
        && plane.now() < end
        && !plane.is_closed()
    {
        plane.side.pause(STUCK_AFTER).await;
    }
    lock(&storage.transactions.stuck).remove(&bird.hash());
}

/// A refusal doesn't say whether the bird sleeps or is held. A held bird answers this ping at once.
async fn try_or_wake(plan: &Plan, bird: &BirdTarget) -> Result<Granted, CallError> {
    if let Ok(granted) = hold::try_acquire(plan, bird, Vec::new()).await {
        return Ok(granted);
    }
    wake::ping_even_if_held(
        &plan.plane,
        bird.name(),
        bird.species,
        plan.began_at(),
        ACQUIRE_WITHIN,
    )
    .await?;
    hold::try_acquire(plan, bird, Vec::new()).await
}
