//! Whether a transaction holds (has locked) a bird. A held bird doesn't read its mailbox, so two messages are
//! answered here as they arrive:
//!
//! - [`TRY_HOLD`] asks for a bird while its sender holds others. Such requests follow no lock order, so waiting for
//!   another transaction could deadlock. The request is refused instead.
//! - [`PING_EVEN_IF_HELD`] asks whether a bird is awake and working. A held bird is, so the answer needn't wait.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;

use bytes::Bytes;

use crate::base::error::CallError;
use crate::cluster::delivery::bird_entry::{BirdEntry, BirdPhase};
use crate::cluster::delivery::call_info::{
    DELETING, HOLD_KIND, PING_EVEN_IF_HELD, TRY_HOLD, WRAPPED_CALL,
};
use crate::cluster::delivery::envelope::Envelope;
use crate::cluster::delivery::order::probe::PROBE;

pub(super) const REFUSED: CallError = CallError::Overloaded;

/// What transactions are doing with a bird.
#[derive(Clone, Copy)]
pub(crate) enum HoldState {
    /// No transaction holds the bird. This is also the state while a bird applies the outcome of its transaction.
    /// It may have to ask the store for that, and pings must then wait.
    Free,
    Held,
    /// The bird's transaction needs no further bird, so a [`TRY_HOLD`] can wait without a deadlock.
    Committing,
}

/// Marks a bird as held, until it is dropped.
pub(crate) struct HoldGuard(Arc<BirdEntry>);

impl HoldGuard {
    pub(crate) fn new(entry: Arc<BirdEntry>) -> Self {
        let guard = Self(entry);
        guard.set(HoldState::Held);
        guard.0.refuse_waiting_try_holds();
        guard
    }

    pub(crate) fn set(&self, hold_state: HoldState) {
        self.0.hold_state.store(hold_state as u8, SeqCst);
    }
}

impl Drop for HoldGuard {
    fn drop(&mut self) {
        self.set(HoldState::Free);
    }
}

impl BirdEntry {
    /// Like [`Self::push`], for a message that this nest may have to act on as it arrives.
    #[inline]
    pub(super) fn receive(
        self: &Arc<Self>,
        envelope: Envelope,
    ) -> Result<(), (Envelope, BirdPhase)> {
        let Envelope::Encoded(call) = &envelope else { return self.push(envelope) };
        match call.info.message {
            TRY_HOLD => self.on_try_hold(envelope),
            PING_EVEN_IF_HELD => self.on_ping(envelope),
            PROBE => self.on_probe(envelope),
            DELETING => self.on_deleting(envelope),
            _ => self.push(envelope),
        }
    }

    /// Queues the message first and checks the state afterwards. In the other order, a hold that begins in between
    /// would leave the message waiting.
    #[inline(never)]
    fn on_try_hold(&self, envelope: Envelope) -> Result<(), (Envelope, BirdPhase)> {
        self.push(envelope)?;
        // If another transaction's request waits in the mailbox, that one gets the bird after the commit.
        let has_waiting_hold = || self.with(|state| state.inbox.iter().any(is_hold));
        if self.is(HoldState::Held)
            || (self.is(HoldState::Committing) && has_waiting_hold())
            || self.phase() != BirdPhase::Running
        {
            self.refuse_waiting_try_holds();
        }
        Ok(())
    }

    #[inline(never)]
    fn on_ping(&self, envelope: Envelope) -> Result<(), (Envelope, BirdPhase)> {
        match envelope {
            Envelope::Encoded(call) if !self.is(HoldState::Free) => {
                let nil = Bytes::from_static(&[0xc0]);
                call.into_reply().send(Ok(nil));
                Ok(())
            }
            envelope => self.push(envelope),
        }
    }

    fn refuse_waiting_try_holds(&self) {
        let is_try_hold = |envelope: &Envelope| envelope.info().message == TRY_HOLD;
        let try_holds = self.with(|state| state.withdraw(|inbox| inbox.take_if(is_try_hold)));
        self.fail_all(try_holds, &REFUSED);
    }

    fn is(&self, hold_state: HoldState) -> bool {
        self.hold_state.load(SeqCst) == hold_state as u8
    }
}

fn is_hold(envelope: &Envelope) -> bool {
    let Envelope::Encoded(call) = envelope else { return false };
    call.info.message == WRAPPED_CALL && call.body.first() == Some(&HOLD_KIND)
}
