//! The transactions of a run, and the faults that may occur.

use super::world::{BIRDS, Row};

/// Two transactions that name the same two birds, and what may happen to them.
#[derive(Clone, Copy, Debug)]
pub struct Scene {
    /// The scene's name.
    pub called: &'static str,
    pub(super) rows: [Row; BIRDS],
    plans: [Plan; 2],
    /// The bird that keeps the keys.
    pub(super) home: u8,
    /// How many attempts each transaction may make.
    pub(super) attempts: [u8; 2],
    pub(super) budget: Budget,
    pub(super) freshness: Freshness,
}

/// A transaction. It reads all birds.
#[derive(Clone, Copy, Debug)]
pub(super) struct Plan {
    /// `None` for a read transaction.
    pub(super) key: Option<usize>,
    /// Which birds it changes. A body that returns `Err` changes none.
    pub(super) changes: [bool; BIRDS],
}

/// How often each optional event may still occur.
#[derive(Clone, Copy, Debug, Hash)]
pub(super) struct Budget {
    /// Deaths of birds and coordinators, unknown outcomes, lost verdicts, and leases that end early.
    pub(super) faults: u8,
    pub(super) rivals: u8,
    /// How often half a marker's life may pass.
    pub(super) pauses: u8,
    /// Whether a plain call may change a bird.
    pub(super) has_call: bool,
}

/// From when on each trusted instance must have a transaction's change.
#[derive(Clone, Copy, Debug)]
pub(super) enum Freshness {
    FromCommit,
    FromAnswer,
}

impl Scene {
    pub(super) fn plan(&self, who: u8) -> Plan {
        self.plans[usize::from(who)]
    }
}

const fn keyed(key: usize, changes: [bool; BIRDS]) -> Plan {
    Plan { key: Some(key), changes }
}

const TRANSFER: Plan = keyed(0, [true, true]);
const CALM: Budget = Budget { faults: 0, rivals: 0, pauses: 0, has_call: false };

pub(super) const TRANSFERS: Scene = Scene {
    called: "transfers",
    rows: [Row::LIVE; BIRDS],
    plans: [TRANSFER, keyed(1, [true, true])],
    home: 0,
    attempts: [2, 1],
    budget: Budget { faults: 2, has_call: true, ..CALM },
    freshness: Freshness::FromCommit,
};

const RIVALS: Scene = Scene {
    called: "rivals",
    budget: Budget { faults: 1, rivals: 1, ..CALM },
    freshness: Freshness::FromAnswer,
    ..TRANSFERS
};

pub(super) const SAME_KEY: Scene =
    Scene { called: "same-key", home: 1, plans: [TRANSFER; 2], ..RIVALS };

/// Each transaction changes the bird that the other only reads.
pub(super) const WRITE_SKEW: Scene = Scene {
    called: "write-skew",
    plans: [keyed(0, [true, false]), keyed(1, [false, true])],
    budget: Budget { rivals: 2, ..CALM },
    ..RIVALS
};

pub(super) const READER: Scene = Scene {
    called: "reader",
    plans: [TRANSFER, Plan { key: None, changes: [false; BIRDS] }],
    ..RIVALS
};

pub(super) const NO_ROWS: Scene = Scene {
    called: "no-rows",
    rows: [Row::NONE, Row::MARKER],
    budget: Budget { faults: 2, pauses: 1, ..CALM },
    ..TRANSFERS
};

/// A body that fails leaves only markers beside its receipt. With the same key, another succeeds.
pub(super) const FAILING_BODY: Scene = Scene {
    called: "failing-body",
    rows: [Row::NONE; BIRDS],
    plans: [TRANSFER, keyed(0, [false; BIRDS])],
    ..NO_ROWS
};

/// A partition outlasts the time in which instances fence when they hatch.
pub(super) const LONG_PARTITION: Scene = Scene {
    called: "long-partition",
    home: 0,
    attempts: [1, 1],
    budget: Budget { faults: 1, rivals: 1, pauses: 1, ..CALM },
    ..SAME_KEY
};

const LONG_PARTITION_WITHOUT_ROWS: Scene = Scene {
    called: "long-partition-without-rows",
    rows: FAILING_BODY.rows,
    plans: FAILING_BODY.plans,
    ..LONG_PARTITION
};

/// The scenes that every test run checks.
pub fn small() -> Vec<Scene> {
    vec![TRANSFERS, RIVALS, SAME_KEY, WRITE_SKEW, READER, NO_ROWS, FAILING_BODY, LONG_PARTITION]
}

/// The scenes of the long checks. They have each small scene twice: with one more fault, and with
/// one more attempt and a plain call.
pub fn large() -> Vec<Scene> {
    let enlarge = |scene: Scene| {
        let Scene { budget, attempts: [first, second], .. } = scene;
        [
            Scene { budget: Budget { faults: budget.faults + 1, ..budget }, ..scene },
            Scene {
                budget: Budget { has_call: true, ..budget },
                attempts: [first, second + 1],
                ..scene
            },
        ]
    };
    small().into_iter().flat_map(enlarge).chain([LONG_PARTITION_WITHOUT_ROWS]).collect()
}

/// A scene that asks for more than the protocol gives: that the survivor of a partition has a
/// change as soon as it is committed.
pub const fn beyond_the_promise() -> Scene {
    Scene { freshness: Freshness::FromCommit, ..RIVALS }
}
