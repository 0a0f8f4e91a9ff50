//! Wraps the future that a handler has returned, to time it, to trace it or to watch who wakes it.

use std::any::Any;
use std::future::poll_fn;
use std::task::{Context, Poll};

use actix::{Actor, ResponseActFuture, ResponseFuture};
use tracing::{Instrument, Span};

use crate::base::runtime::activity;
use crate::base::runtime::around::{self, PollWith};
use crate::base::runtime::handler_times::HandlerId;
use crate::engine::durability::{Engine, UndoWatcher};

/// If `response` is a future in an `Option`, adds the time of its polls to that of its handler.
pub(super) fn time<B: Actor, R: 'static>(handler: HandlerId, response: &mut dyn Any) {
    if cfg!(feature = "metrics") {
        each_poll::<B, R>(response, move |poll, task| {
            let polled = activity::timed(handler, || poll(task));
            if polled.is_ready() {
                activity::note_progress();
            }
            polled
        });
    }
}

/// Attaches the current span to the future that a handler returned, and returns the span.
/// `response` must be the handler's result, wrapped in an `Option`. An `AtomicResponse` doesn't get
/// the span, because actix keeps its future private.
#[cold]
pub(super) fn instrument<B: Actor, R: 'static>(response: &mut dyn Any) -> Span {
    let span = Span::current();
    if let Some(response) = response.downcast_mut::<Option<ResponseFuture<R>>>() {
        *response = response.take().map(|future| Box::pin(future.instrument(span.clone())) as _);
    } else if let Some(response) = response.downcast_mut::<Option<ResponseActFuture<B, R>>>() {
        let span = span.clone();
        around::each_poll(response, move |poll, task| span.in_scope(|| poll(task)));
    }
    span
}

/// If `response` is a future in an `Option`, notices when a turn that is undone wakes it.
///
/// A `ResponseFuture` runs outside the actor, so it survives the panic of another call as well as an undone method.
/// An actor future survives only an undone method.
pub(super) fn watch_for_undoing<B: Actor, R: 'static>(
    engine: &Engine,
    response: &mut dyn Any,
) -> Option<UndoWatcher> {
    if !response.is::<Option<ResponseFuture<R>>>()
        && !response.is::<Option<ResponseActFuture<B, R>>>()
    {
        return None;
    }
    let undone = engine.watch_for_undoing();
    let shared = undone.clone();
    each_poll::<B, R>(response, move |poll, task| {
        poll(&mut Context::from_waker(&shared.waker(task.waker())))
    });
    Some(undone)
}

/// If `response` is a future of either kind in an `Option`, polls it through `wrapper`.
fn each_poll<B: Actor, R: 'static>(
    response: &mut dyn Any,
    mut wrapper: impl FnMut(PollWith<'_, R>, &mut Context<'_>) -> Poll<R> + Unpin + 'static,
) {
    if let Some(response) = response.downcast_mut::<Option<ResponseFuture<R>>>() {
        let Some(mut future) = response.take() else { return };
        *response = Some(Box::pin(poll_fn(move |task| {
            wrapper(&mut |task| future.as_mut().poll(task), task)
        })));
    } else if let Some(response) = response.downcast_mut() {
        around::each_poll::<B, R>(response, wrapper);
    }
}
