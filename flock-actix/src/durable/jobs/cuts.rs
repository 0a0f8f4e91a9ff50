//! The attempts at a job that were cut off by the end of their nest or instance.
//!
//! A death cuts all attempts on a nest, but at most one has caused it. So a cut attempt is *excused*: it
//! doesn't count towards the policy's limit. A job that is cut again goes *on probation*: for the first
//! second of its next attempt, no other suspect begins on the nest. A death in that time isn't excused. Each
//! further death doubles the probation.
//!
//! A probation lasts at most 64 s. From the ninth death on, every death counts.

use serde::{Deserialize, Serialize};

use crate::durable::deaths::Deaths;
use crate::durable::deaths::probations::{LONGEST, SHORTEST};
use crate::durable::jobs::policy::JobPolicy;

/// No later death is excused. This ends a job that kills its process only after the longest probation.
const EXCUSED_DEATHS: u32 = 8;

/// An older build drops all this, and counts each attempt.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Cuts {
    deaths: u32,
    /// Also counts the attempts that a leave has interrupted, or that their bird has held up.
    excused: u32,
    /// Set until the next attempt has outlasted its probation.
    pub(super) on_probation: bool,
    /// Set from a cut until the next attempt begins, whose nest counts it for the metrics.
    pub(super) is_uncounted: bool,
}

impl Cuts {
    pub(super) fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// How many of the job's attempts count towards the policy's limit. A job with one attempt must never
    /// run twice, so it has no excuse.
    pub(super) const fn counted(self, attempts: u32, policy: &JobPolicy) -> u32 {
        if policy.attempts == 1 { attempts } else { attempts.saturating_sub(self.excused) }
    }

    pub(super) const fn after_leave(self) -> Self {
        Self { on_probation: false, is_uncounted: true, ..self.with_excuse() }
    }

    pub(super) const fn with_excuse(self) -> Self {
        Self { excused: self.excused.saturating_add(1), ..self }
    }

    pub(super) fn after_death(self) -> Self {
        let is_excused = !self.on_probation && self.deaths < EXCUSED_DEATHS;
        let excused = self.excused.saturating_add(is_excused.into());
        Self {
            deaths: self.deaths.saturating_add(1),
            excused,
            on_probation: false,
            is_uncounted: true,
        }
    }

    /// How long the job's probation lasts, in microseconds.
    pub(super) fn probation(self) -> i64 {
        SHORTEST.saturating_mul(2_i64.saturating_pow(self.deaths.saturating_sub(2))).min(LONGEST)
    }

    /// When the next attempt begins after a death, if the policy allows it at `earliest`.
    pub(super) fn plan(&mut self, earliest: i64, now: i64, deaths: &Deaths) -> i64 {
        if self.deaths < 2 {
            return earliest;
        }
        self.reserve(earliest.max(now.saturating_add(deaths.pause(self.deaths - 1))), now, deaths)
    }

    /// Returns when the job's probation begins. If too many jobs wait for one, it runs without.
    pub(super) fn reserve(&mut self, earliest: i64, now: i64, deaths: &Deaths) -> i64 {
        let probation = deaths.probations.reserve(earliest, now);
        self.on_probation = probation.is_some();
        probation.unwrap_or(earliest)
    }
}
