//! Decides which waiting operation gets the next connection, and how many connections a nest needs.

use std::time::Duration;

use tokio::time::Instant;

use crate::base::collections::SortedMap;

/// A nest opens this many connections as soon as it has a use for them, and keeps them.
pub(in crate::store::postgres) const MIN_CONNECTIONS: usize = 2;

/// It opens another one when its operations have waited this long in all, within one [`PERIOD`].
const OPEN_AFTER: Duration = Duration::from_millis(100);

pub(super) const PERIOD: Duration = Duration::from_secs(2);

/// How long an operation may keep its connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::store::postgres) enum HoldTime {
    Brief,
    /// Several seconds. Such an operation leaves one connection to the brief ones, unless no other of its kind is
    /// running.
    Seconds,
    /// Up to hours. Such an operation always leaves one connection to the brief ones.
    Hours,
}

#[derive(Debug, Default)]
pub(super) struct WaitQueue {
    tickets: u64,
    /// By ticket number, which is the order of arrival. Each has the time at which it began to wait, or was served.
    waiting: SortedMap<u64, (HoldTime, Instant)>,
    served: SortedMap<u64, (HoldTime, Instant)>,
    /// How long operations have waited for connections, and have used them, in this period.
    waited: Duration,
    used: Duration,
}

impl WaitQueue {
    pub(super) fn enter(&mut self, hold_time: HoldTime, now: Instant) -> u64 {
        self.tickets += 1;
        self.waiting.insert(self.tickets, (hold_time, now));
        self.tickets
    }

    /// Returns whether this ticket gets one of the `idle` connections now.
    pub(super) fn serve(&mut self, ticket: u64, idle: usize, now: Instant) -> bool {
        let is_served = |hold_time| self.served.values().any(|(served, _)| *served == hold_time);
        let leaves_one = idle > 1 || is_served(HoldTime::Brief);
        let may_begin = |hold_time| match hold_time {
            HoldTime::Brief => true,
            HoldTime::Seconds => leaves_one || !is_served(HoldTime::Seconds),
            HoldTime::Hours => leaves_one,
        };
        let mut first =
            self.waiting.iter().filter(|(_, (hold_time, _))| may_begin(*hold_time)).take(idle);
        let Some((_, &(hold_time, since))) = first.find(|(waiting, _)| **waiting == ticket) else {
            return false;
        };
        self.waiting.remove(&ticket);
        self.served.insert(ticket, (hold_time, now));
        self.waited += now - since;
        true
    }

    pub(super) fn leave(&mut self, ticket: u64, now: Instant) {
        self.waiting.remove(&ticket);
        self.used += self.served.remove(&ticket).map_or(Duration::ZERO, |(_, since)| now - since);
    }

    /// Whether a nest with this many connections should open another one.
    pub(super) fn wants_more(&self, open: usize, now: Instant) -> bool {
        let waits: Duration = self.waiting.values().map(|(_, since)| now - *since).sum();
        open < self.min_connections() || self.waited + waits >= OPEN_AFTER
    }

    /// Resets the waiting times, so that the same waits don't open yet another connection.
    pub(super) fn on_opened(&mut self, now: Instant) {
        self.waited = Duration::ZERO;
        self.waiting.values_mut().for_each(|(_, since)| *since = now);
    }

    /// Ends a period, and returns how many connections it would have needed: [`MIN_CONNECTIONS`], and four times the
    /// number that was in use on average.
    pub(super) fn end_period(&mut self) -> usize {
        self.waited = Duration::ZERO;
        let in_use = std::mem::take(&mut self.used).div_duration_f64(PERIOD);
        self.min_connections() + (4.0 * in_use) as usize
    }

    /// How many connections the nest needs even if it isn't busy.
    pub(super) fn min_connections(&self) -> usize {
        MIN_CONNECTIONS
            + self.served.values().filter(|(hold_time, _)| *hold_time == HoldTime::Hours).count()
    }
}

#[cfg(test)]
mod tests {
    use crate::store::postgres::supply::wait_queue::*;

    #[test]
    fn operations_are_served_in_order_but_long_ones_leave_a_connection() {
        let now = Instant::now();
        let mut wait_queue = WaitQueue::default();
        let [index, query, second_query, commit] =
            [HoldTime::Hours, HoldTime::Seconds, HoldTime::Seconds, HoldTime::Brief]
                .map(|hold_time| wait_queue.enter(hold_time, now));
        assert!(!wait_queue.serve(index, 1, now));
        assert!(!wait_queue.serve(commit, 1, now), "the query was first");
        assert!(wait_queue.serve(query, 1, now));
        assert!(!wait_queue.serve(second_query, 1, now));
        assert!(wait_queue.serve(commit, 1, now));
        assert!(wait_queue.serve(index, 1, now));
    }

    #[test]
    fn only_waits_that_add_up_within_a_period_ask_for_a_third_connection() {
        let now = Instant::now();
        let wait = |wait_queue: &mut WaitQueue| {
            let ticket = wait_queue.enter(HoldTime::Brief, now);
            wait_queue.serve(ticket, 1, now + OPEN_AFTER / 2);
            wait_queue.wants_more(MIN_CONNECTIONS, now)
        };
        let mut wait_queue = WaitQueue::default();
        assert!(!wait(&mut wait_queue));
        wait_queue.end_period();
        assert!(!wait(&mut wait_queue));
        assert!(wait(&mut wait_queue));
    }
}
