//! Measures how long a task waits for a worker thread, by sending it an empty one. That task overtakes the backlogs
//! of busy durable birds, so their time is added.

use std::sync::{Arc, Mutex};

use actix_rt::ArbiterHandle;
use flock_proto::Time;

use crate::base::runtime::activity::{Activity, Snapshot};
use crate::base::runtime::clock::Clock;
use crate::base::runtime::{lock, time_slice};
use crate::cluster::overload::gauge::{Gauge, RECENT};
use crate::cluster::overload::load::Wait;

pub(crate) struct ThreadGauge {
    thread: ArbiterHandle,
    activity: Arc<Activity>,
    /// What the thread did at the last reading, and when that was first seen.
    seen: Mutex<(Snapshot, Time)>,
    gauge: Gauge,
}

impl ThreadGauge {
    pub(crate) fn new(thread: ArbiterHandle, activity: Arc<Activity>) -> Self {
        Self { thread, activity, seen: Mutex::default(), gauge: Gauge::default() }
    }

    /// Each reading begins the measurement for the next. So a nest that nobody asks measures nothing.
    pub(crate) fn read(&self, clock: Clock) -> Wait {
        let now = clock.now();
        let time = self.gauge.read(now).time;
        if !self.gauge.has_open_wait() {
            let wait = self.gauge.begin(now);
            self.thread.spawn(async move {
                wait.succeed_with_extra(clock.now(), time_slice::queued_work())
            });
        }
        let (activity, since) = &mut *lock(&self.seen);
        if std::mem::replace(activity, self.activity.snapshot()) != *activity {
            *since = now;
        }
        Wait { time, advances: now.since(*since) <= RECENT }
    }
}
