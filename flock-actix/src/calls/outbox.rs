//! Sends a message through the state of a durable bird.

use std::any::{TypeId, type_name};

use actix::Message;

use crate::bird::undelivered::Undelivered;
use crate::bird::{Durable, Hears, Stored, Wire};
use crate::calls::bird_ref::BirdRef;
use crate::codec::{self, Format};
use crate::durable::outbox::{MAX_MESSAGE, OutboxMessage};
use crate::error::OutboxError;

impl<T> Stored<T> {
    /// Puts a message for another durable bird into this bird's *outbox*, which commits with this
    /// turn. If the turn is undone, the message is never sent. Otherwise it takes effect once, even if
    /// this bird is deleted or all nests are killed. Messages to one receiver keep their order.
    ///
    /// A message that can't be delivered comes back as [`Undelivered<M>`], which this bird's species
    /// must accept. Nobody would get an answer, so the message's result must be `()`.
    ///
    /// The message is delivered with the first turn of its handler. Later turns aren't repeated after a
    /// crash, so the receiver should make its changes without awaiting.
    ///
    /// # Errors
    /// The outbox is full, or the message can't be stored or returned: see [`OutboxError`]. Nothing has
    /// changed then, so send before you change the state.
    pub fn send<B, M>(&mut self, to: &BirdRef<B>, message: M) -> Result<(), OutboxError>
    where
        B: Hears<M> + Durable,
        M: Wire + Message<Result = ()>,
    {
        let returns_as = self
            .entry
            .species()
            .and_then(|it| (it.message_of_type)(TypeId::of::<Undelivered<M>>()));
        let returns_as = returns_as.ok_or(OutboxError::NoReturnHandler(type_name::<M>()))?;
        let body = codec::encode_args(B::NAME, Format::Extended, &message);
        let body = body.map_err(OutboxError::NotEncodable)?;
        if body.len() > MAX_MESSAGE {
            let why = format!("it has {} bytes, more than the limit of {MAX_MESSAGE}", body.len());
            return Err(OutboxError::NotEncodable(why));
        }
        let message = OutboxMessage {
            number: 0,
            species: B::SPECIES.into(),
            name: B::NAME.into(),
            body,
            sent_at: self.turns.gate().storage().system_time(),
            returns_as: Some(returns_as.into()),
            version: 0,
        };
        self.turns.send(to.name(), message)
    }

    /// Returns how many messages in the outbox are neither known to be delivered, nor handled as
    /// [`Undelivered`].
    pub fn outbox_len(&self) -> usize {
        self.turns.unsettled_messages()
    }
}
