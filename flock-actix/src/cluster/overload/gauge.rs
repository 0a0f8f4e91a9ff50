//! Measures how long work waits for one thing, such as a commit.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use flock_proto::Time;

use crate::base::runtime::lock;
use crate::cluster::overload::load::Wait;

/// A finished wait still shows in readings for this long.
pub(super) const RECENT: Duration = Duration::from_millis(100);

#[derive(Clone, Debug, Default)]
pub(crate) struct Gauge(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    /// When each wait that is under way began.
    open: Vec<Time>,
    /// The beginning and the end of the last wait that has succeeded.
    last: Option<(Time, Time)>,
}

/// A wait that is under way. Dropping it records nothing.
pub(crate) struct OpenWait {
    gauge: Gauge,
    since: Time,
}

impl Gauge {
    pub(crate) fn begin(&self, since: Time) -> OpenWait {
        lock(&self.0).open.push(since);
        OpenWait { gauge: self.clone(), since }
    }

    pub(super) fn has_open_wait(&self) -> bool {
        !lock(&self.0).open.is_empty()
    }

    /// The longest of the waits that are under way, and of one that has just ended.
    pub(crate) fn read(&self, now: Time) -> Wait {
        let state = lock(&self.0);
        let last = state.last.filter(|(_, end)| now.since(*end) <= RECENT);
        let waits = state.open.iter().map(|since| (*since, now)).chain(last);
        let time = waits.map(|(since, end)| end.since(since)).max().unwrap_or_default();
        Wait { time, advances: last.is_some() }
    }

    /// The wait of the last work that has succeeded, however long ago that was.
    pub(crate) fn last(&self) -> Duration {
        lock(&self.0).last.map_or(Duration::ZERO, |(since, end)| end.since(since))
    }
}

impl OpenWait {
    pub(crate) fn succeed(self, now: Time) {
        self.succeed_with_extra(now, Duration::ZERO);
    }

    /// Records the wait as longer than it was.
    pub(super) fn succeed_with_extra(self, now: Time, extra: Duration) {
        let since = self.since.as_micros().saturating_sub(extra.as_micros() as u64);
        lock(&self.gauge.0).last = Some((Time::from_micros(since), now));
    }
}

impl Drop for OpenWait {
    fn drop(&mut self) {
        let open = &mut lock(&self.gauge.0).open;
        if let Some(at) = open.iter().position(|since| *since == self.since) {
            open.swap_remove(at);
        }
    }
}
