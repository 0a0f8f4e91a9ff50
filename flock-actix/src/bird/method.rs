//! Methods: handlers whose turn is undone if they return an error.

use actix::{Context, Message, MessageResult};

use crate::bird::{Bird, Wire};

/// Calls a method of the species `B` with the arguments in a message.
pub type Method<B, M> = fn(&mut B, M, &mut Context<B>) -> Returned<<M as Message>::Result>;

/// What a method has returned.
#[derive(Debug)]
pub struct Returned<R> {
    /// What the caller gets.
    pub answer: R,
    /// The text of the method's `Err`, which undoes its turn.
    pub error: Option<String>,
}

/// The body of a method's `Handler`, for messages from actix's mailbox. Flock calls the method itself.
pub fn handle_with<B: Bird, M: Wire>(
    method: Method<B, M>,
    bird: &mut B,
    message: M,
    ctx: &mut Context<B>,
) -> MessageResult<M> {
    MessageResult(method(bird, message, ctx).answer)
}
