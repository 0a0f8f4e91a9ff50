//! Finds a round for each attempt at a transaction: one that it shares, or one of its own.

use std::sync::Arc;
use std::time::Duration;

use flock_proto::Time;
use tokio::sync::oneshot;

use crate::durable::format::record::WITH_ROUNDS;
use crate::durable::signals::wake;
use crate::durable::transactions::finding::Misses;
use crate::durable::transactions::hold::{Hold, Purpose};
use crate::durable::transactions::limits::TAKE_WITHIN;
use crate::durable::transactions::lobby::{LONG_WAIT, Lobby, Reply, Waiter, Wants};
use crate::durable::transactions::pacer::Pacer;
use crate::durable::transactions::plan::{Named, Plan};
use crate::durable::transactions::round::{Round, Seat};
use crate::durable::transactions::siblings::Sibling;
use crate::durable::transactions::taking::{Begun, greet, greet_later_birds, take_all};
use crate::durable::transactions::{optimistic, usher};
use crate::durable::turns::Turns;
use crate::error::CallError;
use crate::overload::shedder::Pass;
use crate::runtime::bugs::{Bug, planted};

/// A transaction goes alone after this many attempts in shared rounds.
const SHARED_ATTEMPTS: u32 = 3;

/// After this many refused tries, a transaction waits for all its birds. Among many, one would always be busy.
const MOST_REFUSALS: usize = 4;

/// A transaction is shed after this many times `shed_after`, even if its queue is short.
const HOPELESS: u32 = 5;

/// Counts as a demand for the transaction's birds, until it is dropped.
pub(super) struct Joining {
    plan: Arc<Plan>,
    ticket: u64,
    pass: Option<Pass>,
    /// Set while the transaction may be shed. After a failed attempt, it may have taken effect.
    shed_after: Option<Duration>,
    is_first_attempt: bool,
    shared_attempts: u32,
    pub(super) misses: Misses,
    /// Set if it must take its birds itself.
    avoids_queues: bool,
    /// The birds that have refused a try.
    refusers: Vec<Named>,
    /// The birds that it waits for, in the plan's order. Empty until it first meets contention.
    wanted: Vec<Named>,
}

/// Dropping this leaves the queue.
struct Place<'a> {
    lobby: &'a Lobby,
    wants: Wants,
    ticket: u64,
}

impl Joining {
    pub(super) fn new(plan: Arc<Plan>, pass: Option<Pass>) -> Self {
        Self {
            ticket: Lobby::of(&plan.storage).enter(&plan),
            shed_after: plan.plane.settings.shed_after.filter(|_| pass.is_some()),
            plan,
            pass,
            is_first_attempt: true,
            // Another member might hold the bird whose actor polls this transaction.
            shared_attempts: if Turns::current().is_some() { SHARED_ATTEMPTS } else { 0 },
            misses: Misses::default(),
            avoids_queues: planted(Bug::UnorderedTakes),
            refusers: Vec::new(),
            wanted: Vec::new(),
        }
    }

    pub(super) async fn join(&mut self, pacer: &mut Pacer) -> Result<Begun<Seat>, CallError> {
        let plan = self.plan.clone();
        if self.may_try() {
            let sibling = Sibling::of(&plan);
            if let Some(begun) = optimistic::try_all(&plan, pacer).await? {
                return Ok(seat_alone(&plan, begun, sibling));
            }
        }
        loop {
            if !self.may_queue() {
                pacer.wait(greet_later_birds(&plan, &plan.birds)).await?;
                // The first of a crowd gets company meanwhile.
                if !self.may_queue() {
                    let begun = take_all(&plan, &plan.birds, Purpose::Alone, pacer).await?;
                    return Ok(seat_alone(&plan, begun, None));
                }
            }
            match Box::pin(self.queue(pacer)).await? {
                Reply::Seat(seat) => return Ok(Begun::Holds(seat)),
                Reply::Receipt(receipt) => return Ok(Begun::Receipt(receipt)),
                Reply::Lacks(birds) => {
                    self.on_refused(&birds);
                    pacer.wait(greet(&plan, &birds)).await?;
                }
                Reply::UnknownKey if !self.is_alone() => {
                    self.shared_attempts += 1;
                    return Err(CallError::Interrupted);
                }
                Reply::UnknownKey | Reply::OldBird => self.avoids_queues = true,
                Reply::Failed(error) => return Err(error),
            }
        }
    }

    /// Goes on with other birds, of which another may be the busiest. The ticket stays.
    pub(super) fn change_plan(&mut self, plan: Arc<Plan>) {
        let lobby = Lobby::of(&plan.storage);
        lobby.enter(&plan);
        lobby.leave(&self.plan);
        self.plan = plan;
        self.wanted.clear();
        self.refusers.clear();
    }

    /// An attempt has failed, and not by missing a bird.
    pub(super) fn on_failed(&mut self, seat: &Seat) {
        self.shed_after = None;
        self.shared_attempts += u32::from(seat.roster.is_shared());
    }

    /// In a round of its own, a transaction spoils no other's attempt, and each error is its own.
    pub(super) const fn go_alone(&mut self) {
        self.shared_attempts = SHARED_ATTEMPTS;
    }

    const fn is_alone(&self) -> bool {
        self.shared_attempts >= SHARED_ATTEMPTS || self.misses.call_for_waiting()
    }

    /// Only a first attempt tries. A single bird is taken just as fast.
    fn may_try(&mut self) -> bool {
        std::mem::take(&mut self.is_first_attempt)
            && self.plan.birds.len() > 1
            && !self.avoids_queues
            && !self.may_queue()
            && self.plan.storage.nest_before_format(WITH_ROUNDS).is_none()
            && self.plan.storage.transactions.try_breaker.allows()
    }

    fn may_queue(&mut self) -> bool {
        let storage = &self.plan.storage;
        if self.wanted.is_empty() {
            self.wanted.extend(Lobby::of(storage).busiest(&self.plan));
        }
        !self.wanted.is_empty()
            && !self.avoids_queues
            && storage.nest_before_format(WITH_ROUNDS).is_none()
    }

    async fn queue(&mut self, pacer: &mut Pacer) -> Result<Reply, CallError> {
        let Plan { plane, storage, .. } = &*self.plan;
        let lobby = Lobby::of(storage);
        let wants = Wants::new(&self.plan, &self.wanted);
        if let Some(aim) = self.shed_after {
            lobby.admit(&wants, aim, plane.now())?;
        }
        pacer.wait(self.wake_birds(lobby)).await?;
        // A queue sheds by itself. With their passes, its transactions would crowd out the calls to other birds.
        self.pass = None;

        let since = plane.now();
        let shed_at = self.shed_after.map(|it| since + it);
        let (reply, mut replied) = oneshot::channel();
        let waiter =
            Waiter { plan: self.plan.clone(), since, is_alone: self.is_alone(), shed_at, reply };
        if lobby.push(&wants, self.ticket, waiter) {
            usher::start(&self.plan, self.wanted.clone());
        }
        let place = Place { lobby, wants, ticket: self.ticket };
        let hopeless_at =
            self.shed_after.map(|it| since + it.saturating_mul(HOPELESS).max(LONG_WAIT));
        let until = || hopeless_at.unwrap_or(Time::NEVER);
        let reply = match pacer.wait_while(until, &mut replied).await.transpose() {
            Some(reply) => reply,
            None => {
                lobby.shed(&place.wants, self.ticket, plane.now());
                pacer.wait_until(Time::NEVER, replied).await
            }
        };
        let now = plane.now();
        storage.transactions.stats.note_wait(self.wanted[0].name(), now.since(since), now);
        reply?.or(Err(CallError::Interrupted))
    }

    /// So the round tries no bird that sleeps or is stuck.
    async fn wake_birds(&self, lobby: &Lobby) -> Result<(), CallError> {
        let plan = &*self.plan;
        let now = plan.plane.now();
        let is_first = self.shared_attempts == 0;
        let mut knocks = Vec::new();
        for bird in plan.birds.iter().filter(|it| !(is_first && lobby.has_just_answered(it, now))) {
            let knock =
                wake::knock(&plan.plane, bird.name(), bird.species, plan.made(), TAKE_WITHIN);
            // A wanted bird is woken only because nests don't remember the `delete` of one that sleeps.
            if !self.wanted.contains(bird) {
                knocks.push(knock);
            }
        }
        for knock in knocks {
            knock.await?;
        }
        Ok(())
    }

    /// A bird's first refusal may be chance. After its second, the transaction waits for it, and so can't starve.
    fn on_refused(&mut self, birds: &[Named]) {
        let wants_all = self.refusers.len() >= MOST_REFUSALS;
        let is_wanted = |it: &&Named| {
            wants_all
                || self.wanted.contains(it)
                || (birds.contains(it) && self.refusers.contains(it))
        };
        self.wanted = self.plan.birds.iter().filter(is_wanted).cloned().collect();
        self.refusers.extend_from_slice(birds);
    }
}

fn seat_alone(plan: &Arc<Plan>, begun: Begun<Vec<Hold>>, sibling: Option<Sibling>) -> Begun<Seat> {
    match begun {
        Begun::Holds(holds) => {
            Begun::Holds(Seat::alone(Round::new(vec![plan.clone()], holds, sibling)))
        }
        Begun::Receipt(receipt) => Begun::Receipt(receipt),
    }
}

impl Drop for Joining {
    fn drop(&mut self) {
        Lobby::of(&self.plan.storage).leave(&self.plan);
    }
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        self.lobby.withdraw(&self.wants, self.ticket);
    }
}
