//! A queue of pending requests, ordered by deadline: the time of their next retry or timeout.
//!
//! Requests that arrive together share a deadline, so the queue keeps one list per deadline, with a
//! count of its unanswered requests. Nearly all requests are answered in time. An answer only
//! decrements the count, which is faster than removing an entry from a tree.

use std::collections::BTreeMap;

use crate::{ReqId, Time};

#[derive(Debug, Default)]
pub(crate) struct DeadlineQueue {
    times: BTreeMap<Time, Due>,
}

/// The requests that are due at one time.
#[derive(Debug, Default)]
struct Due {
    /// In order of arrival. Some of these requests may have been answered already.
    reqs: Vec<ReqId>,
    /// How many of these requests haven't been answered.
    open: usize,
}

impl DeadlineQueue {
    pub(crate) fn first(&self) -> Option<Time> {
        self.times.first_key_value().map(|(at, _)| *at)
    }

    /// Adds a request that is due at this time. The same request must not be added twice for one
    /// time.
    pub(crate) fn insert(&mut self, at: Time, req: ReqId) {
        let due = match self.times.last_entry() {
            // Try the latest time first, because nearly all new requests are due then.
            Some(last) if *last.key() == at => last.into_mut(),
            _ => self.times.entry(at).or_default(),
        };
        due.reqs.push(req);
        due.open += 1;
    }

    /// Records an answer to one request with the deadline `at`. Drops the list for `at` once all
    /// its requests are answered.
    pub(crate) fn remove(&mut self, at: Time) {
        if let Some(due) = self.times.get_mut(&at) {
            due.open = due.open.saturating_sub(1);
            if due.open == 0 {
                self.times.remove(&at);
            }
        }
    }

    /// If the earliest deadline has passed, removes it and returns it with its requests. The
    /// requests are sorted, and some may have been answered already.
    pub(crate) fn pop(&mut self, now: Time) -> Option<(Time, Vec<ReqId>)> {
        let first = self.times.first_entry().filter(|first| *first.key() <= now)?;
        let (at, mut due) = first.remove_entry();
        due.reqs.sort_unstable();
        Some((at, due.reqs))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use crate::Rng;
    use crate::collections::deadline_queue::*;

    #[test]
    fn requests_come_in_the_order_of_their_times_and_numbers() {
        let mut rng = Rng::new(5);
        let (mut dues, mut set) = (DeadlineQueue::default(), BTreeSet::new());
        let mut open = BTreeMap::new();
        for number in 0..20_000 {
            let (now, req) = (Time::from_micros(number / 4), ReqId(number));
            let at = now + std::time::Duration::from_micros(rng.below(3) * 40);
            dues.insert(at, req);
            set.insert((at, req));
            open.insert(req, at);
            let gone = ReqId(number - rng.below(30).min(number));
            if let Some(at) = open.remove(&gone) {
                dues.remove(at);
                set.remove(&(at, gone));
            }
            assert_eq!(dues.first(), set.first().map(|&(at, _)| at));
            if rng.one_in(8) {
                while let Some((at, reqs)) = dues.pop(now) {
                    for req in reqs {
                        if open.get(&req) == Some(&at) {
                            assert_eq!(set.pop_first(), Some((at, req)));
                            open.remove(&req);
                        }
                    }
                }
                assert!(set.first().is_none_or(|&(at, _)| at > now));
            }
        }
        assert!(open.len() > 5);
    }
}
