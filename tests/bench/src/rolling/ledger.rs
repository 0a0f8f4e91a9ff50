//! Records the birds' replies, and counts lost or duplicated calls and state.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use flock_tests::Census;
use flock_tests::counter_bird::Count;

/// What is happening to the nests.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum RestartPhase {
    /// A nest leaves.
    Graceful,
    /// A nest joins.
    Join,
    /// A nest is killed.
    Kill,
}

/// What is known about one bird.
#[derive(Debug, Default)]
struct Account {
    last: Option<(Count, Instant)>,
    /// Number of calls that failed since the last answer. The bird may still have handled some of
    /// them.
    open: u64,
    /// Whether the bird is called often enough to measure how long it is unavailable.
    is_watched: bool,
}

/// Everything that was recorded about the calls and the birds.
#[derive(Debug)]
pub(super) struct Ledger {
    phase: RestartPhase,
    accounts: Vec<Account>,
    pub(super) calls: u64,
    pub(super) acknowledged_lost: u64,
    pub(super) state_lost: u64,
    pub(super) lost_to_kill: u64,
    pub(super) doubled: u64,
    pub(super) moved: u64,
    pub(super) needed: u64,
    pub(super) gaps: BTreeMap<RestartPhase, Vec<Duration>>,
    errors: BTreeMap<(bool, String), u64>,
}

impl Ledger {
    /// Creates a ledger for this many birds. The first `watched` birds are called often enough to
    /// measure how long they are unavailable.
    pub(super) fn new(birds: usize, watched: usize) -> Self {
        let account = |n| Account { is_watched: n < watched, ..Account::default() };
        Self {
            phase: RestartPhase::Join,
            accounts: (0..birds).map(account).collect(),
            calls: 0,
            acknowledged_lost: 0,
            state_lost: 0,
            lost_to_kill: 0,
            doubled: 0,
            moved: 0,
            needed: 0,
            gaps: BTreeMap::new(),
            errors: BTreeMap::new(),
        }
    }

    pub(super) fn begin(&mut self, phase: RestartPhase, needed: usize) {
        self.phase = phase;
        self.needed += needed as u64;
    }

    pub(super) fn on_answer(&mut self, bird: usize, told: Count, now: Instant) {
        self.calls += 1;
        let Some(account) = self.accounts.get_mut(bird) else { return };
        let open = std::mem::take(&mut account.open);
        if let Some((last, at)) = account.last.replace((told.clone(), now)) {
            if last.nest != told.nest {
                self.moved += 1;
                if account.is_watched {
                    self.gaps.entry(self.phase).or_default().push(now - at);
                }
            }
            if last.begun != told.begun {
                match self.phase {
                    RestartPhase::Kill => self.lost_to_kill += 1,
                    _ => self.state_lost += 1,
                }
            } else if told.count <= last.count {
                self.acknowledged_lost += last.count + 1 - told.count;
            } else if told.count > last.count + 1 + open {
                self.doubled += 1;
            }
        }
    }

    pub(super) fn on_error(&mut self, bird: usize, error: String) {
        let in_kill = self.phase == RestartPhase::Kill;
        *self.errors.entry((in_kill, error)).or_default() += 1;
        if let Some(account) = self.accounts.get_mut(bird) {
            account.open += 1;
        }
    }

    /// Counts duplicated birds. A bird is duplicated if `census` lists it in more than one process.
    pub(super) fn on_census(&mut self, census: &Census) {
        self.doubled += census.values().filter(|homes| homes.len() > 1).count() as u64;
    }

    pub(super) fn errors_in_good_order(&self) -> u64 {
        self.errors.iter().filter(|((in_kill, _), _)| !in_kill).map(|(_, times)| times).sum()
    }

    pub(super) fn errors(&self) -> BTreeMap<String, u64> {
        let shown = |((in_kill, error), times): (&(bool, String), &u64)| {
            let when = if *in_kill { " (after the kill)" } else { "" };
            (format!("{error}{when}"), *times)
        };
        self.errors.iter().map(shown).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn told(count: u64, begun: u64, nest: &str) -> Count {
        Count { count, begun, nest: nest.into() }
    }

    #[test]
    fn lost_and_doubled_calls_and_states_are_detected() {
        let now = Instant::now();
        let mut ledger = Ledger::new(2, 1);
        ledger.begin(RestartPhase::Graceful, 1);
        for (count, begun, nest) in [(1, 7, "a"), (2, 7, "a"), (3, 7, "b")] {
            ledger.on_answer(0, told(count, begun, nest), now);
        }
        let nothing = |l: &Ledger| (l.acknowledged_lost, l.state_lost, l.doubled, l.lost_to_kill);
        assert_eq!((ledger.moved, nothing(&ledger)), (1, (0, 0, 0, 0)));
        ledger.on_answer(0, told(2, 7, "b"), now);
        assert_eq!(nothing(&ledger), (2, 0, 0, 0));
        ledger.on_answer(0, told(4, 7, "b"), now);
        assert_eq!(nothing(&ledger), (2, 0, 1, 0));
        ledger.on_error(0, "unknown".into());
        ledger.on_answer(0, told(6, 7, "b"), now);
        assert_eq!((ledger.errors_in_good_order(), nothing(&ledger)), (1, (2, 0, 1, 0)));
        ledger.on_answer(0, told(1, 8, "a"), now);
        assert_eq!(nothing(&ledger), (2, 1, 1, 0));
        ledger.begin(RestartPhase::Kill, 1);
        ledger.on_answer(0, told(1, 9, "b"), now);
        assert_eq!(nothing(&ledger), (2, 1, 1, 1));
    }
}
