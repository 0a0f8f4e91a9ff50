//! Methods: handlers whose turn is undone if they return an error.

use actix::{Actor, ActorContext, Context, Message, MessageResult};
use flock_proto::Shown;

use crate::bird::{Hears, Wire};
use crate::durable::turns::Turns;
use crate::durable::turns::machine::{End, Halt};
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
pub fn handle_with<B: Hears<M>, M: Wire>(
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
    let Returned { answer, error } = activity::handling(B::ID, || method(bird, message, ctx));
    note_stop(&turns, was_running && ctx.state().stopping());
    let how = End::of_method(error.is_some());
    if let Some(why) = turns.end(how).or(error) {
        warn_of_unheard_error(B::SPECIES, B::NAME, &why);
        if was_running && ctx.state().stopping() {
            // The next instance may send itself the same message, so its hatch needs a pause.
            turns.end(End::Halt(Halt::NotEncodable { why, is_reported: false }));
        }
    }
    MessageResult(answer)
}

/// Ends the turn of a method that Flock itself has called. Returns why it was undone, if it was.
pub(crate) fn end_notice<B: Actor<Context = Context<B>>>(
    turns: &Turns,
    ctx: &Context<B>,
    error: Option<String>,
) -> Option<String> {
    note_stop(turns, ctx.state().stopping());
    let error = turns.end(End::of_method(error.is_some())).or(error);
    if error.is_some() && ctx.state().stopping() {
        turns.undo_stop();
    }
    error
}

/// Call this before a method's turn ends. It can't be sealed if it stops a bird that has jobs.
#[inline]
pub(crate) fn note_stop(turns: &Turns, is_stopping: bool) {
    if is_stopping && !turns.parts().jobs.all().list.is_empty() {
        turns.change(|parts, _| parts.jobs.note_stop());
    }
}

#[cold]
pub(super) fn warn_of_unheard_error(species: &str, method: &str, why: &str) {
    tracing::warn!(species, method, "a method has failed outside a call: {}", Shown(why));
}
