//! The message `flock.jobs` between the services of two nests.

use serde::{Deserialize, Serialize};

use crate::durable::jobs::limits::limit::Limits;

/// How many [`Share`]s a report has at most, besides those that hold slots. The rest follow in the next report.
pub(crate) const MAX_SHARES: usize = 4096;

/// `job_type` is the name that operators see, as in `Charge`.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Request {
    Report(Report),
    /// The allocator asks for a report, because it lacks one, or has slots for the nest.
    ReportWanted {
        job_type: String,
    },
    /// No job of these keys begins before their times.
    PutOff {
        job_type: String,
        keys: Vec<(String, i64)>,
    },
    /// An operator has paused or resumed a type, so the nest reads the store.
    PausesChanged,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Answer {
    /// The key of each slot that the nest may use.
    Granted(Vec<String>),
    /// The allocator has ignored the report, and needs one with all shares.
    NeedsAll,
    /// A report follows.
    Reports,
    /// The nest runs this type of job without limits.
    Ignores,
    /// The nest has nothing to report.
    Done,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Report {
    pub(crate) job_type: String,
    pub(crate) nest: u64,
    /// Grows with each report of this nest about this type.
    pub(crate) number: u64,
    /// A hash of the members, as the nest sees them.
    pub(crate) members: u64,
    pub(crate) limits: Limits,
    /// How many slots the nest has.
    pub(crate) at_once: usize,
    /// Whether keys that aren't listed hold no slot. Otherwise they are unchanged.
    pub(crate) has_all: bool,
    /// Whether the nest's last report went to another allocator.
    pub(crate) has_switched: bool,
    /// Whether the nest has written its starts to the store.
    pub(crate) has_journal: bool,
    pub(crate) shares: Vec<(String, Share)>,
}

/// The slots of one key on one nest.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Share {
    pub(crate) held: u32,
    /// How many of the held ones have an attempt that hasn't begun. They count against a rate until then.
    pub(crate) starting: u32,
    pub(crate) wanted: u32,
}
