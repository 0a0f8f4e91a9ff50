//! The casts and calls that a held bird's methods send to durable birds. They wait for the commit.

use std::fmt;
use std::sync::{Arc, Mutex};

use crate::base::error::CallError;
use crate::base::runtime::lock;
use crate::cluster::delivery::envelope::Envelope;
use crate::cluster::delivery::send::Target;

tokio::task_local! {
    static CURRENT: DeferredCasts;
}

/// Decides what becomes of the messages of one member's turn. Dropping this discards them.
pub(crate) struct DeferredCastsGuard(DeferredCasts);

/// Collects the messages of one turn. A message that goes through the router may arrive here after the verdict.
#[derive(Clone)]
pub(crate) struct DeferredCasts(Arc<Mutex<State>>);

enum State {
    Open(Vec<(Target, Envelope)>),
    Committed,
    Undone,
}

/// Whether a message to a durable bird must go to [`keep`].
#[inline]
pub(crate) fn applies() -> bool {
    CURRENT.try_with(|_| ()).is_ok()
}

#[cold]
pub(crate) fn keep(to: &Target, message: Envelope) {
    let casts = CURRENT.get();
    let mut state = lock(&casts.0);
    let pass_on = match &mut *state {
        State::Open(messages) => return messages.push((to.clone(), message)),
        State::Committed => send,
        State::Undone => discard,
    };
    drop(state);
    pass_on(to, message);
}

impl DeferredCastsGuard {
    pub(crate) fn new() -> Self {
        Self(DeferredCasts(Arc::new(Mutex::new(State::Open(Vec::new())))))
    }

    pub(crate) fn collect(&self, method: impl FnOnce()) {
        CURRENT.sync_scope(self.0.clone(), method);
    }

    /// Whether no message waits here, or is on its way through a router.
    pub(crate) fn is_empty(&self) -> bool {
        let DeferredCasts(state) = &self.0;
        Arc::strong_count(state) == 1 && matches!(&*lock(state), State::Open(it) if it.is_empty())
    }

    /// Sends the messages, unless they were discarded.
    pub(crate) fn release(&self) {
        self.settle(State::Committed, send);
    }

    /// Discards the messages of a transaction that may have succeeded, and counts its casts as lost.
    pub(crate) fn lose(&self) {
        self.settle(State::Undone, |to, message| {
            if let Some(plane) = to.home().filter(|_| !message.info().is_call) {
                let why = "the outcome of the transaction that has sent it is unknown";
                plane.losses.lose_cast(to.name().as_str(), &why);
            }
            discard(to, message);
        });
    }

    /// The list stays open until it is empty, so that no message overtakes another.
    fn settle(&self, end: State, pass_on: fn(&Target, Envelope)) {
        loop {
            let mut state = lock(&self.0.0);
            let State::Open(messages) = &mut *state else { return };
            let messages = std::mem::take(messages);
            if messages.is_empty() {
                *state = end;
                return;
            }
            // Encoding or dropping a message runs the user's code.
            drop(state);
            messages.into_iter().for_each(|(to, message)| pass_on(&to, message));
        }
    }
}

impl Drop for DeferredCastsGuard {
    fn drop(&mut self) {
        self.settle(State::Undone, discard);
    }
}

impl DeferredCasts {
    pub(crate) fn current() -> Option<Self> {
        CURRENT.try_with(Clone::clone).ok()
    }

    /// Passes each message on at once.
    pub(super) fn undeferred() -> Self {
        Self(Arc::new(Mutex::new(State::Committed)))
    }

    /// Sends on behalf of the code for which [`Self::current`] has returned `casts`.
    pub(crate) fn within<R>(casts: Option<Self>, send: impl FnOnce() -> R) -> R {
        match casts {
            Some(casts) => CURRENT.sync_scope(casts, send),
            None => send(),
        }
    }
}

impl fmt::Debug for DeferredCasts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DeferredCasts").finish_non_exhaustive()
    }
}

fn send(to: &Target, message: Envelope) {
    if let Some(plane) = to.home() {
        plane.dispatch_or_fail(to.name().as_str(), message);
    }
}

fn discard(_: &Target, message: Envelope) {
    if message.info().is_call {
        message.fail(CallError::NotStored { reason: "its transaction was undone".into() })
    } else {
        message.disarm()
    }
}
