//! Finds out whether an actor's context has futures beside those that `started` has spawned.
//!
//! actix doesn't list a context's futures, so this relies on three of its properties. `tests/actix_internals.rs`
//! fails if they change.
//!
//! - Handles count upwards, so those of `started` are a range.
//! - A `ctx.wait` that is queued between two polls runs right after the first future of the list. It sees that
//!   future's handle in `ctx.handle()`.
//! - The first future then changes places with the last, so a second `ctx.wait` sees that one.
//!
//! The futures in between can't be seen. Work gets there only if a future of `started` ends or waits while two others
//! go on. To be sure in that case, the caller must cancel them.

use std::cell::Cell;
use std::iter::successors;
use std::rc::Rc;
use std::task::{Context, Poll};

use actix::SpawnHandle;

use crate::engine::supervision::instance::{Ended, Instance};
use crate::engine::supervision::own_messages::Progress;
use crate::engine::supervision::own_work::Pending;

/// Where an actor writes the handle of its first future. That is the default handle if it has none.
pub(in crate::engine::supervision) type FirstFuture = Rc<Cell<Option<SpawnHandle>>>;

/// The error says how the instance has ended meanwhile.
pub(super) fn look(instance: &mut Instance, task: &mut Context<'_>) -> Result<Pending, Ended> {
    let spawned = match spawned_work(instance) {
        Some(0) => return Ok(Pending::Nothing),
        Some(spawned) => spawned,
        None => return Ok(Pending::Futures),
    };
    let ends = instance.without_pump(|instance| {
        // This removes the futures that are cancelled or ready.
        poll(instance, task)?;
        let first = first_future(instance, task)?;
        Ok(first.zip(first_future(instance, task)?))
    })?;
    let Some((first, last)) = ends else { return Ok(Pending::Futures) };
    if spawned_work(instance) != Some(spawned) {
        // A message to the actor's `Addr` or a timer has come in between.
        task.waker().wake_by_ref();
        return Ok(Pending::Futures);
    }
    let set_up = &instance.shared.set_up;
    Ok(if !set_up.contains(first) || !set_up.contains(last) {
        Pending::Futures
    } else if first == last {
        Pending::Nothing
    } else {
        Pending::Unseen
    })
}

/// Whether the actor has spawned futures since its set-up, other than the answers to its calls.
pub(super) fn has_spawned(instance: &mut Instance) -> bool {
    let answers = instance.shared.in_flight().response_futures.get();
    spawned_work(instance).is_some_and(|spawned| spawned > answers)
}

/// Cancels the timers, streams and other futures that `started` has spawned.
pub(super) fn cancel_set_up(instance: &mut Instance) {
    let shared = instance.shared.clone();
    let handles = successors(Some(SpawnHandle::default().next()), |handle| Some(handle.next()));
    let set_up = handles.take_while(|handle| shared.set_up.contains(*handle));
    set_up
        .filter(|handle| *handle != shared.set_up.pump.get())
        .for_each(|handle| instance.cancel(handle));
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
    if instance.is_free() {
        instance.ask_for_first_future(first.clone());
        poll(instance, task)?;
    }
    Ok(first.get())
}

fn poll(instance: &mut Instance, task: &mut Context<'_>) -> Result<(), Ended> {
    match instance.poll(task) {
        Poll::Ready(ended) => Err(ended),
        Poll::Pending => Ok(()),
    }
}
