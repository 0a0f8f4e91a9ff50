//! Counts how many of this nest's transactions name each bird, and queues those that wait for a round.
//!
//! A transaction in a queue holds no bird. Before its first attempt it has had no effect either, so this is where
//! transactions are shed under overload.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use flock_proto::{BirdName, Hlc, SpeciesId, Time};
use tokio::sync::oneshot;

use crate::base::error::CallError;
use crate::base::runtime::bugs::{Bug, planted};
use crate::base::runtime::lock;
use crate::durable::transactions::fairness::Fairness;
use crate::durable::transactions::limits::{MAX_BIRDS_IN_ROUND, MAX_MEMBERS, STUCK_AFTER};
use crate::durable::transactions::plan::{BirdTarget, Plan};
use crate::durable::transactions::round::Membership;
use crate::durable::transactions::round_size::{RoundReport, RoundSize};

/// Health names a bird for which a transaction has been queueing this long. No transaction in a short queue is shed
/// before this time.
pub(super) const LONG_WAIT: Duration = Duration::from_secs(1);

/// How long a refusal shows in the nest's health.
const SHOWN_FOR: Duration = Duration::from_secs(2);

#[derive(Default)]
pub(super) struct WaitQueues(Mutex<State>);

#[derive(Default)]
struct State {
    /// By the hashes of the birds' names. A collision only costs time.
    demands: HashMap<u64, Demand>,
    /// Each has a `RoundScheduler`, which removes it when it is empty.
    queues: HashMap<QueueKey, Queue>,
    last_ticket: u64,
    /// The bird for which a transaction was last shed.
    refusal: Option<(BirdName, Time)>,
}

#[derive(Default)]
struct Queue {
    /// By their tickets.
    waiters: BTreeMap<u64, Waiter>,
    shed_times: BTreeSet<(Time, u64)>,
    fairness: Fairness,
}

#[derive(Default)]
struct Demand {
    transactions: usize,
    has_queue: bool,
    /// When a round has last got the bird.
    held_at: Option<Time>,
    size: RoundSize,
    request_lock: Option<Arc<tokio::sync::Mutex<()>>>,
}

/// What all transactions in one queue have in common.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) struct QueueKey {
    birds: Vec<(BirdName, SpeciesId)>,
    /// Those that only read have rounds of their own, which need no commit.
    writes: bool,
}

pub(super) struct Waiter {
    pub(super) plan: Arc<Plan>,
    pub(super) since: Time,
    /// Whether it needs a round to itself.
    pub(super) is_alone: bool,
    /// Set if it may be shed.
    pub(super) shed_at: Option<Time>,
    pub(super) reply: oneshot::Sender<Reply>,
}

/// How the wait in a queue ends.
pub(super) enum Reply {
    Membership(Membership),
    /// An earlier attempt has left this receipt.
    Receipt(Bytes),
    /// The tries at these birds were refused.
    BirdsWereBusy(Vec<BirdTarget>),
    /// Its bird couldn't look up the key.
    UnknownKey,
    Failed(CallError),
}

/// A bird whose queue is too long.
pub(crate) struct LongQueue {
    pub(crate) bird: BirdName,
    pub(crate) waiting: usize,
    pub(crate) is_shedding: bool,
}

impl QueueKey {
    pub(super) fn new(plan: &Plan, birds: &[BirdTarget]) -> Self {
        let birds = birds.iter().map(|bird| (bird.name().clone(), bird.species)).collect();
        Self { birds, writes: plan.key.is_some() }
    }

    fn first(&self) -> &BirdName {
        &self.birds[0].0
    }
}

impl Waiter {
    pub(super) fn tell(self, reply: Reply) {
        // The caller may have gone. Dropping its membership then lets the round go on.
        let _ = self.reply.send(reply);
    }
}

impl WaitQueues {
    /// Returns a ticket, which keeps the transaction's place in all queues.
    pub(super) fn enter(&self, plan: &Plan) -> u64 {
        let mut state = lock(&self.0);
        for bird in &plan.birds {
            state.demands.entry(bird.hash()).or_default().transactions += 1;
        }
        state.last_ticket += 1;
        state.last_ticket
    }

    pub(super) fn leave(&self, plan: &Plan) {
        let demands = &mut lock(&self.0).demands;
        for bird in &plan.birds {
            match demands.get_mut(&bird.hash()) {
                Some(demand) if demand.transactions > 1 => demand.transactions -= 1,
                _ => _ = demands.remove(&bird.hash()),
            }
        }
    }

    /// The plan's bird that the most other transactions name. In a tie, a bird that already has a queue wins,
    /// and then the first by name.
    pub(super) fn busiest(&self, plan: &Plan) -> Option<BirdTarget> {
        let demands = &lock(&self.0).demands;
        let shared = plan.birds.iter().rev().filter_map(|bird| {
            Some((bird, demands.get(&bird.hash()).filter(|demand| demand.transactions > 1)?))
        });
        shared
            .max_by_key(|(_, demand)| (demand.transactions, demand.has_queue))
            .map(|(bird, _)| bird.clone())
    }

    pub(super) fn note_held<'a>(&self, birds: impl Iterator<Item = &'a BirdTarget>, now: Time) {
        let demands = &mut lock(&self.0).demands;
        for bird in birds {
            demands.entry(bird.hash()).and_modify(|demand| demand.held_at = Some(now));
        }
    }

    pub(super) fn has_just_answered(&self, bird: &BirdTarget, now: Time) -> bool {
        let held_at = lock(&self.0).demands.get(&bird.hash()).and_then(|demand| demand.held_at);
        held_at.is_some_and(|at| now.since(at) < STUCK_AFTER)
    }

    /// Refuses a newcomer before it wakes any bird, if a whole round waits and is already late.
    pub(super) fn refuse_if_full(
        &self,
        queue_key: &QueueKey,
        shed_after: Duration,
        now: Time,
    ) -> Result<(), CallError> {
        let mut state = lock(&self.0);
        let full = state.queues.get(queue_key).filter(|queue| queue.waiters.len() >= MAX_MEMBERS);
        if full.and_then(Queue::oldest).is_some_and(|oldest| now.since(oldest.since) > shed_after) {
            state.note_refusal(queue_key, now);
            return Err(CallError::Busy);
        }
        Ok(())
    }

    /// Returns whether the queue is new, and so needs a scheduler.
    pub(super) fn push(&self, queue_key: &QueueKey, ticket: u64, waiter: Waiter) -> bool {
        let mut state = lock(&self.0);
        state
            .demands
            .entry(queue_key.first().hash64())
            .and_modify(|demand| demand.has_queue = true);
        let is_new = !state.queues.contains_key(queue_key);
        state.queues.entry(queue_key.clone()).or_default().insert(ticket, waiter);
        is_new
    }

    pub(super) fn withdraw(&self, queue_key: &QueueKey, ticket: u64) -> Option<Waiter> {
        lock(&self.0).queues.get_mut(queue_key)?.remove(ticket)
    }

    /// Refuses a transaction, unless a round has taken it.
    pub(super) fn shed(&self, queue_key: &QueueKey, ticket: u64, now: Time) {
        if let Some(waiter) = self.withdraw(queue_key, ticket) {
            lock(&self.0).note_refusal(queue_key, now);
            waiter.tell(Reply::Failed(CallError::Busy));
        }
    }

    /// A lock that the scheduler of a queue for several birds takes before it asks for them. Many such queues can
    /// share one busy bird, and their requests would otherwise fill its mailbox.
    pub(super) fn request_lock(&self, queue_key: &QueueKey) -> Option<Arc<tokio::sync::Mutex<()>>> {
        let mut state = (queue_key.birds.len() > 1).then(|| lock(&self.0))?;
        let busiest = state.busiest_of(queue_key).hash64();
        Some(state.demands.get_mut(&busiest)?.request_lock.get_or_insert_default().clone())
    }

    /// The newest transaction in a queue. Removes the queue if it is empty.
    pub(super) fn newest_or_close(&self, queue_key: &QueueKey) -> Option<Arc<Plan>> {
        let queues = &mut lock(&self.0).queues;
        let newest =
            queues.get(queue_key)?.waiters.values().next_back().map(|waiter| waiter.plan.clone());
        if newest.is_none() {
            queues.remove(queue_key);
        }
        newest
    }

    /// Removes the transactions that began at or before this time.
    pub(super) fn take_until(&self, queue_key: &QueueKey, began_at: Hlc) -> Vec<Waiter> {
        let queues = &mut lock(&self.0).queues;
        let Some(queue) = queues.get_mut(queue_key) else { return Vec::new() };
        let early = queue.waiters.iter().filter(|(_, waiter)| waiter.plan.began_at() <= began_at);
        queue.remove_all(early.map(|(ticket, _)| *ticket).collect())
    }

    /// Removes the members of the next round. If that is full, sheds the others that are late.
    pub(super) fn take_members(&self, queue_key: &QueueKey, now: Time) -> Vec<Waiter> {
        let mut state = lock(&self.0);
        let size = state.demands.get(&queue_key.first().hash64()).map(|demand| demand.size);
        let mut selection =
            Selection { free_slots: size.unwrap_or_default().members, ..Selection::default() };
        let Some(queue) = state.queues.get_mut(queue_key) else { return Vec::new() };
        selection.is_for_sharers = queue.fairness.favours_sharers(now);
        let mut members = selection.fill_from(queue);
        if members.is_empty() && std::mem::take(&mut selection.is_for_sharers) {
            members = selection.fill_from(queue);
        }
        if members.first().is_some_and(|member| member.is_alone) {
            queue.fairness.on_lone_round(now);
        }
        let late = if selection.free_slots == 0 { queue.take_late(now) } else { Vec::new() };
        if !late.is_empty() {
            state.note_refusal(queue_key, now);
        }
        drop(state);
        late.into_iter().for_each(|waiter| waiter.tell(Reply::Failed(CallError::Busy)));
        members
    }

    pub(super) fn note_round(&self, queue_key: &QueueKey, report: &RoundReport) {
        let demands = &mut lock(&self.0).demands;
        demands.entry(queue_key.first().hash64()).and_modify(|demand| demand.size.adapt(report));
    }

    pub(super) fn longest_queue(&self, now: Time) -> Option<LongQueue> {
        let state = lock(&self.0);
        let State { queues, refusal, .. } = &*state;
        let shed = refusal.as_ref().filter(|(_, at)| now.since(*at) < SHOWN_FOR);
        let oldest = queues
            .iter()
            .filter_map(|(queue_key, queue)| {
                Some((queue.oldest()?.since, state.busiest_of(queue_key)))
            })
            .filter(|(since, _)| now.since(*since) >= LONG_WAIT)
            .min();
        let bird = shed.map(|(bird, _)| bird).or(oldest.map(|(_, bird)| bird))?;
        let own = queues.iter().filter(|(queue_key, _)| state.busiest_of(queue_key) == bird);
        let waiting = own.map(|(_, queue)| queue.waiters.len()).sum();
        Some(LongQueue { bird: bird.clone(), waiting, is_shedding: shed.is_some() })
    }
}

impl State {
    fn busiest_of<'a>(&self, queue_key: &'a QueueKey) -> &'a BirdName {
        let demand =
            |bird: &&BirdName| self.demands.get(&bird.hash64()).map(|demand| demand.transactions);
        queue_key.birds.iter().map(|(bird, _)| bird).max_by_key(demand).unwrap_or(queue_key.first())
    }

    fn note_refusal(&mut self, queue_key: &QueueKey, now: Time) {
        self.refusal = Some((self.busiest_of(queue_key).clone(), now));
    }
}

impl Queue {
    fn insert(&mut self, ticket: u64, waiter: Waiter) {
        self.shed_times.extend(waiter.shed_at.map(|at| (at, ticket)));
        self.waiters.insert(ticket, waiter);
    }

    fn remove(&mut self, ticket: u64) -> Option<Waiter> {
        let waiter = self.waiters.remove(&ticket)?;
        if let Some(at) = waiter.shed_at {
            self.shed_times.remove(&(at, ticket));
        }
        Some(waiter)
    }

    fn remove_all(&mut self, tickets: Vec<u64>) -> Vec<Waiter> {
        tickets.into_iter().filter_map(|ticket| self.remove(ticket)).collect()
    }

    fn take_late(&mut self, now: Time) -> Vec<Waiter> {
        self.remove_all(self.shed_times.range(..(now, 0)).map(|(_, ticket)| *ticket).collect())
    }

    fn oldest(&self) -> Option<&Waiter> {
        self.waiters.values().next()
    }
}

/// A round that is being filled.
#[derive(Default)]
struct Selection {
    free_slots: usize,
    /// Whether those that need a round to themselves must wait.
    is_for_sharers: bool,
    birds: HashSet<u64>,
    keys: HashSet<(u64, Bytes)>,
}

impl Selection {
    fn fill_from(&mut self, queue: &mut Queue) -> Vec<Waiter> {
        let mut tickets = Vec::new();
        for (ticket, waiter) in &queue.waiters {
            if self.free_slots == 0 {
                break;
            }
            tickets.extend(self.admits(waiter).then_some(*ticket));
        }
        queue.remove_all(tickets)
    }

    fn admits(&mut self, Waiter { plan, is_alone, .. }: &Waiter) -> bool {
        if *is_alone && (self.is_for_sharers || !self.birds.is_empty()) {
            return false;
        }
        // A client's retry stays for the next round, where it finds the receipt.
        let key = plan.key.as_ref().map(|key| (plan.home.hash(), key.bytes.clone()));
        if key.is_some_and(|key| !self.keys.insert(key)) && !planted(Bug::TwinMembers) {
            return false;
        }
        self.birds.extend(plan.birds.iter().map(BirdTarget::hash));
        let fits = self.birds.len() <= MAX_BIRDS_IN_ROUND;
        self.free_slots = if fits && !is_alone { self.free_slots - 1 } else { 0 };
        fits
    }
}
