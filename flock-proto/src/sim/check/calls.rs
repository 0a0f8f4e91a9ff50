//! Invariants of calls and casts.

use std::time::Duration;

use crate::sim::check::Checks;
use crate::{BirdName, Time};

/// How far a call may overrun its deadline. Calls from a frozen host get more time.
const SLACK: Duration = Duration::from_millis(100);

/// A call that hasn't ended yet.
#[derive(Clone, Debug)]
pub(in crate::sim) struct OpenCall {
    pub(in crate::sim) host: usize,
    pub(in crate::sim) name: BirdName,
    pub(in crate::sim) deadline: Time,
    /// The result of `Facts::changes_if_running` at the time of the call. `None` unless the bird
    /// was certainly running.
    pub(in crate::sim) changes: Option<u64>,
}

impl Checks {
    pub(in crate::sim) fn on_call(&mut self, number: u64, made: OpenCall) {
        self.due.insert((made.deadline, number));
        self.made.insert(number, made);
    }

    /// Checks invariant I7 when a call ends: the call ends only once, and not after its deadline.
    pub(in crate::sim) fn on_call_end(&mut self, number: u64) -> Option<OpenCall> {
        let Some(made) = self.made.remove(&number) else {
            self.fail("I7", format!("call {number} ended twice"));
            return None;
        };
        self.due.remove(&(made.deadline, number));
        if self.now > self.latest_end(&made) {
            self.fail("I7", format!("call {number} from host {} ended late", made.host));
        }
        Some(made)
    }

    /// Checks invariant I7 for calls whose deadlines have passed: every call ends.
    pub(in crate::sim) fn check_due(&mut self) {
        while let Some(&(deadline, number)) = self.due.first() {
            if self.now <= deadline + SLACK {
                return;
            }
            let Some(made) = self.made.get(&number) else {
                self.due.pop_first();
                continue;
            };
            if self.now > self.latest_end(made) {
                let what = format!("call {number} from host {} did not end", made.host);
                return self.fail("I7", what);
            }
            // The calling host was frozen, so the call may end later. Check the call again at that
            // time.
            let again = self.latest_end(made);
            self.due.pop_first();
            self.due.insert((again, number));
            return;
        }
    }

    /// Extends the deadlines of a host's calls, because its clocks stop while the machine sleeps.
    /// Returns the new deadlines.
    pub(in crate::sim) fn on_sleep(&mut self, host: usize, span: Duration) -> Vec<Time> {
        let calls = self.made.values_mut().filter(|made| made.host == host);
        let extend = |made: &mut OpenCall| {
            made.deadline += span;
            made.deadline
        };
        calls.map(extend).collect()
    }

    fn latest_end(&self, made: &OpenCall) -> Time {
        let thawed = self.thawed.get(&made.host).copied().unwrap_or_default();
        made.deadline.max(thawed) + SLACK
    }

    /// Checks invariant I8: a reply reaches only the call that it answers.
    pub(in crate::sim) fn on_reply(&mut self, host: usize, waiting: u64, answered: u64) {
        if waiting != answered {
            let what = format!("the reply to call {answered} ended call {waiting} of host {host}");
            self.fail("I8", what);
        }
    }

    /// Checks invariants I9 and I10 when a bird on this host handles a call or cast. I9: messages
    /// are handled in the order in which they were sent, unless they were redirected. I10: no
    /// message is handled twice.
    pub(in crate::sim) fn on_handled(
        &mut self,
        host: usize,
        number: u64,
        origin: Option<usize>,
        name: &BirdName,
        redirected: bool,
    ) {
        if !self.handled.insert(number) {
            self.fail("I10", format!("{name} handled call {number} twice"));
        }
        let Some(origin) = origin.filter(|_| !redirected) else { return };
        // Two instances that coexist handle calls independently, so track the order for each of
        // them.
        let instance = self.has_had_fault.then_some(host);
        let last = self.in_order.entry((origin, name.clone(), instance)).or_default();
        let before = *last;
        *last = number.max(before);
        if number < before {
            let what = format!("{name} handled call {number} of host {origin} after {before}");
            self.fail("I9", what);
        }
    }

    /// Checks invariant I13: no message is forwarded endlessly.
    pub(in crate::sim) fn on_hop(&mut self, hop: u8, what: &str) {
        if hop > crate::MAX_CALL_HOPS {
            self.fail("I13", format!("{what} was forwarded {hop} times"));
        }
    }

    pub(super) fn open_calls(&self) -> usize {
        self.made.len()
    }

    /// Returns the calls from a host that haven't ended.
    pub(in crate::sim) fn calls_of(&self, host: usize) -> Vec<u64> {
        self.made.iter().filter(|(_, made)| made.host == host).map(|(n, _)| *n).collect()
    }
}
