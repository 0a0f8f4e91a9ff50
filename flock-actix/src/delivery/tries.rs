//! Two messages of transactions that are answered on their arrival, because a held bird doesn't read its mailbox.
//!
//! A *try* asks for a bird while its sender holds others, in no order. It could deadlock if it waited for another
//! transaction's locks, so it is refused instead. A *knock* asks whether a bird is awake and well.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;

use bytes::Bytes;

use crate::delivery::bird_entry::{BirdEntry, BirdPhase};
use crate::delivery::call_info::{HOLD_KIND, KNOCK, TERMS, TRY};
use crate::delivery::envelope::Envelope;
use crate::error::CallError;

pub(super) const REFUSED: CallError = CallError::Overloaded;

/// What transactions are doing with a bird.
#[derive(Clone, Copy)]
pub(crate) enum Occupancy {
    /// Also if it waits for the store by itself.
    Free,
    Held,
    /// Its transaction needs no further bird, so a try may wait.
    Committing,
}

/// Marks a bird as held, until it is dropped.
pub(crate) struct Occupied(Arc<BirdEntry>);

impl Occupied {
    pub(crate) fn new(entry: Arc<BirdEntry>) -> Self {
        let occupied = Self(entry);
        occupied.set(Occupancy::Held);
        occupied.0.refuse_waiting_tries();
        occupied
    }

    pub(crate) fn set(&self, occupancy: Occupancy) {
        self.0.occupancy.store(occupancy as u8, SeqCst);
    }
}

impl Drop for Occupied {
    fn drop(&mut self) {
        self.set(Occupancy::Free);
    }
}

impl BirdEntry {
    /// Like [`Self::push`], for a message that may be a try or a knock.
    #[inline]
    pub(super) fn receive(&self, envelope: Envelope) -> Result<(), (Envelope, BirdPhase)> {
        match &envelope {
            Envelope::Encoded(call) if call.info.message == TRY => self.on_try(envelope),
            Envelope::Encoded(call) if call.info.message == KNOCK => self.on_knock(envelope),
            _ => self.push(envelope),
        }
    }

    /// Looks only after the push, because a hold may begin at any time.
    #[inline(never)]
    fn on_try(&self, envelope: Envelope) -> Result<(), (Envelope, BirdPhase)> {
        self.push(envelope)?;
        // After the commit, a hold in the mailbox would take the bird first.
        let has_rival = || self.with(|state| state.inbox.iter().any(is_hold));
        if self.is(Occupancy::Held)
            || (self.is(Occupancy::Committing) && has_rival())
            || self.phase() != BirdPhase::Running
        {
            self.refuse_waiting_tries();
        }
        Ok(())
    }

    #[inline(never)]
    fn on_knock(&self, envelope: Envelope) -> Result<(), (Envelope, BirdPhase)> {
        match envelope {
            Envelope::Encoded(call) if !self.is(Occupancy::Free) => {
                let nil = Bytes::from_static(&[0xc0]);
                call.into_reply().send(Ok(nil));
                Ok(())
            }
            envelope => self.push(envelope),
        }
    }

    fn refuse_waiting_tries(&self) {
        let is_try = |envelope: &Envelope| envelope.info().message == TRY;
        let tries = self.with(|state| state.withdraw(|inbox| inbox.take_if(is_try)));
        self.home.losses.fail_all(tries, &REFUSED);
    }

    fn is(&self, occupancy: Occupancy) -> bool {
        self.occupancy.load(SeqCst) == occupancy as u8
    }
}

fn is_hold(envelope: &Envelope) -> bool {
    let Envelope::Encoded(call) = envelope else { return false };
    call.info.message == TERMS && call.body.first() == Some(&HOLD_KIND)
}
