//! `try_send` on a `BirdRef`.

use std::fmt;
use std::marker::PhantomData;

use actix::prelude::SendError;

use crate::base::error::CallError;
use crate::cluster::delivery::envelope::Envelope;
use crate::cluster::delivery::send::{Sent, Target};
use crate::engine::bird::{Hears, Wire};
use crate::engine::calls::callee::Callee;
use crate::engine::calls::interception;
use crate::engine::calls::request::TypedUnsentMessage;
use crate::engine::calls::restriction;
use crate::engine::calls::underway;

/// Gives a [`BirdRef`](crate::BirdRef) the method [`try_send`](Self::try_send), through `Deref`. A method of `BirdRef`
/// itself would hide a species' own method of that name.
pub struct TrySend<B> {
    pub(crate) to: Target,
    bird: PhantomData<fn() -> B>,
}

impl<B> TrySend<B> {
    pub(super) const fn new(to: Target) -> Self {
        Self { to, bird: PhantomData }
    }

    /// Like [`do_send`](crate::BirdRef::do_send), but returns the message if this nest can't take it, as
    /// `Addr::try_send` does.
    ///
    /// `Ok` doesn't mean that the bird exists.
    ///
    /// # Errors
    /// - `Full`: the messages that wait for the bird have used up [their memory](crate::Builder::inbox_bytes). For a bird
    ///   on another nest, three quarters are enough, or a sixteenth that is still on its way. So they are
    ///   for a cast that [waits for a commit](crate::calls::send_now).
    /// - `Closed`: this nest has ended, the reference is unbound, or the message can't be encoded.
    pub fn try_send<M: Wire>(&self, message: M) -> Result<(), SendError<M>>
    where
        B: Hears<M>,
    {
        let name = self.to.name();
        // The refusal ends the transaction from which this is sent.
        let is_refused = B::DURABLE && restriction::refuse_plain_call(name).is_err();
        let is_refused = is_refused || interception::refuses_cast();
        let Some(plane) = self.to.home().filter(|plane| !is_refused && !plane.is_closed()) else {
            return Err(SendError::Closed(message));
        };
        let mut unsent = TypedUnsentMessage::<B, M>::cast(message);
        let callee = &const { Callee::of::<B, M>() };
        let error =
            match underway::try_cast::<true>(plane, &self.to, callee, plane.hlc(), &mut unsent) {
                Sent::Accepted => return Ok(()),
                Sent::NoRoom(envelope) => {
                    if let Envelope::Typed(typed) = envelope {
                        typed.give_back(&mut unsent.message);
                    }
                    CallError::Overloaded
                }
                Sent::Failed(error) => error,
            };
        match unsent.message {
            Some(message) if error == CallError::Overloaded => Err(SendError::Full(message)),
            message => {
                plane.losses.fail_cast(name.as_str(), &error);
                message.map_or(Ok(()), |message| Err(SendError::Closed(message)))
            }
        }
    }
}

impl<B> fmt::Debug for TrySend<B> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "TrySend({:?})", self.to.name().as_str())
    }
}
