//! The messages that bypass a bird's mailbox: those to its `Addr`, and those of `ctx.notify`. They can't
//! follow the bird, so an ending instance handles them first.
//!
//! actix shows neither queue, so this module infers what they hold. `tests/actix_internals.rs` fails if actix
//! changes what that relies on.

use std::pin::Pin;
use std::task::{Context as TaskContext, Poll};

use actix::dev::AsyncContextParts;
use actix::{ActorFuture, AsyncContext, Context, SpawnHandle};
use flock_proto::Event;

use crate::cluster::delivery::bird_entry::BirdEntry;
use crate::engine::bird::{Bird, Chirp};
use crate::engine::in_flight::mailbox_probe::Chirps;
use crate::engine::supervision::instance::{Ended, Instance};

/// Where the last poll has left an actor that was told of its end.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Progress {
    /// It still waits for the same `AtomicResponse` or `ctx.wait` as when it was told.
    Stuck,
    /// It waits for a later one.
    Busy,
    /// It has polled all its futures, but its mailbox may hold further messages. The handle counts its spawns.
    Free(SpawnHandle),
    /// It will handle nothing more.
    Stopped,
}

/// An empty future, which is spawned only for its handle. It has no size, and so needs no allocation.
pub(super) struct Marker;

impl<B: Bird> ActorFuture<B> for Marker {
    type Output = ();

    fn poll(
        self: Pin<&mut Self>,
        _: &mut B,
        _: &mut Context<B>,
        _: &mut TaskContext<'_>,
    ) -> Poll<()> {
        Poll::Ready(())
    }
}

pub(super) fn progress<B: Bird>(ctx: &mut Context<B>) -> Progress {
    if ctx.waiting() {
        // Between polls, `waiting` is true only for a wait that is queued and hasn't begun. That is the one for
        // `will_end`.
        Progress::Stuck
    } else if ctx.handle() == SpawnHandle::default() {
        // actix resets that handle only after a pass over all futures.
        Progress::Free(ctx.spawn(Marker))
    } else {
        Progress::Busy
    }
}

/// Sends one chirp if the mailbox holds at least `messages`, and otherwise two.
pub(super) fn send_chirps<B: Bird>(ctx: &mut Context<B>, messages: usize) -> Option<Chirps> {
    let recipient = B::CHIRP_RECIPIENT?(ctx.address());
    let capacity = ctx.parts().capacity();
    ctx.set_mailbox_capacity(messages + 1);
    let first = Box::pin(recipient.send(Chirp));
    let count = 1 + usize::from(recipient.try_send(Chirp).is_ok());
    ctx.set_mailbox_capacity(capacity);
    Some(Chirps { first, count })
}

/// Runs the instance until a whole poll spawns no future, so that no message of `ctx.notify` is left.
pub(super) fn poll_notified(
    instance: &mut Instance,
    task: &mut TaskContext<'_>,
) -> Poll<Result<(), Ended>> {
    let before = instance.progress();
    if let Poll::Ready(ended) = instance.poll(task) {
        return Poll::Ready(Err(ended));
    }
    match (before, instance.progress()) {
        (_, Progress::Stopped) => Poll::Ready(Ok(())),
        (Progress::Free(before), Progress::Free(now)) if now == before.next() => {
            Poll::Ready(Ok(()))
        }
        (_, Progress::Free(_)) => {
            // Only a further poll can show that the new futures spawn no others.
            task.waker().wake_by_ref();
            Poll::Pending
        }
        (_, Progress::Stuck | Progress::Busy) => Poll::Pending,
    }
}

/// Reports an actor that is still busy when its time is up. Nothing can count what it has left of `ctx.notify`.
pub(super) fn report_busy(entry: &BirdEntry) {
    report(entry, "any messages of `ctx.notify` that are left".into());
}

/// Reports the messages at the `Addr` of an instance that is about to stop.
pub(super) fn report_rest(instance: &mut Instance, entry: &BirdEntry) {
    let count = if entry.home.is_closed() { 0 } else { instance.count_own_messages() };
    if count > 0 {
        let why = "they were sent to the `Addr` of an instance that has ended";
        entry
            .home
            .losses
            .lose_casts(count, format_args!("dropped {count} messages to {}: {why}", entry.name));
        report(entry, format!("{count} × a message to its `Addr`"));
    }
}

fn report(entry: &BirdEntry, calls: String) {
    entry.home.nest.event(Event::CallsInterrupted { bird: entry.name.clone(), calls });
}
