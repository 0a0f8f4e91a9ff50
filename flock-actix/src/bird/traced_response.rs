//! Runs the asynchronous part of a handler in the handler's span.

use std::any::Any;

use actix::{Actor, ResponseActFuture, ResponseFuture};
use tracing::{Instrument, Span};

use crate::runtime::around;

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
