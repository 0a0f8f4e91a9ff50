//! What the nest counts, for monitoring.

use crate::Histogram;

/// Counters since the nest was started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Counters {
    /// Frames that were malformed, had the wrong author in their header, or contained invalid
    /// registry operations.
    pub bad_frames: u64,
    /// Frames of a kind that this build doesn't know.
    pub unknown_frames: u64,
    /// Frames that this nest couldn't relay: it had no link to their destination, or they had
    /// already crossed too many links.
    pub undeliverable_frames: u64,
    /// SWIM packets that the library foca rejected. Most of them were late.
    pub odd_swim_packets: u64,
    /// Instances that this nest began to hatch.
    pub hatches: u64,
    /// Instances that ended because they were idle.
    pub idle_ends: u64,
    /// Reminders whose handlers have returned.
    pub reminders: u64,
    /// Birds that were handed over to other nests.
    pub moves: u64,
    /// IDs of dead nests that this nest has pruned from its version vector.
    pub retired: u64,
    /// How often the registry was repaired. A repair is needed when two nests have the same
    /// operations but different records.
    pub repairs: u64,
    /// Completed comparisons of the whole registry with that of another nest.
    pub full_syncs: u64,
    /// Bytes that were sent to replicate the registry.
    pub replication_sent: u64,
    /// Bytes that were received to replicate the registry.
    pub replication_received: u64,
    /// Names that were started on both sides of a partition.
    pub conflicts: u64,
    /// How many times a bird on this nest merged the state of a second instance.
    pub merges: u64,
    /// How often this nest suspected a peer because a ping wasn't answered.
    pub suspicions: u64,
    /// Suspicions that the peer refuted.
    pub false_suspicions: u64,
    /// The round-trip times of the failure detector's pings.
    pub ping_times: Histogram,
    /// The durations of moves, in the order of [`MoveReason::ALL`](crate::MoveReason::ALL).
    pub move_times: [Histogram; 3],
}
