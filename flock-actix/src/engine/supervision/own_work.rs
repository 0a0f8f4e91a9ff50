//! The work that an actor has begun by itself: its futures, its tasks and children, and the addresses that it has
//! handed out. None of this can follow a bird, so a move and a sleep wait for it.
//!
//! Flock tells two kinds apart. *Set-up* is what `hatch` and `started` have begun. It ends with the instance, because
//! the next one begins it again. All the rest is *work*.
//!
//! - `futures`: finds the futures in the actor's context that are work.
//! - `scope`: the tasks and children of an instance, and what becomes of them at its end.
//! - `set_up`, `set_up_task`: ends those of the set-up, and spares those that other birds may share.
//! - `wait`: lets an ending instance finish its work.
//!
//! `tests/habits` compares all this with plain actix.

pub(super) mod futures;
pub(super) mod scope;
pub(super) mod set_up;
mod set_up_task;
pub(super) mod wait;

use std::task::{Context, Poll};
use std::time::Duration;

use crate::engine::bird::shared::WorkCheck;
use crate::engine::supervision::instance::{Ended, Instance};
use crate::engine::supervision::own_messages;

/// How long after its last message a bird stays awake for its work.
pub(super) const LONGEST_IDLE_WORK: Duration = Duration::from_hours(1);

/// What an instance has left to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Pending {
    Nothing,
    /// Futures in its context, calls, or messages to itself.
    Futures,
    /// Only tasks or children.
    Tasks,
    /// Nothing, but somebody holds its `Addr` and may still reply to it.
    Address,
    /// Nothing that can be seen. The futures of its set-up may hide others.
    Unseen,
}

/// Runs the instance, and looks for futures and tasks without disturbing them. The task is woken when it should look
/// again. The error says how the instance has ended meanwhile.
fn look(instance: &mut Instance, task: &mut Context<'_>) -> Result<Pending, Ended> {
    // Tasks may send messages, and messages and futures may spawn tasks. So the tasks come first and last.
    instance.scope().run_ready();
    match own_messages::poll_notified(instance, task) {
        Poll::Ready(handled) => handled?,
        Poll::Pending => return Ok(Pending::Futures),
    }
    let futures = futures::look(instance, task)?;
    let has_tasks = instance.scope().poll_work(task).is_pending();
    Ok(if has_tasks && futures != Pending::Futures { Pending::Tasks } else { futures })
}

/// Tells the idle timer of a running instance whether it has work. Ready if the instance has ended meanwhile.
#[cold]
pub(super) fn answer_idle_timer(instance: &mut Instance, task: &mut Context<'_>) -> Poll<Ended> {
    let answer = match look(instance, task) {
        Ok(Pending::Futures | Pending::Tasks) => WorkCheck::HasWork,
        Ok(Pending::Nothing | Pending::Address | Pending::Unseen) => WorkCheck::HasNone,
        Err(ended) => return Poll::Ready(ended),
    };
    if instance.shared.work_check.get() == WorkCheck::Asked {
        instance.shared.work_check.set(answer);
    }
    instance.poll(task)
}
