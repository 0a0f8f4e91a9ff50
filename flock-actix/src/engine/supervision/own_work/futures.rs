//! Finds out whether an actor's context has futures beside the pump and those that `started` has spawned.
//!
//! actix doesn't list a context's futures, so this relies on three of its properties. `tests/actix_internals.rs`
//! fails if they change.
//!
//! - Handles count upwards, so those of `started` are a range.
//! - A `ctx.wait` that is queued between two polls runs right after the first future of the list. It sees that
//!   future's handle in `ctx.handle()`.
//! - The first future then changes places with the last, so a second `ctx.wait` sees that one.
//!
//! The futures in between can't be seen. So if neither of the two is work, those of `started` are cancelled, and at
//! last the pump. Work itself is never cancelled.

use std::cell::Cell;
use std::iter::successors;
use std::rc::Rc;
use std::task::{Context, Poll};

use actix::SpawnHandle;

use crate::engine::supervision::instance::{Ended, Instance};
use crate::engine::supervision::own_messages::Progress;

/// Where an actor writes the handle of its first future. That is the default handle if it has none.
pub(in crate::engine::supervision) type FirstFuture = Rc<Cell<Option<SpawnHandle>>>;

/// Whether the actor has futures that are work. If not, it may no longer be able to take messages. The error says how
/// the instance has ended meanwhile.
pub(in crate::engine::supervision) fn has_work(
    instance: &mut Instance,
    task: &mut Context<'_>,
) -> Result<bool, Ended> {
    if spawned_work(instance) == Some(0) {
        return Ok(false);
    }
    let cancellations: [fn(&mut Instance); 3] = [|_| {}, cancel_set_up, cancel_pump];
    for cancel in cancellations {
        cancel(instance);
        let spawned = spawned_work(instance);
        if spawned == Some(0) {
            return Ok(false);
        }
        // This removes the futures that are cancelled or ready.
        poll(instance, task)?;
        for _first_and_last in 0..2 {
            match first_future(instance, task)? {
                Some(none) if none == SpawnHandle::default() => {
                    // A message to the actor's `Addr` may have come in between.
                    task.waker().wake_by_ref();
                    return Ok(spawned_work(instance) != spawned);
                }
                Some(handle) if !instance.shared.set_up.contains(handle) => return Ok(true),
                Some(_) => {}
                None => return Ok(true),
            }
        }
    }
    Ok(true)
}

/// Cancels the timers, streams and other futures that `started` has spawned.
pub(in crate::engine::supervision) fn cancel_set_up(instance: &mut Instance) {
    let shared = instance.shared.clone();
    let handles = successors(Some(SpawnHandle::default().next()), |handle| Some(handle.next()));
    let set_up = handles.take_while(|handle| shared.set_up.contains(*handle));
    set_up
        .filter(|handle| *handle != shared.set_up.pump.get())
        .for_each(|handle| instance.cancel(handle));
}

fn cancel_pump(instance: &mut Instance) {
    instance.cancel(instance.shared.set_up.pump.get());
}

/// How many futures the actor has spawned since its set-up, whether or not they have finished. `None` while it waits.
fn spawned_work(instance: &mut Instance) -> Option<usize> {
    match instance.progress() {
        Progress::Free(latest) => Some(instance.shared.spawned_since_set_up(latest)),
        Progress::Stopped => Some(0),
        Progress::Stuck | Progress::Busy => None,
    }
}

/// `None` if the actor waits for something else.
fn first_future(
    instance: &mut Instance,
    task: &mut Context<'_>,
) -> Result<Option<SpawnHandle>, Ended> {
    let first = FirstFuture::default();
    instance.ask_for_first_future(first.clone());
    poll(instance, task)?;
    Ok(first.get())
}

fn poll(instance: &mut Instance, task: &mut Context<'_>) -> Result<(), Ended> {
    match instance.poll(task) {
        Poll::Ready(ended) => Err(ended),
        Poll::Pending => Ok(()),
    }
}
