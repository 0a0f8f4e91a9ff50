//! The settings of the data plane, and their defaults.

use std::sync::Arc;
#[cfg(feature = "testing")]
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use crate::base::runtime::clock::SystemClock;
use crate::cluster::memory;
use crate::cluster::memory::messages::{self, MessageBudget};

/// The `Builder` fills these in.
#[derive(Clone, Debug)]
pub(crate) struct Settings {
    /// Limits the memory of the messages that wait.
    pub(crate) messages: Arc<MessageBudget>,
    /// Maximum number of restarts within `restart_window`. After one more crash the bird isn't
    /// restarted: it is *grounded*.
    pub(crate) restarts: u32,
    /// Crashes older than this don't count against `restarts`.
    pub(crate) restart_window: Duration,
    /// How long a bird waits after its first crash before it hatches again. The wait doubles with
    /// each further crash within the window, up to 200 times this value.
    pub(crate) backoff: Duration,
    /// A hatch that takes longer than this fails.
    pub(crate) hatch_timeout: Duration,
    /// How long an ending instance waits for its calls in progress.
    pub(crate) drain_timeout: Duration,
    /// How long this nest may take to hand over its birds when it leaves.
    pub(crate) leave_timeout: Duration,
    /// Maximum size of a durable bird's state, in bytes.
    pub(crate) snapshot_bytes: usize,
    /// The nest's budget of memory.
    pub(crate) memory_bytes: usize,
    /// Computes the budget again when the limit of the process changes. `None` if the program has set a budget.
    pub(crate) default_budget: Option<fn() -> usize>,
    /// Whether durable birds on demand stay awake until that budget is used up.
    pub(crate) stays_awake: bool,
    /// How long this nest remembers where a bird has moved, if the member list alone doesn't lead there.
    pub(crate) forward_for: Duration,
    /// Default deadline of calls.
    pub(crate) call_deadline: Duration,
    /// The wait above which this nest refuses new calls to durable birds.
    pub(crate) shed_after: Option<Duration>,
    /// The nest isn't alive while a worker thread has been blocked for this long. Zero means never.
    pub(crate) stuck_after: Duration,
    /// How long the receipt of a keyed call lives.
    pub(crate) keep_keys_for: Duration,
    /// How long a copy of overwritten values lives.
    pub(crate) keep_copies_for: Duration,
    /// How long an outbox message is tried after transient errors.
    pub(crate) deliver_within: Duration,
    /// The wire names of the species whose renamed fields aren't refused.
    pub(crate) allow_renames: Vec<String>,
    /// Whether to repeat each keyed call and each outbox message that has succeeded.
    #[cfg(feature = "testing")]
    pub(crate) delivers_twice: Arc<AtomicBool>,
    /// Whether the nest reports ready without any peer, even if its seed list names other nests.
    pub(crate) ready_when_alone: bool,
    /// The version of the application, for operators.
    pub(crate) app_version: Option<String>,
    /// The values that birds can read when they hatch.
    pub(crate) data: Vec<Arc<dyn std::any::Any + Send + Sync>>,
    /// Whether to encode messages even for local birds. This lets tests catch messages that
    /// couldn't be sent to another nest.
    #[cfg(feature = "testing")]
    pub(crate) encodes_all: bool,
    /// How long `join` waits for the other members after this nest is up. One may be frozen.
    pub(crate) settle_timeout: Duration,
    pub(crate) system_clock: SystemClock,
}

impl Settings {
    /// The part of the leave timeout in which unused birds go to sleep, before the others move.
    pub(crate) fn time_to_evict(&self) -> Duration {
        if self.stays_awake { self.leave_timeout / 10 } else { Duration::ZERO }
    }

    /// The last value of this type that was passed to `Builder::data`.
    pub(crate) fn data<T: 'static>(&self) -> anyhow::Result<&T> {
        let value = self.data.iter().rev().find_map(|value| value.downcast_ref());
        let name = std::any::type_name::<T>();
        value.ok_or_else(|| {
            anyhow::anyhow!("this nest has no `{name}`; add one with `Builder::data`")
        })
    }

    /// How long a moving bird waits for its calls and its own work. A leaving nest needs the rest of its time to save
    /// and send the bird's state.
    pub(crate) fn move_timeout(&self) -> Duration {
        (self.leave_timeout / 3 * 2).clamp(self.drain_timeout, self.drain_timeout * 3)
    }

    /// The last part of a leave, in which no bird waits for its work, because the states must be sent.
    pub(crate) fn time_for_states(&self) -> Duration {
        self.leave_timeout / 4
    }

    /// How long messages may wait for a bird's own work. That is less than the default deadline of calls.
    pub(crate) fn longest_pause(&self) -> Duration {
        self.drain_timeout.min(self.call_deadline) / 4 * 3
    }

    /// The deadline of a call that waits for the orderly end of an instance. That has up to three rounds.
    pub(crate) fn restart_deadline(&self) -> Duration {
        self.call_deadline.saturating_add(self.drain_timeout.saturating_mul(3))
    }
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            messages: MessageBudget::new(messages::default_mailbox()),
            restarts: 5,
            restart_window: Duration::from_secs(30),
            backoff: Duration::from_millis(50),
            hatch_timeout: Duration::from_secs(30),
            drain_timeout: Duration::from_secs(5),
            leave_timeout: Duration::from_secs(30),
            snapshot_bytes: 1 << 20,
            memory_bytes: memory::default_budget(),
            default_budget: Some(memory::default_budget),
            stays_awake: false,
            forward_for: Duration::from_secs(30),
            call_deadline: Duration::from_secs(5),
            shed_after: None,
            stuck_after: Duration::from_secs(30),
            keep_keys_for: Duration::from_secs(24 * 3600),
            keep_copies_for: Duration::from_hours(14 * 24),
            deliver_within: Duration::from_secs(3600),
            allow_renames: Vec::new(),
            #[cfg(feature = "testing")]
            delivers_twice: Arc::default(),
            ready_when_alone: true,
            app_version: None,
            data: Vec::new(),
            #[cfg(feature = "testing")]
            encodes_all: false,
            settle_timeout: Duration::from_secs(1),
            system_clock: SystemClock::default(),
        }
    }
}
