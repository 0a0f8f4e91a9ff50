//! Decides which waiting bird gets the next slot of a type. It has no clock and no lock.
//!
//! Each *key* has a line of waiters, and the keys take turns. For a type with limits, the granter decides
//! instead, and this file only tells it what has changed.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::Arc;
use std::task::Waker;

use flock_proto::BirdName;

use crate::collections::{SortedMap, SortedSet};
use crate::durable::format::wake_at::Queue;
use crate::durable::jobs::limits::limit::{Limits, is_fair};
use crate::durable::jobs::limits::wire::{MAX_SHARES, Share};

/// After this many failed attempts in a row, of a key or of the whole type, each further one keeps its slot
/// for a while. A provider that is down often fails at once, and a backlog would use all of the nest's time.
pub(super) const FAILURES_BEFORE_REST: u32 = 32;

/// How many birds a nest wakes to wait for limits of their keys.
const MAX_WAITING_FOR_KEYS: usize = 8192;

/// For how many microseconds a job counts as new.
const NEW_FOR: i64 = 10_000_000;

/// A job's `limit_key`, or else the name of its bird.
pub(crate) type Key = Arc<str>;

/// Names a waiter, and then its slot. Of the waiters of one key, the lowest is served first. So a job that
/// was interrupted goes on before newer ones begin.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Ticket {
    started_at: i64,
    number: u64,
}

/// Who asks for a slot.
#[derive(Clone, Debug)]
pub(crate) struct Applicant {
    pub(crate) bird: BirdName,
    pub(crate) key: Key,
    /// When the bird has started the job.
    pub(crate) started_at: i64,
    /// Where the bird's row may wait in the store.
    pub(crate) queues: [Option<Queue>; 2],
}

#[derive(Debug, Default)]
pub(super) struct Rota {
    at_once: usize,
    limits: Limits,
    is_paused: bool,
    tickets: u64,
    /// Each attempt looks its key up several times, under a lock that two threads share.
    lines: HashMap<Key, Line>,
    /// The keys that may have a waiter, in the order in which they are served.
    turns: VecDeque<Key>,
    holders: BTreeMap<Ticket, Holder>,
    waiting: usize,
    waiting_by_queue: SortedMap<Queue, usize>,
    failures_in_a_row: u32,
    /// When each key that is put off goes on.
    put_offs: SortedSet<(i64, Key)>,
    /// The keys whose shares the granter has yet to learn.
    changed: SortedSet<Key>,
    /// The tasks to wake once the lock is released.
    pub(super) wakers: Vec<Waker>,
}

#[derive(Debug, Default)]
struct Line {
    waiters: BTreeMap<Ticket, (Applicant, Waker)>,
    held: u32,
    /// How many of the held slots have an attempt that hasn't begun.
    starting: u32,
    failures_in_a_row: u32,
    put_off_until: Option<i64>,
    has_turn: bool,
}

#[derive(Debug)]
struct Holder {
    applicant: Applicant,
    stage: Held,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Held {
    Starting,
    Running { since: i64 },
    Resting,
}

impl Rota {
    pub(super) fn new(at_once: usize, limits: Limits) -> Self {
        Self { at_once, limits, ..Self::default() }
    }

    /// Adds a waiter, which may get its slot at once.
    pub(super) fn enter(&mut self, applicant: Applicant, waker: &Waker) -> Ticket {
        self.tickets += 1;
        let ticket = Ticket { started_at: applicant.started_at, number: self.tickets };
        let key = applicant.key.clone();
        let line = self.lines.entry(key.clone()).or_default();
        let is_open = !self.limits.has_any() && !self.is_paused && line.put_off_until.is_none();
        // Whoever waits already can't have this slot, or would have it.
        if is_open && is_fair(line.held as usize, self.holders.len(), self.at_once) {
            line.held += 1;
            line.starting += 1;
            self.holders.insert(ticket, Holder { applicant, stage: Held::Starting });
            return ticket;
        }
        self.waiting += 1;
        for queue in applicant.queues.into_iter().flatten() {
            *self.waiting_by_queue.entry(queue).or_default() += 1;
        }
        line.waiters.insert(ticket, (applicant, waker.clone()));
        self.on_change(&key);
        ticket
    }

    /// Whether the ticket has its slot. If not, this task is woken when it has.
    pub(super) fn poll(&mut self, ticket: Ticket, key: &str, waker: &Waker) -> bool {
        let waiter = self.lines.get_mut(key).and_then(|line| line.waiters.get_mut(&ticket));
        waiter.map(|(_, own)| own.clone_from(waker)).is_none()
    }

    pub(super) fn begin(&mut self, ticket: Ticket, now: i64) {
        let Some(holder) = self.holders.get_mut(&ticket) else { return };
        holder.stage = Held::Running { since: now };
        let key = &holder.applicant.key;
        self.lines.get_mut(key).into_iter().for_each(|line| line.starting -= 1);
        if self.limits.has_rate() {
            self.changed.insert(key.clone());
        }
    }

    /// Notes how an attempt has ended. Returns whether its slot must rest before it [leaves](Self::leave).
    pub(super) fn must_rest(&mut self, ticket: Ticket, key: &str, has_failed: bool) -> bool {
        let own = self.lines.get_mut(key).map(|line| &mut line.failures_in_a_row);
        let counts = own.into_iter().chain([&mut self.failures_in_a_row]).map(|count| {
            *count = if has_failed { count.saturating_add(1) } else { 0 };
            *count
        });
        let must_rest = counts.max() > Some(FAILURES_BEFORE_REST);
        let Some(holder) = self.holders.get_mut(&ticket).filter(|_| must_rest) else {
            return false;
        };
        holder.stage = Held::Resting;
        true
    }

    /// Gives up a place in the line, or a slot.
    pub(super) fn leave(&mut self, ticket: Ticket, key: &Key) {
        let Some(line) = self.lines.get_mut(key) else { return };
        if let Some(Holder { stage, .. }) = self.holders.remove(&ticket) {
            line.held -= 1;
            line.starting -= u32::from(stage == Held::Starting);
        } else if let Some((applicant, _)) = line.waiters.remove(&ticket) {
            self.count_out(&applicant);
        }
        self.on_change(key);
    }

    /// Returns whether that puts the key off for longer than before.
    pub(super) fn put_off(&mut self, key: &Key, until: i64) -> bool {
        let line = self.lines.entry(key.clone()).or_default();
        if line.put_off_until >= Some(until) {
            return false;
        }
        if let Some(earlier) = line.put_off_until.replace(until) {
            self.put_offs.remove(&(earlier, key.clone()));
        }
        self.put_offs.insert((until, key.clone()));
        self.on_change(key);
        true
    }

    /// Lets the keys go on whose time has come. Returns the next such time.
    pub(super) fn pass_time(&mut self, now: i64) -> Option<i64> {
        while self.put_offs.first()?.0 <= now {
            let (_, key) = self.put_offs.pop_first()?;
            self.lines.get_mut(&key)?.put_off_until = None;
            self.on_change(&key);
        }
        self.put_offs.first().map(|(until, _)| *until)
    }

    pub(super) fn set_paused(&mut self, is_paused: bool) {
        if std::mem::replace(&mut self.is_paused, is_paused) != is_paused {
            self.lines
                .keys()
                .cloned()
                .collect::<SortedSet<_>>()
                .iter()
                .for_each(|key| self.on_change(key));
        }
    }

    /// Hands out the slots that the granter has allowed.
    pub(super) fn grant(&mut self, keys: &[Key]) {
        for key in keys {
            if self.share_of(key).wanted > 0 {
                self.serve(key);
            } else {
                self.changed.insert(key.clone());
            }
        }
    }

    /// Returns up to [`MAX_SHARES`] shares that have changed. With `wants_all`, every share counts as changed,
    /// and those that hold slots are returned in addition.
    pub(super) fn take_shares(&mut self, wants_all: bool) -> Vec<(Key, Share)> {
        let mut keys = SortedSet::new();
        if wants_all {
            keys.extend(self.holders.values().map(|holder| holder.applicant.key.clone()));
            self.changed = self.lines.keys().filter(|key| !keys.contains(*key)).cloned().collect();
        }
        keys.extend(std::iter::from_fn(|| self.changed.pop_first()).take(MAX_SHARES));
        keys.into_iter().map(|key| (key.clone(), self.share_of(&key))).collect()
    }

    pub(super) fn has_changes(&self) -> bool {
        !self.changed.is_empty()
    }

    /// Whether so few keys wait here that sleeping birds should wake and join them.
    pub(super) fn wants_more(&self) -> bool {
        !self.is_paused
            && match (self.limits.key.has_any(), self.limits.has_any()) {
                (true, _) => self.waiting < MAX_WAITING_FOR_KEYS,
                (_, true) => {
                    self.lines.len() < self.holders.len() + self.put_offs.len() + self.at_once
                }
                _ => self.turns.len() < self.at_once.max(2),
            }
    }

    pub(super) fn has_enough_of(&self, queue: Queue, has_many_keys: bool) -> bool {
        // The search of another type may cover this queue, too.
        let is_enough = !(has_many_keys && self.limits.key.has_any() && self.wants_more());
        is_enough && self.waiting_by_queue.get(&queue).is_some_and(|count| *count >= self.at_once)
    }

    pub(super) const fn is_paused(&self) -> bool {
        self.is_paused
    }

    /// Whether jobs pile up while most slots wait for the commit of a new job. Slow attempts or an old backlog
    /// don't count, because refusing calls wouldn't help them.
    pub(super) fn lags(&self, now: i64) -> bool {
        let waits_for_commit = |holder: &&Holder| {
            holder.stage == Held::Starting
                && now.saturating_sub(holder.applicant.started_at) < NEW_FOR
        };
        self.turns.len() > self.at_once
            && self.holders.values().filter(waits_for_commit).count() > self.at_once / 2
    }

    /// How many birds wait here.
    pub(super) const fn waiting(&self) -> usize {
        self.waiting
    }

    /// Each attempt that runs, with the time at which it began.
    pub(super) fn running(&self) -> impl Iterator<Item = (&Applicant, i64)> {
        self.holders.values().filter_map(|holder| match holder.stage {
            Held::Running { since } => Some((&holder.applicant, since)),
            Held::Starting | Held::Resting => None,
        })
    }

    #[cfg(feature = "testing")]
    pub(super) fn has_waiter(&self, key: &str, bird: &BirdName) -> bool {
        self.lines
            .get(key)
            .is_some_and(|line| line.waiters.values().any(|(applicant, _)| applicant.bird == *bird))
    }

    #[cfg(feature = "testing")]
    pub(super) fn has_resting_slot(&self) -> bool {
        self.holders.values().any(|holder| holder.stage == Held::Resting)
    }

    fn share_of(&self, key: &str) -> Share {
        self.lines.get(key).map_or_else(Share::default, |line| {
            let may_begin = !self.is_paused && line.put_off_until.is_none();
            let wanted = if may_begin { line.waiters.len() as u32 } else { 0 };
            Share { held: line.held, starting: line.starting, wanted }
        })
    }

    /// Call this after any change of a key's line.
    fn on_change(&mut self, key: &Key) {
        let wants_turn = !self.limits.has_any() && self.share_of(key).wanted > 0;
        if self.limits.has_any() {
            self.changed.insert(key.clone());
        }
        match self.lines.get_mut(key) {
            Some(line) if wants_turn && !line.has_turn => {
                line.has_turn = true;
                self.turns.push_back(key.clone());
            }
            Some(line) if line.is_unused() => _ = self.lines.remove(key),
            _ => {}
        }
        self.serve_in_turn();
    }

    fn serve_in_turn(&mut self) {
        let mut passed_over = 0;
        while passed_over < self.turns.len() && self.holders.len() < self.at_once {
            let Some(key) = self.turns.pop_front() else { return };
            let share = self.share_of(&key);
            let is_served =
                share.wanted > 0 && is_fair(share.held as usize, self.holders.len(), self.at_once);
            if is_served {
                self.serve(&key);
            }
            if share.wanted > u32::from(is_served) {
                passed_over = if is_served { 0 } else { passed_over + 1 };
                self.turns.push_back(key);
            } else if let Some(line) = self.lines.get_mut(&key) {
                line.has_turn = false;
                if line.is_unused() {
                    self.lines.remove(&key);
                }
            }
        }
    }

    /// Gives a slot to the key's first waiter.
    fn serve(&mut self, key: &str) {
        let Some(line) = self.lines.get_mut(key) else { return };
        let Some((ticket, (applicant, waker))) = line.waiters.pop_first() else { return };
        line.held += 1;
        line.starting += 1;
        self.count_out(&applicant);
        self.holders.insert(ticket, Holder { applicant, stage: Held::Starting });
        self.wakers.push(waker);
    }

    fn count_out(&mut self, applicant: &Applicant) {
        self.waiting -= 1;
        for queue in applicant.queues.into_iter().flatten() {
            match self.waiting_by_queue.get_mut(&queue) {
                Some(count @ 2..) => *count -= 1,
                _ => _ = self.waiting_by_queue.remove(&queue),
            }
        }
    }
}

impl Line {
    fn is_unused(&self) -> bool {
        self.waiters.is_empty() && self.held == 0 && self.put_off_until.is_none() && !self.has_turn
    }
}

#[cfg(test)]
mod tests {
    use crate::durable::jobs::slots::rota::*;

    fn enter(rota: &mut Rota, key: &str) -> Ticket {
        enter_job(rota, key, 0)
    }

    fn enter_job(rota: &mut Rota, key: &str, started_at: i64) -> Ticket {
        let bird = BirdName::new("robin").expect("a name");
        rota.enter(
            Applicant { bird, key: key.into(), started_at, queues: [Some(Queue::FAILING), None] },
            Waker::noop(),
        )
    }

    #[test]
    fn the_oldest_job_of_a_key_goes_first_although_it_comes_last() {
        let mut rota = Rota::new(1, Limits::default());
        let [running, new, old] = [5, 9, 1].map(|time| enter_job(&mut rota, "acme", time));
        rota.leave(running, &"acme".into());
        assert_eq!(
            [new, old].map(|ticket| rota.poll(ticket, "acme", Waker::noop())),
            [false, true]
        );
    }

    #[test]
    fn keys_take_turns_and_leave_nothing_behind() {
        let mut rota = Rota::new(1, Limits::default());
        let mut all: Vec<_> =
            ["a", "a", "a", "b", "c", "b"].map(|key| (enter(&mut rota, key), key)).into();
        let mut order = String::new();
        while let Some(at) =
            all.iter().position(|(ticket, key)| rota.poll(*ticket, key, Waker::noop()))
        {
            let (ticket, key) = all.remove(at);
            order += key;
            rota.leave(ticket, &key.into());
        }
        assert_eq!(order, "aabcab");
        assert!(rota.lines.is_empty() && rota.turns.is_empty() && rota.waiting_by_queue.is_empty());
    }

    #[test]
    fn a_slot_rests_after_many_failures_of_its_key_even_if_other_keys_succeed() {
        let mut rota = Rota::new(8, Limits::default());
        let [dead, sound] = ["dead", "sound"].map(|key| enter(&mut rota, key));
        for _ in 0..FAILURES_BEFORE_REST {
            assert!(!rota.must_rest(dead, "dead", true) && !rota.must_rest(sound, "sound", false));
        }
        assert!(rota.must_rest(dead, "dead", true) && !rota.must_rest(sound, "sound", true));
    }
}
