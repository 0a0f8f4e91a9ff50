//! Records why birds move away from this nest and how long that takes, for monitoring.

use std::time::Duration;

use crate::collections::name_sets::NameSet;
use crate::nest::Nest;
use crate::{BirdName, NestId};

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

impl Nest {
    /// The birds that are moving away from this nest.
    pub fn moves(&self) -> impl Iterator<Item = Move> {
        self.ownership.moving.keys().filter_map(|name| self.move_of(name))
    }

    /// The move of this bird, if the bird is moving away from this nest.
    pub fn move_of(&self, name: &BirdName) -> Option<Move> {
        let &(since, reason) = self.ownership.moving.get(name)?;
        let (to, elapsed) = (self.owner_of(name), self.io.now().since(since));
        Some(Move { bird: name.clone(), to, reason, elapsed })
    }

    /// How many birds are moving away from this nest, and how many more wait for the rate limit.
    pub fn move_counts(&self) -> (usize, usize) {
        (self.ownership.moving.len(), self.ownership.queue.values().map(NameSet::len).sum())
    }

    pub(super) fn log_move_begun(&mut self, name: &BirdName) {
        let reason = self.move_reason();
        self.ownership.moving.insert(name.clone(), (self.io.now(), reason));
    }

    pub(super) fn log_move_done(&mut self, name: &BirdName) {
        self.io.counters.moves += 1;
        if let Some(done) = self.move_of(name)
            && let Some(times) = self.io.counters.move_times.get_mut(done.reason as usize)
        {
            times.add(done.elapsed, 1);
        }
    }
}
