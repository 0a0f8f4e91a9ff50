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
    /// [alive](crate::watching::Health::alive). `/alive` then fails, so that your platform restarts the process. Nothing
    /// else can end a handler that is deadlocked, and the other birds of its thread don't answer meanwhile.
    ///
    /// Default: 30 s. The least is 1 s, and zero turns the check off.
    ///
    /// Only one uninterrupted run of a handler or a task counts. A backlog of messages doesn't, nor does the time that a
    /// handler awaits something, or for which the process is suspended. The nest is alive again when the code returns.
    pub const fn stuck_after(mut self, time: Duration) -> Self {
        self.chosen.stuck_after = Some(time);
        self
    }

    /// Sets this nest's budget of memory for its awake [durable](crate::Stored) birds, and for the events
    /// and snapshots that wait for followers. Beyond it, durable birds that are idle sleep before their
    /// [time](Self::idle_after). No call fails because of the budget.
    ///
    /// Default: half of the container's limit, or of the machine's memory. That is known only on Linux;
    /// other systems have no budget unless you set one. The upper limit is 1 TiB.
    /// [`stay_awake`](Self::stay_awake) lowers the default outside a container. The default follows a limit that
    /// changes while the nest runs, and `memory.high` counts as a limit.
    ///
    /// The budget counts estimates, which miss spare capacity and plain fields. So on Linux the nest also measures
    /// its process. When that holds three quarters of what it may use, the nest lowers the budget until the process
    /// stops growing, and reports [`ShortOfMemory`](crate::watching::Problem::ShortOfMemory).
    pub const fn memory_bytes(mut self, budget: usize) -> Self {
        self.chosen.memory_bytes = Some(budget);
        self
    }

    /// Turns on load shedding. Once the durable birds of any nest wait longer than this for the store or for their
    /// threads, this nest makes only as many calls to them as keeps the wait near this time. The others fail at
    /// once with [`CallError::Busy`](crate::calls::CallError::Busy), and have no effect.
    ///
    /// A transaction that queues for a busy bird may fail only after it has waited: for this time if the queue is
    /// long, and otherwise for five times as long, but at least a second.
    ///
    /// Choose a fifth of the time within which you want to answer, such as 200 ms. The least is 50 ms.
    /// Zero, the default, turns shedding off.
    ///
    /// Calls from birds and jobs are never refused, nor are those with
    /// [`wait_when_full`](crate::calls::Outgoing::wait_when_full).
    /// Neither are casts, waits for an outcome, or the repeats that Flock makes of a keyed call. A task
    /// that a job spawns counts as a new caller.
    ///
    /// The calls that arrive before an overload is noticed are all accepted. So some answers in its first seconds
    /// are late.
    ///
    /// These cases aren't treated as a general overload:
    ///
    /// - **A slow `hatch` or handler** that awaits something refuses no call.
    /// - **One hot bird** can't crowd out the others. If calls must be refused, those to birds that
    ///   already have one are refused first.
    /// - **A short outage** of the store or of a nest is waited out. About a thousand calls can wait in
    ///   the flock, shared evenly among its nests. Only further ones are refused.
    pub const fn shed_after(mut self, wait: Duration) -> Self {
        self.chosen.shed_after = Some(wait);
        self
    }

    /// Sets the size limit for the encoded state of a [durable](crate::Stored) bird, which undoes a change that makes
    /// its state larger. Default: 1 MiB. The upper limit is 4 MiB.
    ///
    /// The snapshot of a bird that [migrates](crate::in_memory::Migrate) has no limit.
    pub const fn snapshot_bytes(mut self, most: usize) -> Self {
        self.chosen.snapshot_bytes = Some(most);
        self
    }

    /// Limits the memory of the messages that wait for one bird. Default: 512 MiB, which holds about two million small
    /// messages, but at most an eighth of what the process may use.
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

    /// Limits the memory for checkpoints that this nest holds for birds on other nests (see
    /// [`Standby`](crate::in_memory::Standby)). Beyond the limit, new checkpoints fail with
    /// [`CheckpointError::Full`](crate::in_memory::CheckpointError::Full). Default: 256 MiB.
    pub const fn standby_bytes(mut self, most: usize) -> Self {
        self.chosen.standby_bytes = Some(most);
        self
    }
}
