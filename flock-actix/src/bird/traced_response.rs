//! Runs the asynchronous part of a handler in the handler's span.

use std::any::Any;
use std::pin::Pin;
use std::task::{Context, Poll};

use actix::{Actor, ActorFuture, ResponseActFuture, ResponseFuture};
use tracing::{Instrument, Span};

/// Attaches the current span to the future that a handler returned, and returns the span.
/// `response` must be the handler's result, wrapped in an `Option`. An `AtomicResponse` doesn't get
/// the span, because actix keeps its future private.
#[cold]
pub(super) fn instrument<B: Actor, R: 'static>(response: &mut dyn Any) -> Span {
    let span = Span::current();
    if let Some(response) = response.downcast_mut::<Option<ResponseFuture<R>>>() {
        *response = response.take().map(|future| Box::pin(future.instrument(span.clone())) as _);
    } else if let Some(response) = response.downcast_mut::<Option<ResponseActFuture<B, R>>>() {
        *response = response.take().map(|future| Box::pin(InSpan(future, span.clone())) as _);
    }
    span
}

struct InSpan<B, R>(ResponseActFuture<B, R>, Span);

impl<B: Actor, R> ActorFuture<B> for InSpan<B, R> {
    type Output = R;

    fn poll(
        self: Pin<&mut Self>,
        bird: &mut B,
        ctx: &mut B::Context,
        task: &mut Context<'_>,
    ) -> Poll<R> {
        let Self(future, span) = self.get_mut();
        span.in_scope(|| future.as_mut().poll(bird, ctx, task))
    }
}
