//! Decides which waiting operation gets the next connection, and how many connections a nest needs.

use std::time::Duration;

use tokio::time::Instant;

use crate::collections::SortedMap;

/// A nest opens this many connections as soon as it has a use for them, and keeps them.
pub(in crate::store::postgres) const KEPT: usize = 2;

/// It opens another one when its operations have waited this long in all, within one [`PERIOD`].
const OPEN_AFTER: Duration = Duration::from_millis(100);

pub(super) const PERIOD: Duration = Duration::from_secs(2);

/// How long an operation may keep its connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::store::postgres) enum Hold {
    Brief,
    /// Only one such operation may take the last connection that brief ones have.
    Seconds,
    /// It never takes that connection.
    Hours,
}

#[derive(Debug, Default)]
pub(super) struct Line {
    tickets: u64,
    /// In the order of their arrival, each with its time.
    waiting: SortedMap<u64, (Hold, Instant)>,
    served: SortedMap<u64, (Hold, Instant)>,
    /// The sums of this period.
    waited: Duration,
    used: Duration,
}

impl Line {
    pub(super) fn enter(&mut self, hold: Hold, now: Instant) -> u64 {
        self.tickets += 1;
        self.waiting.insert(self.tickets, (hold, now));
        self.tickets
    }

    /// Returns whether this ticket gets one of the `idle` connections now.
    pub(super) fn serve(&mut self, ticket: u64, idle: usize, now: Instant) -> bool {
        let is_served = |hold| self.served.values().any(|(served, _)| *served == hold);
        let leaves_one = idle > 1 || is_served(Hold::Brief);
        let may_begin = |hold| match hold {
            Hold::Brief => true,
            Hold::Seconds => leaves_one || !is_served(Hold::Seconds),
            Hold::Hours => leaves_one,
        };
        let mut first = self.waiting.iter().filter(|(_, (hold, _))| may_begin(*hold)).take(idle);
        let Some((_, &(hold, since))) = first.find(|(waiting, _)| **waiting == ticket) else {
            return false;
        };
        self.waiting.remove(&ticket);
        self.served.insert(ticket, (hold, now));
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
        open < self.fewest() || self.waited + waits >= OPEN_AFTER
    }

    /// Forgets the waits that a new connection has cured.
    pub(super) fn on_opened(&mut self, now: Instant) {
        self.waited = Duration::ZERO;
        self.waiting.values_mut().for_each(|(_, since)| *since = now);
    }

    /// Ends a period, and returns how many connections it would have needed: [`KEPT`], and four times the
    /// number that was in use on average.
    pub(super) fn end_period(&mut self) -> usize {
        self.waited = Duration::ZERO;
        let in_use = std::mem::take(&mut self.used).div_duration_f64(PERIOD);
        self.fewest() + (4.0 * in_use) as usize
    }

    /// How many connections the nest needs even if it isn't busy.
    pub(super) fn fewest(&self) -> usize {
        KEPT + self.served.values().filter(|(hold, _)| *hold == Hold::Hours).count()
    }
}

#[cfg(test)]
mod tests {
    use crate::store::postgres::supply::line::*;

    #[test]
    fn operations_are_served_in_order_but_long_ones_leave_a_connection() {
        let now = Instant::now();
        let mut line = Line::default();
        let [index, query, second_query, commit] =
            [Hold::Hours, Hold::Seconds, Hold::Seconds, Hold::Brief]
                .map(|hold| line.enter(hold, now));
        assert!(!line.serve(index, 1, now));
        assert!(!line.serve(commit, 1, now), "the query was first");
        assert!(line.serve(query, 1, now));
        assert!(!line.serve(second_query, 1, now));
        assert!(line.serve(commit, 1, now));
        assert!(line.serve(index, 1, now));
    }

    #[test]
    fn only_waits_that_add_up_within_a_period_ask_for_a_third_connection() {
        let now = Instant::now();
        let wait = |line: &mut Line| {
            let ticket = line.enter(Hold::Brief, now);
            line.serve(ticket, 1, now + OPEN_AFTER / 2);
            line.wants_more(KEPT, now)
        };
        let mut line = Line::default();
        assert!(!wait(&mut line));
        line.end_period();
        assert!(!wait(&mut line));
        assert!(wait(&mut line));
    }
}
