//! Hints: the addresses of nests that have recently announced themselves in this nest's store.
//!
//! A hint is dialled like a seed, but it may belong to a dead nest. So it expires, and its failure
//! never fails the join. A hint only delays the founding of a flock.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::Time;

/// The maximum number of hints. One nest that answers is enough to learn of all others.
pub const MAX_HINTS: usize = 32;

/// How long hints are used if the driver doesn't repeat them, because the store is unavailable.
const VALID_FOR: Duration = Duration::from_secs(6);

/// How long a joining nest waits for a hint that doesn't answer. The driver stops repeating the
/// hint of a dead nest sooner, so a hint that lasts this long belongs to a live nest.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(crate) struct Hints {
    /// Each address, and since when it has been a hint.
    since: BTreeMap<String, Time>,
    /// When the driver last sent the hints. `None` before the first time.
    renewed: Option<Time>,
}

impl Hints {
    /// Replaces all hints.
    pub(crate) fn renew(&mut self, now: Time, addresses: impl Iterator<Item = String>) {
        let since = |address: &String| self.since.get(address).copied().unwrap_or(now);
        let dated = addresses.take(MAX_HINTS).map(|address| (since(&address), address));
        self.since = dated.map(|(since, address)| (address, since)).collect();
        self.renewed = Some(now);
    }

    /// The hints that haven't expired.
    pub(super) fn addresses(&self, now: Time) -> impl Iterator<Item = &String> {
        self.since.keys().filter(move |_| now < self.expiry())
    }

    /// The hints whose nests are known to be alive.
    pub(super) fn lasting(&self, now: Time) -> impl Iterator<Item = &String> {
        self.addresses(now).filter(|address| self.renewed >= self.given_up_at(address))
    }

    /// Until when a nest that began to join at `began` must not found a flock, because a hint may
    /// lead to one.
    pub(super) fn awaited_until(&self, began: Time, has_answered: impl Fn(&str) -> bool) -> Time {
        let is_open = self.renewed.is_none() || self.since.keys().any(|hint| !has_answered(hint));
        // Wait even for expired hints. They expire if the store is unavailable, which doesn't mean
        // that their nests are dead.
        if is_open { began + ANSWER_TIMEOUT } else { Time::default() }
    }

    fn expiry(&self) -> Time {
        self.renewed.map_or_else(Time::default, |at| at + VALID_FOR)
    }

    fn given_up_at(&self, address: &str) -> Option<Time> {
        self.since.get(address).map(|&since| since + ANSWER_TIMEOUT)
    }
}
