//! The attempts at a job that were cut off by the end of their nest or instance.
//!
//! The death of a nest cuts off all its attempts, but usually at most one of them has caused it. So such an attempt
//! doesn't count towards the policy's limit.
//!
//! After a second death, the job's next attempt runs in isolation (`deaths/isolation`): for its first second, the
//! nest begins no other work that is suspected of killing a process. A death in that time is probably this job's
//! fault, so the attempt counts. Each further death doubles the time of isolation, up to 64 s.
//!
//! From the ninth death on, every attempt counts.

use serde::{Deserialize, Serialize};

use crate::durable::deaths::Deaths;
use crate::durable::deaths::isolation::{LONGEST, SHORTEST};
use crate::durable::jobs::policy::JobPolicy;

/// After this many deaths, every interrupted attempt counts. This ends a job that runs for longer than the longest
/// isolation before it kills its process.
const EXEMPT_DEATHS: u32 = 8;

/// Stored as the job's field `cuts`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Interruptions {
    deaths: u32,
    /// How many attempts don't count towards the policy's limit. Besides those that a death has cut off, these are
    /// the ones that a leave has interrupted, or that their bird has blocked.
    #[serde(rename = "excused")]
    exempt_attempts: u32,
    /// Set if the next attempt must run in isolation, until it has outlasted the [`Self::isolation_time`].
    #[serde(rename = "on_probation")]
    pub(super) needs_isolation: bool,
    /// Set from an interruption until the next attempt begins. The nest of that attempt counts the interruption for
    /// the metrics.
    pub(super) is_uncounted: bool,
}

impl Interruptions {
    pub(super) fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// How many of the job's attempts count towards the policy's limit. If the policy allows one attempt, all count,
    /// because such a job must never run twice.
    pub(super) const fn counted(self, attempts: u32, policy: &JobPolicy) -> u32 {
        if policy.attempts == 1 { attempts } else { attempts.saturating_sub(self.exempt_attempts) }
    }

    pub(super) const fn after_leave(self) -> Self {
        Self { needs_isolation: false, is_uncounted: true, ..self.with_exemption() }
    }

    pub(super) const fn with_exemption(self) -> Self {
        Self { exempt_attempts: self.exempt_attempts.saturating_add(1), ..self }
    }

    pub(super) fn after_death(self) -> Self {
        let is_exempt = !self.needs_isolation && self.deaths < EXEMPT_DEATHS;
        let exempt_attempts = self.exempt_attempts.saturating_add(is_exempt.into());
        Self {
            deaths: self.deaths.saturating_add(1),
            exempt_attempts,
            needs_isolation: false,
            is_uncounted: true,
        }
    }

    /// For how many microseconds the next attempt runs in isolation.
    pub(super) fn isolation_time(self) -> i64 {
        SHORTEST.saturating_mul(2_i64.saturating_pow(self.deaths.saturating_sub(2))).min(LONGEST)
    }

    /// Returns when the next attempt begins after a death, if the policy allows it at `earliest`. From the second
    /// death on, this adds a pause and reserves a time of isolation.
    pub(super) fn plan(&mut self, earliest: i64, now: i64, deaths: &Deaths) -> i64 {
        if self.deaths < 2 {
            return earliest;
        }
        self.reserve(earliest.max(now.saturating_add(deaths.pause(self.deaths - 1))), now, deaths)
    }

    /// Reserves a time of isolation, and returns when it begins. If too many jobs wait for one, the job runs at
    /// `earliest` without isolation.
    pub(super) fn reserve(&mut self, earliest: i64, now: i64, deaths: &Deaths) -> i64 {
        let reserved = deaths.isolation.reserve(earliest, now);
        self.needs_isolation = reserved.is_some();
        reserved.unwrap_or(earliest)
    }
}
