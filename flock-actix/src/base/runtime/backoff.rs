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

    /// Like [`Self::advance`], but the random number `jitter` shortens the pause by up to half.
    pub(crate) fn advance_with_jitter(&mut self, jitter: u64) -> Duration {
        let pause = self.advance();
        pause - pause * (jitter % 128) as u32 / 256
    }
}
