//! [`Backoff`], a pause that doubles up to a limit.

use std::time::Duration;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Backoff {
    pub(crate) next: Duration,
    pub(crate) longest: Duration,
}

impl Backoff {
    /// The pauses between the attempts at a call or a transaction.
    pub(crate) const CALLS: Self = Self::new(Duration::from_millis(5), Duration::from_millis(500));

    pub(crate) const fn new(first: Duration, longest: Duration) -> Self {
        Self { next: first, longest }
    }

    pub(crate) fn advance(&mut self) -> Duration {
        let pause = self.next;
        self.next = (pause * 2).min(self.longest);
        pause
    }
}
