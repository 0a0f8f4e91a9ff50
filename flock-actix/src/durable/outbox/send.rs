//! Sends a message through the state of a durable bird.

use std::any::{TypeId, type_name};

use actix::Message;

use crate::base::codec;
use crate::base::error::OutboxError;
use crate::base::error::amounts::check_size;
use crate::durable::outbox::stored::{MAX_MESSAGE, OutboxMessage};
use crate::durable::outbox::undelivered::Undelivered;
use crate::durable::state::stored::Stored;
use crate::engine::bird::{Durable, Hears, Wire};
use crate::engine::calls::bird_ref::BirdRef;

/// The result of a message that an outbox can take.
#[diagnostic::on_unimplemented(
    message = "an outbox can't take a message whose result is `{Self}`",
    label = "nobody would get this message's answer",
    note = "let its method return `()` or `Result<(), E>`, and send the answer as another message"
)]
pub trait NoAnswer {
    /// Whether it can be an `Err`, which only a method can report to the sender.
    const MAY_FAIL: bool;
}

impl NoAnswer for () {
    const MAY_FAIL: bool = false;
}

impl<E> NoAnswer for Result<(), E> {
    const MAY_FAIL: bool = true;
}

impl<T> Stored<T> {
    /// Puts a message for another durable bird into this bird's *outbox*, which commits with this
    /// turn. If the turn is undone, the message is never sent. Otherwise it takes effect once, even if
    /// this bird is deleted or all nests are killed. Messages to one receiver keep their order.
    ///
    /// A message that can't be delivered comes back as [`Undelivered<M>`], which this bird's species
    /// must accept. Nobody would get an answer, so the message's result must be `()` or `Result<(), E>`.
    /// It also comes back if the receiver's method returns an error.
    ///
    /// The message is delivered with the first turn of its handler. Later turns aren't repeated after a
    /// crash, so the receiver should make its changes without awaiting.
    ///
    /// A bird stays awake until its outbox is empty, and each of its commits writes the whole outbox.
    ///
    /// # Errors
    /// The outbox is full, or the message can't be stored or returned: see [`OutboxError`]. Nothing has
    /// changed then, so send before you change the state.
    pub fn send<B, M>(&mut self, to: &BirdRef<B>, message: M) -> Result<(), OutboxError>
    where
        B: Hears<M> + Durable,
        M: Wire + Message<Result: NoAnswer>,
    {
        let returns_as = self
            .entry
            .species()
            .and_then(|species| (species.message_of_type)(TypeId::of::<Undelivered<M>>()));
        let returns_as = returns_as.ok_or(OutboxError::NoReturnHandler(type_name::<M>()))?;
        self.put(to, &message, Some(returns_as))
    }

    /// Like [`send`](Self::send), for a message that never gives up, and so needs no handler for
    /// [`Undelivered`]. It is tried until it arrives, also while its receiver doesn't exist, panics or
    /// returns an error. Later messages to that receiver wait behind it. After 30 s the nest reports
    /// [`Problem::OutboxStalled`](crate::watching::Problem::OutboxStalled).
    ///
    /// After 15 days the receiver may no longer know whether the message has arrived. It is then *parked*
    /// until an operator [decides](crate::Flock::resume_outbox), so it never takes effect twice.
    ///
    /// # Errors
    /// The outbox is full, or the message can't be stored. Nothing has changed then.
    pub fn deliver<B, M>(&mut self, to: &BirdRef<B>, message: M) -> Result<(), OutboxError>
    where
        B: Hears<M> + Durable,
        M: Wire + Message<Result: NoAnswer>,
    {
        self.put(to, &message, None)
    }

    fn put<B, M>(
        &self,
        to: &BirdRef<B>,
        message: &M,
        returns_as: Option<&str>,
    ) -> Result<(), OutboxError>
    where
        B: Hears<M>,
        M: Wire + Message<Result: NoAnswer>,
    {
        const {
            assert!(
                !<M::Result as NoAnswer>::MAY_FAIL || B::METHOD.is_some(),
                "an outbox would ignore the `Err` of a hand-written handler; make the receiver's \
                 handler a method, or let it return `()`"
            );
        }
        codec::refuse_versions(message).map_err(OutboxError::NotEncodable)?;
        let body = codec::encode_args(B::NAME, message);
        let body = body.map_err(OutboxError::NotEncodable)?;
        check_size("it", body.len(), MAX_MESSAGE).map_err(OutboxError::NotEncodable)?;
        let message = OutboxMessage {
            number: 0,
            species: B::SPECIES.into(),
            name: B::NAME.into(),
            body,
            sent_at: self.turns.gate().storage().clocks.system_time(),
            returns_as: returns_as.map(Into::into),
            never_gives_up: returns_as.is_none(),
            crash_marker: None,
            version: 0,
        };
        let sent = self.turns.change(|parts, turn| {
            parts.outbox.send(turn, parts.reminders.list(), to.name(), message)
        });
        if sent.is_err() && self.outbox_will_gain_room() {
            self.turns.note_transient_refusal();
        }
        sent
    }

    fn outbox_will_gain_room(&self) -> bool {
        let parts = self.turns.parts();
        parts.outbox.will_gain_room(parts.reminders.list())
    }

    /// Returns how many messages in the outbox are neither known to be delivered, nor handled as
    /// [`Undelivered`].
    pub fn outbox_len(&self) -> usize {
        let parts = self.turns.parts();
        parts.outbox.pending(parts.reminders.list()).count()
    }
}
