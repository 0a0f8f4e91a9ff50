//! Methods: handlers whose turn is undone if they return an error.

use actix::{ActorContext, Context, Message, MessageResult};

use crate::bird::{Bird, Wire};
use crate::durable::turns::Turns;
use crate::durable::turns::machine::End;
use crate::runtime::activity;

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
    // Within another handler, the method is a plain function, and part of that handler's turn.
    let turns = Turns::current().filter(|_| B::DURABLE && activity::message().is_none());
    let Some(turns) = turns else { return MessageResult(method(bird, message, ctx).answer) };
    turns.end(End::Keep);
    let was_running = !ctx.state().stopping();
    let Returned { answer, error } = method(bird, message, ctx);
    // The mailbox can't carry the error of a limit, so that ends the instance.
    turns.end(if error.is_some() { End::Undo } else { End::Keep });
    if error.is_some() && was_running && ctx.state().stopping() {
        turns.undo_stop();
    }
    MessageResult(answer)
}
