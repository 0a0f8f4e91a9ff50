//! The data of a state. A bird's value is the set of transactions that have changed it.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::{BitOr, Sub};

use super::Scene;

pub(super) const BIRDS: usize = 3;

/// Numbers below 8, of birds, transactions or keys.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Set(u8);

#[derive(Clone, Hash)]
pub(crate) struct World {
    pub(super) transactions: Vec<Transaction>,
    pub(super) rounds: BTreeMap<Queue, Round>,
    pub(super) birds: [Bird; BIRDS],
    /// The keys that the store has.
    pub(super) receipts: Set,
    /// The values if the committed transactions had run one after the other.
    pub(super) serial: [Set; BIRDS],
    pub(super) faults_left: u8,
}

#[derive(Clone, Copy, Default, Hash)]
pub(super) struct Transaction {
    pub(super) stage: Stage,
    pub(super) wanted: Set,
    /// The birds that it has neither named nor found yet.
    pub(super) unknown: Set,
    /// The birds that have refused a try.
    pub(super) refusers: Set,
    pub(super) shared_attempts: u8,
    /// What the calls of this attempt have read.
    pub(super) seen: [Option<Set>; BIRDS],
}

#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
pub(super) enum Stage {
    #[default]
    Outside,
    Queued(Queue),
    Seated(Queue),
    Done,
}

/// Each has one round at a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Queue {
    Shared { nest: u8, wanted: Set },
    Alone(u8),
}

#[derive(Clone, Copy, Default, Hash)]
pub(super) struct Round {
    pub(super) phase: Phase,
    /// The birds that the phase has yet to ask.
    pub(super) pending: Set,
    /// The birds that it has got. Their leases may have ended since.
    pub(super) held: Set,
    /// Without those that have left. They take effect in the order of their numbers.
    pub(super) members: Set,
    /// For each bird that can be found, the latest member that has sent a call, even if it has left.
    pub(super) last_caller: [u8; BIRDS],
    pub(super) returned: Set,
    /// Those that have returned `Ok`.
    pub(super) kept: Set,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
pub(super) enum Phase {
    #[default]
    Taking,
    Trying,
    Running,
    Collecting,
    /// Its nest has died, and its group may still land.
    Orphaned,
}

#[derive(Clone, Copy, Default, Hash)]
pub(super) struct Bird {
    pub(super) row: Set,
    /// With the sealed turns, but without the open one.
    pub(super) memory: Set,
    /// Whether a rival has written the row since this instance has read it.
    pub(super) is_stale: bool,
    pub(super) hold: Option<Hold>,
}

#[derive(Clone, Copy, Default, Hash)]
pub(super) struct Hold {
    /// `None` while the verdict is on its way, or the lease of a dead nest runs out.
    pub(super) round: Option<Queue>,
    pub(super) open: Option<Turn>,
    pub(super) has_sealed: bool,
    pub(super) has_handed_over: bool,
    /// What undone turns have left in a plain field.
    pub(super) traces: Set,
    /// The member whose turn couldn't be sealed.
    pub(super) culprit: Option<usize>,
    /// A call on its way, from a member that has left.
    pub(super) late_call: Option<Call>,
}

#[derive(Clone, Copy, Hash)]
pub(super) struct Turn {
    pub(super) member: usize,
    pub(super) changes: Set,
}

#[derive(Clone, Copy, Hash)]
pub(super) struct Call {
    pub(super) member: usize,
    /// The members that had returned `Ok` when it was sent.
    pub(super) kept: Set,
}

impl World {
    pub(super) fn first(scene: &Scene) -> Self {
        let transactions = scene.plans.iter().map(|plan| Transaction {
            wanted: Set::of(plan.wanted),
            unknown: Set::of(plan.finds),
            ..Default::default()
        });
        Self {
            transactions: transactions.collect(),
            rounds: BTreeMap::new(),
            birds: Default::default(),
            receipts: Set::NONE,
            serial: Default::default(),
            faults_left: scene.faults,
        }
    }

    pub(super) fn round(&mut self, queue: Queue) -> &mut Round {
        self.rounds.get_mut(&queue).expect("the queue has a round")
    }

    pub(super) fn hold(&mut self, bird: usize) -> &mut Hold {
        self.birds[bird].hold.as_mut().expect("the bird is held")
    }

    pub(super) fn holds(&self, queue: Queue, bird: usize) -> bool {
        self.birds[bird].hold.is_some_and(|hold| hold.round == Some(queue))
    }
}

impl Transaction {
    pub(super) fn called(&self) -> Set {
        (0..BIRDS).filter(|&bird| self.seen[bird].is_some()).collect()
    }
}

impl Round {
    pub(super) fn has_all_writes(&self) -> bool {
        self.phase == Phase::Collecting && self.pending == Set::NONE
    }
}

impl Set {
    pub(super) const NONE: Self = Self(0);

    pub(super) fn of(numbers: &[usize]) -> Self {
        numbers.iter().copied().collect()
    }

    pub(super) const fn has(self, number: usize) -> bool {
        self.0 >> number & 1 == 1
    }

    pub(super) const fn add(&mut self, number: usize) {
        self.0 |= 1 << number;
    }

    pub(super) const fn remove(&mut self, number: usize) {
        self.0 &= !(1 << number);
    }

    pub(super) fn each(self) -> impl Iterator<Item = usize> {
        (0..8).filter(move |&number| self.has(number))
    }
}

impl FromIterator<usize> for Set {
    fn from_iter<I: IntoIterator<Item = usize>>(numbers: I) -> Self {
        Self(numbers.into_iter().fold(0, |bits, number| bits | 1 << number))
    }
}

impl BitOr for Set {
    type Output = Self;

    fn bitor(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }
}

impl Sub for Set {
    type Output = Self;

    fn sub(self, other: Self) -> Self {
        Self(self.0 & !other.0)
    }
}

impl fmt::Debug for Set {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.each()).finish()
    }
}
