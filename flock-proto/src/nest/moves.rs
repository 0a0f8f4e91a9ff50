//! Limits how many birds move away from this nest at a time and in a second, and records why they
//! move and how long that takes, from the moment that a move begins.
//!
//! A bird enters the queue of moves only once its destination is ready to take it.
//! `Instances::away` lists all birds that must move, including those that still wait for their
//! destination.
//!
//! Up to 256 birds and 1 MiB of states move to one nest at a time, and more birds in a long leave. Further birds keep running until
//! they can move. The limit on states applies after a bird has stopped, so calls to such a bird
//! wait. Large states don't count, because they are sent in parts. `moves/large.rs` limits them.

mod large;
mod queue;

use std::time::Duration;

use crate::collections::name_map::NameMap;
use crate::collections::name_sets::NameSet;
use crate::collections::nest_map::NestMap;
use crate::nest::io::Io;
use crate::nest::io::peers::Peers;
use crate::nest::io::timers::Timer;
use crate::nest::moves::large::LargeMoves;
use crate::nest::moves::queue::MoveQueue;
use crate::nest::owners::owner_of;
use crate::registry::Registry;
use crate::{BirdName, NestId, NestState, Time};

/// Why a bird moves to another nest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MoveReason {
    /// A nest has joined, or a weight has changed.
    Rebalance,
    /// This nest leaves the flock.
    Leave,
    /// A partition has ended. If the other side ran the bird too, the two instances are merged.
    Heal,
}

impl MoveReason {
    /// All reasons, in the order of their declaration.
    pub const ALL: [Self; 3] = [Self::Rebalance, Self::Leave, Self::Heal];

    /// The reason as one lower-case word.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Rebalance => "rebalance",
            Self::Leave => "leave",
            Self::Heal => "heal",
        }
    }
}

/// A move that has begun, and that the new nest hasn't confirmed yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Move {
    /// The bird that moves.
    pub bird: BirdName,
    /// The nest that owns the bird's name.
    pub to: Option<NestId>,
    /// Why the bird moves.
    pub reason: MoveReason,
    /// The time since the bird stopped taking messages.
    pub elapsed: Duration,
}

/// The burst allowance of the rate limit on moves. If a timer fires late by at most this much, all
/// overdue moves start at once.
const LATE: Duration = Duration::from_millis(10);

/// By what factor the window of a leave can grow.
const MAX_WINDOWS: usize = 16;

/// The moves from this nest that are under way or wait for their turn.
#[derive(Debug, Default)]
pub(crate) struct Departures {
    /// Birds that will move once the limits on moves allow it, grouped by new owner.
    queue: NestMap<MoveQueue>,
    in_flight: NestMap<NameSet>,
    /// When and why each bird in `in_flight` began to move.
    moving: NameMap<(Time, MoveReason)>,
    /// Birds that have stopped here and wait to be sent, grouped by new owner. They wait because
    /// too many bytes of state are already on their way to that owner.
    held_back: NestMap<NameSet>,
    pub(super) large: LargeMoves,
    /// True if a partition ended and birds may still run on both sides. Such birds move without a
    /// rate limit.
    is_healing: bool,
    /// The earliest time at which the rate limit lets another bird leave this nest.
    next: Time,
    /// The destination of the last queued move. Destinations are served round-robin.
    turn: NestId,
}

impl Departures {
    pub(super) fn moves(&self, io: &Io, registry: &Registry) -> impl Iterator<Item = Move> {
        self.moving.keys().filter_map(move |name| self.move_of(io, registry, name))
    }

    pub(super) fn move_of(&self, io: &Io, registry: &Registry, name: &BirdName) -> Option<Move> {
        let &(since, reason) = self.moving.get(name)?;
        let (to, elapsed) = (owner_of(io.view(), registry, name), io.now().since(since));
        Some(Move { bird: name.clone(), to, reason, elapsed })
    }

    pub(super) fn move_counts(&self) -> (usize, usize) {
        (self.moving.len(), self.queues().map(MoveQueue::len).sum())
    }

    /// Whether this bird is queued as a paused one.
    pub(super) fn has_paused(&self, name: &BirdName) -> bool {
        self.queues().any(|queue| queue.has_paused(name))
    }

    fn queues(&self) -> impl Iterator<Item = &MoveQueue> {
        self.queue.values().chain([&self.large.waiting])
    }

    pub(super) fn count_done(&self, io: &mut Io, name: &BirdName) {
        io.counters.moves += 1;
        let now = io.now();
        if let Some(&(since, reason)) = self.moving.get(name)
            && let Some(times) = io.counters.move_times.get_mut(reason as usize)
        {
            times.add(now.since(since), 1);
        }
    }

    /// Whether a bird may begin to move to `owner` now. If not, it is queued, and
    /// [`next_queued`](Self::next_queued) returns it later. `is_paused` says that the bird takes no
    /// messages until it has moved.
    pub(super) fn begin(
        &mut self,
        io: &Io,
        name: &BirdName,
        owner: NestId,
        is_paused: bool,
    ) -> bool {
        if !self.may_depart(io, owner) {
            self.queue.entry(owner).or_default().push(name, is_paused);
            return false;
        }
        if !self.large.admit(name, is_paused, self.limit_of_large(io)) {
            return false;
        }
        self.in_flight.entry(owner).or_default().insert(name.clone());
        self.note_departure(io);
        let reason = self.move_reason(io.peers());
        self.moving.insert(name.clone(), (io.now(), reason));
        true
    }

    /// Takes a queued bird that the limits now let move, round-robin by destination.
    #[inline]
    pub(super) fn next_queued(&mut self, io: &Io) -> Option<BirdName> {
        if !self.large.waiting.is_empty()
            && let Some(name) = self.large.next_waiting(self.limit_of_large(io))
        {
            return Some(name);
        }
        let owners = self.queue.keys().copied().filter(|&owner| self.may_depart(io, owner));
        self.turn = owners.min_by_key(|&owner| (owner <= self.turn, owner))?;
        let queue = self.queue.get_mut(&self.turn)?;
        let name = queue.pop();
        if queue.is_empty() {
            self.queue.remove(&self.turn);
        }
        name
    }

    /// Forgets the birds that wait, because they may have new owners.
    pub(super) fn clear_queues(&mut self) {
        self.queue.clear();
        self.held_back.clear();
        self.large.waiting = MoveQueue::default();
    }

    /// Forgets all moves, before this nest rejoins the flock.
    pub(super) fn clear(&mut self) {
        self.in_flight.clear();
        self.moving.clear();
        self.large.forget_moves();
        self.queue.clear();
    }

    pub(super) fn finish(&mut self, name: &BirdName) {
        self.free_slot(name);
        self.moving.remove(name);
    }

    pub(super) fn free_slot(&mut self, name: &BirdName) {
        self.large.release(name);
        for (_, names) in &mut self.in_flight {
            names.remove(name);
        }
        self.in_flight.retain(|_, names| !names.is_empty());
    }

    /// Lifts the rate limit on moves after a partition has healed. A bird that ran on both sides
    /// has two instances until one of them has moved.
    pub(super) const fn on_partition_ended(&mut self) {
        self.is_healing = true;
    }

    /// Restores the rate limit on moves once all local birds that had to move are gone. The limit
    /// is lifted when a partition heals.
    pub(super) fn note_away(&mut self, has_birds_to_move: bool) {
        self.is_healing &= has_birds_to_move;
    }

    /// When the rate limit lets the next queued bird move. The other limits need no timer: only an
    /// input can change them.
    #[inline]
    pub(super) fn next_queued_move(&self, io: &Io) -> Time {
        let waits = self.queue.keys().any(|&owner| self.has_room(io, owner));
        if waits { self.next_departure(io.now(), io.peers()).max(io.now()) } else { Time::NEVER }
    }

    /// Whether a bird may move to `owner` now. Otherwise it must wait in the queue.
    fn may_depart(&self, io: &Io, owner: NestId) -> bool {
        self.has_room(io, owner) && self.next_departure(io.now(), io.peers()) <= io.now()
    }

    /// Whether the limits on concurrent moves allow one more move to `owner`.
    pub(super) fn has_room(&self, io: &Io, owner: NestId) -> bool {
        let in_flight = &self.in_flight;
        let all: usize = in_flight.values().map(NameSet::len).sum();
        in_flight.get(&owner).map_or(0, NameSet::len) < window(io)
            && (all < io.config.moves_at_once.max(1) || !self.may_delay_moves(io.peers()))
            // Suspended birds that are still queued for this owner have priority.
            && !self.held_back.contains_key(&owner)
    }

    /// How many bytes of large states may move at a time.
    fn limit_of_large(&self, io: &Io) -> usize {
        let is_late = io.leave_began.is_some() && age_of_leave(io) >= io.config.leave_for / 3;
        if self.is_healing || is_late { usize::MAX } else { io.config.large_moves_bytes }
    }

    /// The earliest time at which the rate limit lets another bird leave.
    fn next_departure(&self, now: Time, peers: &Peers) -> Time {
        let late = now.as_micros().saturating_sub(LATE.as_micros() as u64);
        if self.may_delay_moves(peers) { self.next.max(Time::from_micros(late)) } else { now }
    }

    /// Counts a departing bird for the rate limit.
    fn note_departure(&mut self, io: &Io) {
        if let Some(most) = io.config.moves_per_second {
            self.next =
                self.next_departure(io.now(), io.peers()) + Duration::from_secs(1) / most.max(1);
        }
    }

    /// Whether moves are throttled. They aren't while this nest leaves or withholds a species, or while
    /// birds may have two instances after a partition.
    fn may_delay_moves(&self, peers: &Peers) -> bool {
        peers.state == NestState::Up && peers.withheld.is_empty() && !self.is_healing
    }

    fn move_reason(&self, peers: &Peers) -> MoveReason {
        match peers.state {
            NestState::Leaving => MoveReason::Leave,
            _ if self.is_healing => MoveReason::Heal,
            _ => MoveReason::Rebalance,
        }
    }

    /// The sizes of tables for work in progress: see [`Nest::sizes`](crate::Nest::sizes).
    pub(super) fn sizes(&self) -> [(&'static str, usize); 2] {
        let count = |names: &NestMap<NameSet>| names.values().map(NameSet::len).sum();
        [("departing", count(&self.in_flight)), ("queued", self.move_counts().1)]
    }

    /// Queues a suspended bird, because too many bytes of state are on their way to its owner.
    pub(super) fn hold_back(&mut self, owner: NestId, name: &BirdName) {
        self.held_back.entry(owner).or_default().insert(name.clone());
    }

    #[inline]
    pub(super) fn held_back_owners(&self) -> Vec<NestId> {
        self.held_back.keys().copied().collect()
    }

    pub(super) fn first_held_back(&self, owner: NestId) -> Option<BirdName> {
        self.held_back.get(&owner)?.first().cloned()
    }

    /// Removes the bird that [`first_held_back`](Self::first_held_back) has returned.
    pub(super) fn release_held_back(&mut self, owner: NestId) {
        let Some(names) = self.held_back.get_mut(&owner) else { return };
        names.pop_first();
        if names.is_empty() {
            self.held_back.remove(&owner);
        }
    }
}

/// Keeps a leave from giving up while it still works through its queue, which would lose the states
/// of the remaining birds. Call this when one of many waiting birds gets its turn.
///
/// The last moves and their messages get as much time as the leave has taken so far. If that was
/// long, the nests are overloaded, and the new owners have a backlog.
pub(super) fn prolong_leave(io: &mut Io) {
    let allowance = age_of_leave(io).max(io.config.leave_for / 3);
    io.timers.set(Timer::Leave, io.timers.get(Timer::Leave).max(io.now() + allowance));
}

/// Zero unless this nest is leaving.
fn age_of_leave(io: &Io) -> Duration {
    io.leave_began.map_or(Duration::ZERO, |began| io.now().since(began))
}

/// How many birds may be moving to one nest at a time.
///
/// A move takes several round trips, which are slow on a busy machine. A leave must end in time
/// even then, so its window grows with each second.
fn window(io: &Io) -> usize {
    let seconds = age_of_leave(io).as_secs() as usize;
    io.config.depart_window.saturating_mul((1 + seconds).min(MAX_WINDOWS))
}

#[cfg(test)]
mod tests {
    use crate::Config;
    use crate::nest::io::testing::bird;
    use crate::nest::moves::*;

    #[test]
    fn a_bird_over_the_rate_limit_waits_for_its_time() {
        let mut io = Io::with_peers(1, Config { moves_per_second: Some(2), ..Config::default() });
        let mut moves = Departures::default();
        assert!(moves.begin(&io, &bird("a"), NestId(1), false));
        assert!(!moves.begin(&io, &bird("b"), NestId(1), false));
        assert_eq!(moves.next_queued(&io), None);
        assert_eq!(moves.next_queued_move(&io), io.now() + (Duration::from_millis(500) - LATE));
        io.pass(Duration::from_millis(500));
        assert_eq!(moves.next_queued(&io), Some(bird("b")));
    }

    #[test]
    fn free_slots_go_to_the_destinations_in_turn() {
        let io = Io::with_peers(2, Config { moves_at_once: 1, ..Config::default() });
        let mut moves = Departures::default();
        for (name, owner) in [("a", 1), ("b", 1), ("c", 1), ("d", 2)] {
            moves.begin(&io, &bird(name), NestId(owner), false);
        }
        assert_eq!(moves.next_queued(&io), None);
        moves.finish(&bird("a"));
        let order: Vec<_> = std::iter::from_fn(|| moves.next_queued(&io)).collect();
        assert_eq!((order.len(), &order[1]), (3, &bird("d")));
    }

    #[test]
    fn paused_birds_move_first_in_the_order_in_which_they_began_to_wait() {
        let io = Io::with_peers(1, Config { moves_at_once: 1, ..Config::default() });
        let mut moves = Departures::default();
        let running = ["moving", "a", "b"].map(|name| (name, false));
        for (name, is_paused) in
            running.into_iter().chain(["c", "b", "d", "c"].map(|name| (name, true)))
        {
            moves.begin(&io, &bird(name), NestId(1), is_paused);
        }
        moves.finish(&bird("moving"));
        let order: Vec<_> = std::iter::from_fn(|| moves.next_queued(&io)).collect();
        assert_eq!(order, ["c", "b", "d", "a"].map(bird));
    }

    #[test]
    fn large_birds_take_turns_until_a_leave_runs_short_of_time() {
        let mut io = Io::with_peers(1, Config { large_moves_bytes: 10, ..Config::default() });
        io.leave_began = Some(io.now());
        let mut moves = Departures::default();
        ["a", "b", "c"].iter().for_each(|name| moves.large.note_size(bird(name), 11));
        let begun =
            ["a", "b", "c", "small"].map(|name| moves.begin(&io, &bird(name), NestId(1), false));
        assert_eq!((begun, moves.next_queued(&io)), ([true, false, false, true], None));
        moves.finish(&bird("a"));
        let next = moves.next_queued(&io).expect("a bird");
        assert!(moves.begin(&io, &next, NestId(1), false) && moves.next_queued(&io).is_none());
        io.pass(io.config.leave_for / 3);
        assert!(moves.next_queued(&io).is_some());
    }

    #[test]
    fn a_healed_partition_lifts_the_limits() {
        let io = Io::with_peers(
            1,
            Config { moves_at_once: 1, moves_per_second: Some(1), ..Config::default() },
        );
        let mut moves = Departures::default();
        moves.on_partition_ended();
        assert!(["a", "b", "c"].iter().all(|name| moves.begin(&io, &bird(name), NestId(1), false)));
    }
}
