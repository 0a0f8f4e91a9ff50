//! Keeps a command that runs again from taking effect twice.
//!
//! Each of its calls to a durable bird gets a key, so a repeat gets the answers of the first run, and goes the same way.
//! A repeat stops at a call that differs from the first run's. It also stops at a message that can have no key, unless it
//! is certain that no earlier run has sent one.

use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex};
use std::task::{Context, Waker};

use flock_proto::BirdName;
use tracing::Instrument as _;

use crate::base::codec;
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
    /// Whether an earlier run, on any nest, may have sent a message without a key.
    needs_keys: bool,
    has_sent_without_key: AtomicBool,
    /// Whether the command has said that it is safe to repeat.
    is_off: AtomicBool,
    has_stopped: AtomicBool,
    /// Whether the server may repeat the command if its outcome is in doubt.
    allows_retry: AtomicBool,
    numbers: Mutex<SortedMap<BirdName, KeyNumbers>>,
}

impl RepeatGuard {
    pub(super) fn new(id: &str, user: Arc<str>, needs_keys: bool) -> Self {
        Self {
            id: id.into(),
            user,
            needs_keys,
            has_sent_without_key: AtomicBool::new(false),
            is_off: AtomicBool::new(false),
            has_stopped: AtomicBool::new(false),
            allows_retry: AtomicBool::new(false),
            numbers: Mutex::default(),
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

    pub(super) fn has_sent_without_key(&self) -> bool {
        self.has_sent_without_key.load(Relaxed)
    }

    fn on_failure(&self, error: &CallError, bird: BirdName, number: u32, digest: u64) {
        match error {
            CallError::KeyReused => return self.has_stopped.store(true, Relaxed),
            // The key would only give this error again.
            CallError::Unfinished => {}
            _ => lock(&self.numbers).entry(bird).or_default().failed.push((number, digest)),
        }
        self.allow_retry();
    }
}

/// Numbers the keys of the calls to one bird, in the order of their sending.
#[derive(Default)]
struct KeyNumbers {
    next: u32,
    /// The number of each call that has failed, with the digest of its message.
    failed: Vec<(u32, u64)>,
}

impl KeyNumbers {
    /// A command that tries a failed call again uses the same key. Otherwise a repeat could find the first key unused,
    /// although the call has taken effect.
    fn take(&mut self, digest: u64) -> u32 {
        if let Some(at) = self.failed.iter().position(|(_, failed)| *failed == digest) {
            return self.failed.remove(at).0;
        }
        self.next += 1;
        self.next - 1
    }
}

impl Interceptor for RepeatGuard {
    fn is_active(&self) -> bool {
        !self.is_off.load(Relaxed)
    }

    fn call_with_key(
        self: Arc<Self>,
        call: PlainCall,
        caller: Arc<dyn PendingCaller>,
    ) -> Result<(), CallError> {
        if self.has_stopped() {
            return Err(CallError::OutcomeUnknown);
        }
        let plane = call.to.home().ok_or(CallError::Unbound)?.clone();
        let bird = call.to.name().clone();
        let digest = codec::digest(&call.payload) ^ call.message.0;
        let number = lock(&self.numbers).entry(bird.clone()).or_default().take(digest);
        let call = DurableCall::of_plain_call(call, self.key(&format!(".{number}")).as_bytes());
        let mut task = Box::pin(async move {
            let outcome = call.await;
            if let Err(error) = &outcome {
                self.on_failure(error, bird, number, digest);
            }
            caller.end(outcome.as_deref().map(|answer| (&plane, answer)).map_err(Clone::clone));
        });
        // The first poll sends the call, so that the command's next message can't overtake it.
        if task.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending() {
            tokio::spawn(task.in_current_span());
        }
        Ok(())
    }

    fn admit_without_key(&self) -> Result<(), CallError> {
        if self.needs_keys || self.has_stopped() {
            self.has_stopped.store(true, Relaxed);
            return Err(CallError::OutcomeUnknown);
        }
        self.has_sent_without_key.store(true, Relaxed);
        Ok(())
    }
}
