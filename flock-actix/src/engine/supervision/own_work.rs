//! The work that an actor has begun by itself: its futures, its tasks and children, and the addresses that it has
//! handed out. None of this can follow a bird. So it is done before the instance ends, or a warning names the bird.
//!
//! Flock tells two kinds apart. *Set-up* is what `hatch` and `started` have begun, and the next instance begins it
//! again. All the rest is *work*.
//!
//! - `futures`: finds the futures in the actor's context that are work.
//! - `scope`: the tasks and children of a `scoped` bird, which end with its instance.
//! - `warnings`: tells the operator what was cut off or left running.
//!
//! `drain` waits for the work of a `scoped` bird. `tests/habits` compares all this with plain actix.

pub(super) mod futures;
pub(super) mod scope;
pub(super) mod warnings;

use std::task::{Context, Poll, ready};

use crate::engine::supervision::instance::{Ended, Instance};
use crate::engine::supervision::own_messages;

/// Runs a `scoped` instance until it has no work and no message of its own left. The error says how it has ended
/// meanwhile.
pub(super) fn poll_finished(
    instance: &mut Instance,
    task: &mut Context<'_>,
) -> Poll<Result<(), Ended>> {
    let has_tasks = |instance: &mut Instance, task: &Context<'_>| {
        instance.scope().is_some_and(|scope| scope.poll_work(task).is_pending())
    };
    // Tasks may send messages, and messages and futures may spawn tasks. So the tasks come first and last.
    let had_tasks = has_tasks(instance, task);
    ready!(own_messages::poll_notified(instance, task))?;
    if had_tasks || futures::has_work(instance, task)? || has_tasks(instance, task) {
        return Poll::Pending;
    }
    own_messages::poll_mailbox(instance).map(Ok)
}
