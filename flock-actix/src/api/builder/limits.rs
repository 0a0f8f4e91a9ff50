//! The settings for threads, memory and load shedding.

use std::time::Duration;

use crate::api::builder::Builder;

/// # Threads, memory and overload
impl Builder {
    /// Sets the number of threads that run birds, at least 1. Default: 1. See also
    /// [`worker_per_core`](Self::worker_per_core).
    pub const fn workers(mut self, workers: usize) -> Self {
        self.chosen.workers = Some(workers);
        self
    }

    /// Runs birds on one thread for each core that the process may use. That number respects the
    /// process's CPU affinity, and the CPU limit of its container.
    pub fn worker_per_core(self) -> Self {
        self.workers(crate::base::runtime::threads::cores())
    }

    /// Sets how long code may block a worker thread before this nest no longer counts as
    /// [alive](crate::watching::Health::alive). `/alive` then fails, so that your platform restarts the process.
    /// Nothing else can end a deadlocked handler, which also blocks the other birds of its thread.
    ///
    /// Default: 30 s. The minimum is 1 s, and zero turns the check off.
    ///
    /// Only one uninterrupted run of a handler or a task counts. A backlog of messages, time spent in `await` and a
    /// suspended process don't. The nest is alive again when the code returns.
    pub const fn stuck_after(mut self, time: Duration) -> Self {
        self.chosen.stuck_after = Some(time);
        self
    }

    /// Sets this nest's memory budget for its awake [durable](crate::Stored) birds, and for the feed events and
    /// snapshots that wait for subscribers. Beyond the budget, idle durable birds sleep before their
    /// [idle timeout](Self::idle_after). No call fails because of the budget.
    ///
    /// Default on Linux: half of the container's limit, or of the machine's memory. The default follows changes of the
    /// limit, and `memory.high` counts as one. Other systems have no budget unless you set one.
    /// [`stay_awake`](Self::stay_awake) lowers the default outside a container. The upper limit is 1 TiB.
    ///
    /// The budget counts estimates, which miss spare capacity and fields that aren't stored. So on Linux the nest also
    /// measures its process. When the process uses three quarters of its limit, the nest lowers the budget until the
    /// growth stops, and reports [`ShortOfMemory`](crate::watching::Problem::ShortOfMemory).
    pub const fn memory_bytes(mut self, budget: usize) -> Self {
        self.chosen.memory_bytes = Some(budget);
        self
    }

    /// Turns on load shedding: in an overload, some calls fail at once, so that the others stay fast.
    ///
    /// An overload begins when the durable birds of any nest wait longer than `wait` for the store or for their
    /// threads. This nest then admits only enough calls to those birds to keep their wait near that time. The other
    /// calls fail with [`CallError::Busy`](crate::calls::CallError::Busy), and have no effect.
    ///
    /// Choose a fifth of the time within which you want to reply, such as 200 ms. The minimum is 50 ms. Zero, the
    /// default, turns shedding off.
    ///
    /// # What is never refused
    /// - Calls from birds and jobs. A task that a job spawns counts as a new caller.
    /// - Calls with [`wait_when_full`](crate::calls::Outgoing::wait_when_full), casts, and waits for an outcome.
    /// - Flock's own retries of a call with an idempotency key.
    /// - Calls that arrive before the overload is noticed. So some replies in its first seconds are late.
    ///
    /// # Special cases
    /// - **A slow `hatch` or handler** that awaits something causes no refusals.
    /// - **One hot bird** can't crowd out the others. Calls to birds that already have a call are refused first.
    /// - **In a short outage** of the store or of a nest, about a thousand calls can wait, shared evenly among the
    ///   nests. Only further calls are refused.
    /// - **A transaction** that queues for a busy bird may fail only after it has waited: for `wait` if the queue is
    ///   long, and otherwise for five times as long, but at least a second.
    pub const fn shed_after(mut self, wait: Duration) -> Self {
        self.chosen.shed_after = Some(wait);
        self
    }

    /// Limits the serialized state of a [durable](crate::Stored) bird. A change that exceeds the limit is undone.
    /// Default: 1 MiB. The upper limit is 4 MiB.
    ///
    /// The snapshot of a bird that [migrates](crate::in_memory::Migrate) has no limit.
    pub const fn snapshot_bytes(mut self, most: usize) -> Self {
        self.chosen.snapshot_bytes = Some(most);
        self
    }

    /// Limits the memory of one bird's mailbox. Default: 512 MiB, which holds about two million small messages, but at
    /// most an eighth of what the process may use.
    ///
    /// Beyond the limit, calls fail with [`CallError::Overloaded`](crate::calls::CallError::Overloaded), `try_send` refuses,
    /// and `do_send` loses its cast. An empty mailbox accepts a message of any size.
    ///
    /// A second limit applies to all waiting messages of the nest together. It is a quarter of what the process may use,
    /// but from 2 to 16 times this value, and at least 80 MiB. Birds with only a few waiting messages are exempt from it.
    pub const fn inbox_bytes(mut self, most: usize) -> Self {
        self.chosen.inbox_bytes = Some(most);
        self
    }

    /// Limits the memory for the [`Standby`](crate::in_memory::Standby) checkpoints that this nest holds for birds on
    /// other nests. Beyond the limit, new checkpoints fail with
    /// [`CheckpointError::Full`](crate::in_memory::CheckpointError::Full). Default: 256 MiB.
    pub const fn standby_bytes(mut self, most: usize) -> Self {
        self.chosen.standby_bytes = Some(most);
        self
    }
}
