//! The data of a state.

use std::fmt;
use std::ops::{Index, IndexMut};

use super::check::History;
use super::scenes::{Budget, Scene};

pub(super) const BIRDS: usize = 2;

/// A bird's state: the set of the changes that it has had. Bit `n` is that of coordinator `n`.
pub(super) type Changes = u8;
/// The change of a plain call.
pub(super) const CALLED: Changes = 1 << 2;
/// The change that has created a bird before the run.
pub(super) const CREATED: Changes = 1 << 3;

#[derive(Clone, Hash)]
pub(crate) struct World {
    pub(super) birds: [Bird; BIRDS],
    pub(super) coordinators: [Coordinator; 2],
    /// Whether the store has a receipt, for each key.
    pub(super) receipts: [bool; 2],
    /// Commits that nobody waits for any more, in sorted order. Each may land at any time, or never.
    pub(super) late: Vec<Group>,
    pub(super) budget: Budget,
    pub(super) history: History,
}

#[derive(Clone, Copy, Default, Hash)]
pub(super) struct Bird {
    pub(super) row: Row,
    /// Whether the row is a marker that has had half its life.
    pub(super) may_expire: bool,
    /// For each instance: whether its nest has taken the bird over lately, and hasn't fenced yet.
    pub(super) owes_fence: [bool; 2],
    /// The second one is a rival. While it exists, neither is trusted.
    pub(super) instances: [Instance; 2],
}

/// A row without a stamp doesn't exist, and one without changes is a deletion marker.
#[derive(Clone, Copy, Debug, Default, Hash, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Row {
    pub(super) stamp: Option<u8>,
    pub(super) changes: Changes,
}

#[derive(Clone, Copy, Default, Hash, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Write {
    pub(super) seen: Row,
    pub(super) row: Row,
}

#[derive(Clone, Copy, Hash, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Group {
    pub(super) attempt: Attempt,
    pub(super) writes: [Write; BIRDS],
}

#[derive(Clone, Copy, Hash, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Attempt {
    pub(super) who: u8,
    pub(super) number: u8,
}

/// Names an instance.
#[derive(Clone, Copy)]
pub(super) struct Seat {
    pub(super) bird: u8,
    pub(super) is_rival: bool,
}

#[derive(Clone, Copy, Default, Hash)]
pub(super) struct Instance {
    pub(super) phase: Phase,
    /// The row that it has read or committed last.
    pub(super) base: Row,
    /// The row that it has handed over.
    pub(super) proposed: Row,
    /// Whether it must compare its row before the next message, even if it is trusted.
    pub(super) must_check: bool,
}

#[derive(Clone, Copy, Default, Hash, PartialEq, Eq)]
pub(super) enum Phase {
    #[default]
    Absent,
    Hatching,
    /// It has hatched, and commits a new stamp before its first answer.
    Claiming,
    Free,
    Held(Attempt),
    HandedOver(Attempt),
    /// It has no verdict, and is about to read its row.
    InDoubt(Attempt),
    Fencing(Attempt),
}

#[derive(Clone, Copy, Hash)]
pub(super) struct Coordinator {
    pub(super) stage: Stage,
    /// The current attempt, with the writes that it has collected.
    pub(super) group: Group,
    /// Whether a commit of this attempt has had an unknown outcome.
    pub(super) is_in_doubt: bool,
    /// Whether the time for sending this attempt's group is over.
    pub(super) is_overdue: bool,
    /// The birds that get `flock.check` before the answer.
    pub(super) unconfirmed: [bool; BIRDS],
}

/// A number counts the birds with which the stage is done.
#[derive(Clone, Copy, Hash, PartialEq, Eq)]
pub(super) enum Stage {
    Taking(u8),
    Collecting(u8),
    Committing,
    Telling(Verdict, u8),
    Answering,
    Done,
}

#[derive(Clone, Copy, Hash, PartialEq, Eq)]
pub(super) enum Verdict {
    Committed,
    Aborted,
    Unknown,
}

impl World {
    pub(super) fn first(scene: &Scene) -> Self {
        let birds = scene.rows.map(|row| Bird {
            row,
            may_expire: row.is_marker(),
            owes_fence: [false; 2],
            instances: [Instance::new(Phase::Free, row), Instance::default()],
        });
        Self {
            birds,
            coordinators: [0, 1].map(|who| Coordinator::new(Attempt { who, number: 0 })),
            receipts: [false; 2],
            late: Vec::new(),
            budget: scene.budget,
            history: History::new(scene.rows.map(|row| row.changes)),
        }
    }

    /// Numbers each bird's stamps in the order of their appearance. Only their equality matters, so
    /// this merges equivalent states, and frees the stamp of [`Row::fresh`].
    pub(super) fn renumber_stamps(&mut self) {
        self.late.sort_unstable();
        for (at, bird) in self.birds.iter_mut().enumerate() {
            let mut numbers = [None; Row::FRESH as usize + 1];
            let mut count = 0;
            let mut renumber = |row: &mut Row| {
                if let Some(stamp) = &mut row.stamp {
                    *stamp = *numbers[usize::from(*stamp)].get_or_insert_with(|| {
                        count += 1;
                        count - 1
                    });
                }
            };
            renumber(&mut bird.row);
            for instance in &mut bird.instances {
                renumber(&mut instance.base);
                renumber(&mut instance.proposed);
            }
            for group in self
                .coordinators
                .iter_mut()
                .map(|coordinator| &mut coordinator.group)
                .chain(&mut self.late)
            {
                renumber(&mut group.writes[at].seen);
                renumber(&mut group.writes[at].row);
            }
        }
    }

    pub(super) fn bird(&self, seat: Seat) -> &Bird {
        &self.birds[usize::from(seat.bird)]
    }

    pub(super) fn owes_fence(&mut self, seat: Seat) -> &mut bool {
        &mut self.birds[usize::from(seat.bird)].owes_fence[usize::from(seat.is_rival)]
    }

    /// Whether the instance handles a message without reading its row.
    pub(super) fn is_trusted(&self, seat: Seat) -> bool {
        !self.bird(seat).has_rival() && !self[seat].must_check
    }
}

impl Index<Seat> for World {
    type Output = Instance;

    fn index(&self, seat: Seat) -> &Instance {
        &self.bird(seat).instances[usize::from(seat.is_rival)]
    }
}

impl IndexMut<Seat> for World {
    fn index_mut(&mut self, seat: Seat) -> &mut Instance {
        &mut self.birds[usize::from(seat.bird)].instances[usize::from(seat.is_rival)]
    }
}

impl Bird {
    pub(super) fn has_rival(&self) -> bool {
        self.instances[1].phase != Phase::Absent
    }
}

impl Row {
    const FRESH: u8 = 31;
    pub(super) const NONE: Self = Self { stamp: None, changes: 0 };
    pub(super) const MARKER: Self = Self { stamp: Some(0), changes: 0 };
    pub(super) const LIVE: Self = Self { stamp: Some(0), changes: CREATED };

    /// A row with an unused stamp. A step may make one for each bird.
    pub(super) const fn fresh(changes: Changes) -> Self {
        Self { stamp: Some(Self::FRESH), changes }
    }

    pub(super) const fn may_vanish(self) -> bool {
        self.changes == 0
    }

    pub(super) const fn is_marker(self) -> bool {
        self.stamp.is_some() && self.may_vanish()
    }
}

impl fmt::Display for Row {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.stamp {
            None => f.write_str("none"),
            Some(_) if self.is_marker() => f.write_str("marker"),
            Some(_) => write!(f, "{:04b}", self.changes),
        }
    }
}

impl Seat {
    pub(super) fn of(bird: u8) -> impl Iterator<Item = Self> {
        [false, true].into_iter().map(move |is_rival| Self { bird, is_rival })
    }

    pub(super) fn all() -> impl Iterator<Item = Self> {
        (0..BIRDS as u8).flat_map(Self::of)
    }
}

impl fmt::Debug for Seat {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", if self.is_rival { "rival" } else { "bird" }, self.bird)
    }
}

impl Instance {
    pub(super) const HATCHING: Self = Self::new(Phase::Hatching, Row::NONE);

    pub(super) const fn new(phase: Phase, base: Row) -> Self {
        Self { phase, base, proposed: Row::NONE, must_check: false }
    }
}

impl Coordinator {
    pub(super) fn new(attempt: Attempt) -> Self {
        Self {
            stage: Stage::Taking(0),
            group: Group { attempt, writes: Default::default() },
            is_in_doubt: false,
            is_overdue: false,
            unconfirmed: [false; BIRDS],
        }
    }
}
