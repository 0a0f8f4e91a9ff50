//! The planted bugs, which show that the checks can fail.

use flock_actix::turmoil::Bug;

/// A bug, and how the scenarios find it.
#[derive(Clone, Copy, Debug)]
pub struct PlantedBug {
    /// The bug.
    pub bug: Bug,
    /// The invariant that it violates.
    pub invariant: &'static str,
    /// Where the search for a scenario begins. If the scenarios change, it may take longer.
    pub seed: u64,
}

/// All planted bugs.
pub const BUGS: [PlantedBug; 6] = [
    PlantedBug { bug: Bug::KeptEntries, invariant: "I27", seed: 1 },
    PlantedBug { bug: Bug::EarlyAttempts, invariant: "I28", seed: 1 },
    PlantedBug { bug: Bug::StaleRows, invariant: "I29", seed: 1 },
    PlantedBug { bug: Bug::MisreadVersions, invariant: "I30", seed: 1 },
    PlantedBug { bug: Bug::SoundSleep, invariant: "L11", seed: 1 },
    PlantedBug { bug: Bug::SharedLocks, invariant: "L12", seed: 1 },
];
