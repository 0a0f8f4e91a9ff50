//! What a granter knows of the attempts that have begun under other granters. It has no clock and no lock.

use std::collections::HashMap;

use crate::durable::jobs::limits::journal::{KeyHash, Start};
use crate::durable::jobs::limits::limit::Rate;

/// Times are in microseconds since 1970.
#[derive(Debug, Default)]
pub(super) struct Past {
    state: State,
    epoch: Epoch,
    /// The starts that were read, until their keys have tallies.
    by_key: HashMap<KeyHash, Vec<i64>>,
    /// When the last of these stops counting.
    counts_until: i64,
}

/// The time between two changes of the members.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Epoch {
    pub(super) members: u64,
    pub(super) since: i64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum State {
    #[default]
    Unknown,
    Reading,
    /// The journal was read in this epoch, which can have no other granter.
    Read,
    /// It was read earlier, and no nest has come back from another granter since.
    Continued,
}

impl Past {
    pub(super) const fn is_known(&self) -> bool {
        matches!(self.state, State::Read | State::Continued)
    }

    pub(super) const fn begin_epoch(&mut self, epoch: Epoch) {
        self.epoch = epoch;
        self.state = if self.is_known() { State::Continued } else { State::Unknown };
    }

    /// Call this if a nest's last report went to another granter.
    pub(super) fn doubt(&mut self) {
        if self.state == State::Continued {
            self.state = State::Unknown;
        }
    }

    /// Returns the epoch for which the journal must be read now, if it must.
    pub(super) fn begin_reading(&mut self) -> Option<Epoch> {
        (self.state == State::Unknown).then(|| {
            self.state = State::Reading;
            self.epoch
        })
    }

    /// Returns `false` if the members have changed meanwhile.
    pub(super) fn end_reading(&mut self, epoch: Epoch) -> bool {
        let is_current = self.state == State::Reading && self.epoch == epoch;
        if is_current {
            self.state = State::Read;
        }
        is_current
    }

    pub(super) fn keep_for_keys(&mut self, starts: &[Start], rate: Option<Rate>, now: i64) {
        self.by_key = HashMap::new();
        let Some(rate) = rate else { return };
        self.counts_until = now + i64::from(rate.period);
        for start in starts {
            self.by_key.entry(start.key).or_default().push(start.at.min(now));
        }
    }

    pub(super) fn take_starts_of(&mut self, key: &str) -> Vec<i64> {
        self.by_key.remove(&KeyHash::of(key)).unwrap_or_default()
    }

    pub(super) fn forget_old_starts(&mut self, now: i64) {
        if now >= self.counts_until {
            self.by_key = HashMap::new();
        }
    }
}
