//! The transactions of a run, and the faults that may occur.

use super::world::{Queue, Set};

/// Transactions from two nests on three birds, and what may happen to them.
#[derive(Clone, Copy, Debug)]
pub struct Scene {
    /// The scene's name.
    pub called: &'static str,
    pub(super) plans: &'static [Plan],
    /// A bird with one unit to sell. A transaction that finds it changed declines at once.
    pub(super) scarce: Option<usize>,
    /// A bird whose turns can't be undone in place.
    pub(super) with_plain_field: Option<usize>,
    pub(super) faults: u8,
}

/// A transaction.
#[derive(Clone, Copy, Debug)]
pub(super) struct Plan {
    pub(super) nest: u8,
    pub(super) key: usize,
    /// The bird that keeps the key.
    pub(super) home: usize,
    /// Each call reads its bird and changes it.
    pub(super) calls: &'static [usize],
    /// Those of them that it doesn't name.
    pub(super) finds: &'static [usize],
    /// The birds for which it queues at first. With none it goes alone.
    pub(super) wanted: &'static [usize],
    /// A bird at which its turn exceeds a limit.
    pub(super) unsealable_at: Option<usize>,
}

impl Scene {
    pub(super) fn all(&self) -> Set {
        (0..self.plans.len()).collect()
    }

    pub(super) fn nest_of(&self, queue: Queue) -> u8 {
        match queue {
            Queue::Shared { nest, .. } => nest,
            Queue::Alone(who) => self.plans[usize::from(who)].nest,
        }
    }
}

impl Plan {
    pub(super) fn birds(&self) -> Set {
        Set::of(self.calls) | Set::of(&[self.home])
    }
}

// The birds, in the order of their names.
const LEFT: usize = 0;
const HOT: usize = 1;
const RIGHT: usize = 2;

const FIRST: Plan = Plan {
    nest: 0,
    key: 0,
    home: LEFT,
    calls: &[LEFT, HOT],
    finds: &[],
    wanted: &[HOT],
    unsealable_at: None,
};
/// If it declines, it hasn't called the bird with its key.
const SECOND: Plan = Plan { key: 1, home: RIGHT, calls: &[HOT, RIGHT], ..FIRST };
const THIRD: Plan = Plan { key: 2, ..FIRST };
const REMOTE: Plan = Plan { nest: 1, key: 3, ..FIRST };

/// Both nests have rounds with two members.
const BOOKINGS: Scene = Scene {
    called: "bookings",
    plans: &[FIRST, SECOND, REMOTE, Plan { nest: 1, key: 4, ..SECOND }],
    scarce: None,
    with_plain_field: None,
    faults: 0,
};

pub(super) const SALE: Scene = Scene {
    called: "sale",
    plans: &[FIRST, SECOND, REMOTE],
    scarce: Some(HOT),
    faults: 1,
    ..BOOKINGS
};

/// Each nest wants the bird that the other tries.
pub(super) const CROSSING: Scene = Scene {
    called: "crossing",
    plans: &[FIRST, SECOND, Plan { wanted: &[LEFT], ..REMOTE }],
    ..BOOKINGS
};

const BESIDE_A_LONER: Scene = Scene {
    called: "beside-a-loner",
    plans: &[FIRST, SECOND, Plan { calls: &[HOT, RIGHT], wanted: &[], ..REMOTE }],
    ..SALE
};

/// A client repeats its request at the same nest, and at the other.
pub(super) const SAME_KEY: Scene = Scene {
    called: "same-key",
    plans: &[FIRST, FIRST, Plan { nest: 1, ..FIRST }],
    faults: 1,
    ..BOOKINGS
};

pub(super) const PLAIN_FIELD: Scene = Scene {
    called: "plain-field",
    plans: &[FIRST, SECOND, THIRD],
    with_plain_field: Some(HOT),
    ..SALE
};

pub(super) const FAILING_SEAL: Scene = Scene {
    called: "failing-seal",
    plans: &[Plan { unsealable_at: Some(LEFT), ..FIRST }, SECOND, THIRD],
    faults: 0,
    ..SALE
};

/// Each member finds the other's bird.
pub(super) const FINDERS: Scene = Scene {
    called: "finders",
    plans: &[
        Plan { calls: &[RIGHT, HOT], finds: &[RIGHT], ..FIRST },
        Plan { calls: &[RIGHT, LEFT, HOT], finds: &[LEFT], ..SECOND },
    ],
    faults: 1,
    ..BOOKINGS
};

/// Each nest holds the bird that the other finds.
pub(super) const CROSSING_FINDERS: Scene = Scene {
    called: "crossing-finders",
    plans: &[
        Plan { home: HOT, finds: &[LEFT], ..FIRST },
        Plan { home: HOT, finds: &[LEFT], ..THIRD },
        Plan { finds: &[HOT], wanted: &[], ..REMOTE },
    ],
    ..BOOKINGS
};

/// The scenes that every test run checks.
pub fn small() -> Vec<Scene> {
    vec![
        BOOKINGS,
        SALE,
        CROSSING,
        BESIDE_A_LONER,
        SAME_KEY,
        PLAIN_FIELD,
        FAILING_SEAL,
        FINDERS,
        CROSSING_FINDERS,
    ]
}

/// The scenes of the long checks, which have one more fault.
pub fn large() -> Vec<Scene> {
    small().into_iter().map(|scene| Scene { faults: scene.faults + 1, ..scene }).collect()
}
