//! Keeps a command that runs again from taking effect twice.
//!
//! Each of its calls to a durable bird gets a key, so a repeat gets the answers of the first run, and goes the same way.
//! A repeat stops at a message that can have no key, and at a call that differs from the first run's.

use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex};

use flock_proto::BirdName;
use tokio::task::JoinHandle;
use tracing::Instrument as _;

use crate::base::collections::SortedMap;
use crate::base::error::CallError;
use crate::base::runtime::lock;
use crate::cluster::delivery::pending_calls::PendingCaller;
use crate::durable::calls::durable_call::DurableCall;
use crate::engine::calls::interception::{Interceptor, PlainCall};

/// Watches the messages of one run of a command.
pub(super) struct RepeatGuard {
    id: String,
    user: Arc<str>,
    /// Whether the command may have run before, on any nest.
    is_repeat: bool,
    /// Whether the command has said that it is safe to repeat.
    is_off: AtomicBool,
    has_stopped: AtomicBool,
    /// Whether the server may repeat the command if its outcome is in doubt.
    allows_retry: AtomicBool,
    /// For each bird, the task of the latest call. It returns the number for the next call's key. That call waits for
    /// it, because calls with keys aren't ordered.
    latest_calls: Mutex<SortedMap<BirdName, JoinHandle<u32>>>,
}

impl RepeatGuard {
    pub(super) fn new(id: &str, user: Arc<str>, is_repeat: bool) -> Self {
        Self {
            id: id.into(),
            user,
            is_repeat,
            is_off: AtomicBool::new(false),
            has_stopped: AtomicBool::new(false),
            allows_retry: AtomicBool::new(false),
            latest_calls: Mutex::default(),
        }
    }

    /// An id has neither a slash nor a dot, so the keys of different users and commands never meet.
    pub(super) fn key(&self, suffix: &str) -> String {
        format!("socket/{}{suffix}/{}", self.id, self.user)
    }

    pub(super) fn turn_off(&self) {
        self.is_off.store(true, Relaxed);
    }

    pub(super) fn allow_retry(&self) {
        self.allows_retry.store(true, Relaxed);
    }

    pub(super) fn allows_retry(&self) -> bool {
        self.allows_retry.load(Relaxed)
    }

    /// Whether a message was refused. Nobody knows then how much of the command has taken effect.
    pub(super) fn has_stopped(&self) -> bool {
        self.has_stopped.load(Relaxed)
    }

    async fn make_call(
        &self,
        call: DurableCall<Vec<u8>>,
        number: u32,
    ) -> Result<Vec<u8>, CallError> {
        if self.has_stopped() {
            return Err(CallError::OutcomeUnknown);
        }
        let outcome = call.with_key(self.key(&format!(".{number}")).as_bytes()).await;
        outcome.inspect_err(|error| match error {
            CallError::KeyReused => self.has_stopped.store(true, Relaxed),
            _ => self.allow_retry(),
        })
    }
}

impl Interceptor for RepeatGuard {
    fn is_active(&self) -> bool {
        !self.is_off.load(Relaxed)
    }

    fn call_with_key(
        self: Arc<Self>,
        call: PlainCall<'_>,
        caller: Arc<dyn PendingCaller>,
    ) -> Result<(), CallError> {
        let plane = call.to.home().ok_or(CallError::Unbound)?.clone();
        let bird = call.to.name().clone();
        let call = DurableCall::of_plain_call(call);
        let mut latest_calls = lock(&self.latest_calls);
        let previous = latest_calls.remove(&bird);
        let guard = self.clone();
        let task = async move {
            let number = match previous {
                // That task is cancelled only together with this one.
                Some(previous) => previous.await.unwrap_or_default(),
                None => 0,
            };
            let outcome = guard.make_call(call, number).await;
            // A call without effect leaves its key to the next. Otherwise, if the command tries again and succeeds, a
            // repeat would find the first key unused.
            let is_key_free = outcome.as_ref().is_err_and(|error| {
                // A keyed call fails with `Overloaded` only if it was shed.
                *error == CallError::Overloaded || !error.leaves_doubt()
            });
            caller.end(outcome.as_deref().map(|answer| (&plane, answer)).map_err(Clone::clone));
            number + u32::from(!is_key_free)
        };
        latest_calls.insert(bird, tokio::spawn(task.in_current_span()));
        Ok(())
    }

    fn admit_without_key(&self) -> Result<(), CallError> {
        if self.is_repeat {
            self.has_stopped.store(true, Relaxed);
        }
        if self.has_stopped() { Err(CallError::OutcomeUnknown) } else { Ok(()) }
    }
}
