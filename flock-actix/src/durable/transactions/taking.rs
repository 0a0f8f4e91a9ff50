//! Takes the birds that a round waits for, and holds none of them for long while another is stuck.

use std::time::Duration;

use bytes::Bytes;
use flock_proto::Time;

use crate::durable::signals::wake;
use crate::durable::transactions::hold::{self, Granted, Hold, Purpose, all};
use crate::durable::transactions::limits::{LEASE, PATIENCE_GROWS_BY, STUCK_AFTER, TAKE_WITHIN};
use crate::durable::transactions::pacer::Pacer;
use crate::durable::transactions::plan::{Named, Plan};
use crate::error::CallError;

pub(super) enum Begun<T> {
    Holds(T),
    /// An earlier attempt has left this receipt.
    Receipt(Bytes),
}

struct Taking<'a> {
    plan: &'a Plan,
    purpose: Purpose,
    pacer: &'a mut Pacer,
    holds: Vec<Hold>,
    /// When the first of them was granted.
    since: Time,
    /// How long they are kept while the next bird's queue stands still, and how long at most.
    patience: Duration,
    longest: Duration,
}

/// Takes the birds in the order of their names, so that transactions can't deadlock.
pub(super) async fn take_all(
    plan: &Plan,
    birds: &[Named],
    purpose: Purpose,
    pacer: &mut Pacer,
) -> Result<Begun<Vec<Hold>>, CallError> {
    let holds = Vec::with_capacity(birds.len());
    let mut taking = Taking {
        plan,
        purpose,
        pacer,
        holds,
        since: Time::NEVER,
        patience: STUCK_AFTER,
        longest: LEASE,
    };
    while let Some(bird) = birds.get(taking.holds.len()) {
        let place = taking.holds.len();
        match taking.take(bird).await? {
            Granted::Receipt(receipt) => return Ok(Begun::Receipt(receipt)),
            Granted::Hold(hold) if taking.holds.len() == place => taking.keep(hold),
            // The earlier birds were freed, and must be taken first.
            Granted::Hold(_) => {}
        }
    }
    Ok(Begun::Holds(taking.holds))
}

/// Waits until all birds but the first answer. So no bird is held for one that sleeps, or is already stuck.
pub(super) async fn greet_later_birds(plan: &Plan, birds: &[Named]) -> Result<(), CallError> {
    if let [first, _, ..] = birds {
        // Nests remember a `delete` only if its bird was awake. Nobody needs this answer.
        drop(wake::chirp(&plan.plane, first.name(), first.species, plan.made(), TAKE_WITHIN));
    }
    greet(plan, &birds[1..]).await
}

/// Waits until each of these birds has been free.
pub(super) async fn greet(plan: &Plan, birds: &[Named]) -> Result<(), CallError> {
    let chirp =
        |it: &Named| wake::chirp(&plan.plane, it.name(), it.species, plan.made(), TAKE_WITHIN);
    all(birds.iter().map(chirp).collect()).await.map(drop)
}

impl Taking<'_> {
    async fn take(&mut self, bird: &Named) -> Result<Granted, CallError> {
        let Plan { plane, storage, .. } = self.plan;
        let asked_at = plane.now();
        let waiter = storage.transactions.queues.join(bird.name(), asked_at);
        let mut request = hold::take(self.plan, bird, self.purpose);
        let mut granted = None;
        if !self.holds.is_empty() {
            let until = || (waiter.moved_at() + self.patience).min(self.since + self.longest);
            granted = self.pacer.wait_while(until, &mut request).await?;
            if granted.is_none() {
                self.stand_back();
            }
        }
        let granted = match granted {
            Some(granted) => granted,
            None => self.pacer.wait(request).await,
        };
        let now = plane.now();
        // Those in a queue count their own waits.
        if self.purpose == Purpose::Alone {
            storage.transactions.stats.note_wait(bird.name(), now.since(asked_at), now);
        }
        granted.inspect(|_| waiter.on_served(now))
    }

    fn keep(&mut self, hold: Hold) {
        if self.holds.is_empty() {
            self.since = self.plan.plane.now();
        }
        self.pacer.leases.push(hold.address);
        self.holds.push(hold);
    }

    /// Frees all birds. The next try is more patient, so that a bird that is always slow starves nobody.
    fn stand_back(&mut self) {
        self.holds.clear();
        self.pacer.leases.clear();
        self.patience = (self.patience * PATIENCE_GROWS_BY).min(TAKE_WITHIN);
        self.longest = TAKE_WITHIN;
        self.plan.storage.transactions.stats.note_abort();
    }
}
