//! What a nest reports about the waits of its durable birds.

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// What keeps a nest from taking more calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum Bottleneck {
    /// The birds wait for reads and commits.
    Store,
    /// The birds wait for their threads.
    Threads,
    /// The nest doesn't answer, or the nests have yet to agree where the birds run.
    Placement,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Wait {
    pub(crate) time: Duration,
    /// Whether any such work has made progress recently. If not, fewer calls wouldn't shorten the wait.
    pub(crate) advances: bool,
}

/// The answer to `flock.load`.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Load {
    pub(crate) reads: Wait,
    pub(crate) commits: Wait,
    pub(crate) threads: Wait,
    pub(crate) placement: Wait,
    /// Whether new jobs pile up because their slots wait for commits.
    pub(crate) jobs_lag: bool,
}

impl Bottleneck {
    /// What an operator reads while calls are refused.
    pub(crate) const fn advice(self) -> &'static str {
        match self {
            Self::Store => {
                "calls are refused, because the store can't keep up. Give the database more \
                 capacity, or find out what slows it. More nests won't help"
            }
            Self::Threads => {
                "calls are refused, because the birds' threads can't keep up. Add workers or \
                 nests, or move slow code out of the birds"
            }
            Self::Placement => {
                "calls are refused, because too many wait for a nest that doesn't answer, or for \
                 birds that move. If that lasts, check `flockctl nests`"
            }
        }
    }
}

impl Wait {
    pub(crate) const ENDLESS: Self = Self { time: Duration::MAX, advances: false };
}

impl Load {
    /// The total wait of a call that wakes its bird and commits.
    pub(super) fn wait(&self) -> Wait {
        let all = [self.reads, self.commits, self.threads, self.placement];
        Wait {
            time: all.iter().map(|wait| wait.time).fold(Duration::ZERO, Duration::saturating_add),
            advances: match self.bottleneck() {
                Bottleneck::Store => self.reads.max(self.commits).advances,
                Bottleneck::Threads => self.threads.advances,
                Bottleneck::Placement => self.placement.advances,
            },
        }
    }

    pub(super) fn bottleneck(&self) -> Bottleneck {
        let store = self.reads.max(self.commits).time;
        if self.placement.time > store.max(self.threads.time) {
            Bottleneck::Placement
        } else if self.threads.time > store / 3 {
            // A busy worker also delays the beginning and the end of its own reads and commits.
            Bottleneck::Threads
        } else {
            Bottleneck::Store
        }
    }
}
