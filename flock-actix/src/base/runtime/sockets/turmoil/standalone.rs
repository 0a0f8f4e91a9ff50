//! A simulated host outside of any turmoil simulation. Its nests reach only each other, and its time is that
//! of a paused tokio runtime.

use std::cell::RefCell;
use std::pin::pin;
use std::sync::Mutex;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::base::runtime::sockets::turmoil::{CHECK_INTERVAL, Host, State};
use crate::base::runtime::{activity, lock};

/// The system time at which the host boots, since 1970. It lies in the past, so a test that takes a due time
/// from the machine's clock fails.
const BOOT_TIME: Duration = Duration::from_secs(1_700_000_000);

/// The resolution of tokio's timers. A segment takes at most this long.
const TICK: Duration = Duration::from_millis(1);

/// Work takes time, too: a tick passes after this many steps. A step is one run of a bird's code or of a handler.
/// tokio moves a paused clock only while all tasks wait, so a loop of local calls would otherwise stop the time.
const STEPS_PER_TICK: u64 = 32;

/// A poll of a nest or of the test counts as this many steps.
const STEPS_PER_POLL: u64 = 4;

thread_local! {
    static DEFAULT: RefCell<Option<Host>> = const { RefCell::new(None) };
}

/// The clock of a standalone host.
pub(super) struct Standalone {
    booted: Instant,
    work: Mutex<PendingSteps>,
}

/// The steps for which no tick has passed yet.
struct PendingSteps {
    steps: u64,
    done_at: Instant,
    /// The thread's count of steps after the last poll.
    counted: u64,
}

/// While this guard exists, new nests and clocks on this thread use the simulated host.
pub(crate) struct DefaultHost(());

impl Host {
    /// Starts a host on the current runtime, whose time must be paused.
    pub(crate) fn boot_standalone(seed: u64) -> Self {
        let booted = Instant::now();
        let work =
            Mutex::new(PendingSteps { steps: 0, done_at: booted, counted: activity::steps() });
        let host = Self::new(seed, Some(Standalone { booted, work }));
        tokio::spawn(host.clone().loop_back());
        tokio::spawn(host.clone().retransmit());
        host
    }

    /// Makes this the host of all nests and clocks that are created on this thread.
    pub(crate) fn make_default(&self) -> DefaultHost {
        DEFAULT.set(Some(self.clone()));
        DefaultHost(())
    }

    pub(crate) fn of_this_thread() -> Option<Self> {
        DEFAULT.with_borrow(Clone::clone)
    }

    pub(crate) fn is_standalone(&self) -> bool {
        self.0.standalone.is_some()
    }

    /// The system time, since 1970.
    pub(crate) fn since_epoch(&self) -> Duration {
        match &self.0.standalone {
            Some(standalone) => BOOT_TIME + standalone.booted.elapsed(),
            None => ::turmoil::since_epoch().unwrap_or_default(),
        }
    }

    /// Counts the polls of `future` as work of this host. In a turmoil simulation, work takes no time.
    pub(crate) async fn taking_time<F: Future>(&self, future: F) -> F::Output {
        let mut future = pin!(future);
        std::future::poll_fn(|task| {
            let polled = future.as_mut().poll(task);
            if let Some(standalone) = &self.0.standalone {
                lock(&standalone.work).note_poll();
            }
            polled
        })
        .await
    }

    /// Hands each segment to the host itself, whatever its address.
    async fn loop_back(self) {
        loop {
            self.0.wake.notified().await;
            sleep(TICK).await;
            let now = self.since_epoch();
            self.change(|state, out| {
                for (to, segment) in std::mem::take(&mut state.outbox) {
                    state.traffic.note(now, to, &segment.encode());
                    state.on_segment(to, segment, out);
                }
            });
        }
    }

    /// No segment is lost on the way, but a receiver whose buffer is full drops them.
    async fn retransmit(self) {
        loop {
            sleep(CHECK_INTERVAL).await;
            self.change(State::on_time);
        }
    }
}

impl PendingSteps {
    fn note_poll(&mut self) {
        if self.done_at != Instant::now() {
            self.done_at = Instant::now();
            self.steps = 0;
        }
        let before = std::mem::replace(&mut self.counted, activity::steps());
        self.steps += STEPS_PER_POLL + (self.counted - before);
        if let ticks @ 1.. = self.steps / STEPS_PER_TICK {
            self.steps %= STEPS_PER_TICK;
            tokio::spawn(tokio::time::advance(TICK * ticks as u32));
        }
    }
}

impl Drop for DefaultHost {
    fn drop(&mut self) {
        DEFAULT.take();
    }
}
