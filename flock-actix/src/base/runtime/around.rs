//! Runs code around each poll of an actor future.

use std::pin::Pin;
use std::task::{Context, Poll};

use actix::{Actor, ActorFuture, ResponseActFuture};

/// Polls the inner future with this task.
pub(crate) type PollWith<'a, R> = &'a mut dyn FnMut(&mut Context<'_>) -> Poll<R>;

/// Replaces the future in `response`, if there is one, by one that polls it through `around`.
pub(crate) fn each_poll<B: Actor, R: 'static>(
    response: &mut Option<ResponseActFuture<B, R>>,
    around: impl FnMut(PollWith<'_, R>, &mut Context<'_>) -> Poll<R> + Unpin + 'static,
) {
    *response = response.take().map(|future| Box::pin(Around(future, around)) as _);
}

struct Around<B, R, F>(ResponseActFuture<B, R>, F);

impl<B: Actor, R, F> ActorFuture<B> for Around<B, R, F>
where
    F: FnMut(PollWith<'_, R>, &mut Context<'_>) -> Poll<R> + Unpin,
{
    type Output = R;

    fn poll(
        self: Pin<&mut Self>,
        bird: &mut B,
        ctx: &mut B::Context,
        task: &mut Context<'_>,
    ) -> Poll<R> {
        let Self(future, around) = self.get_mut();
        around(&mut |task| future.as_mut().poll(bird, ctx, task), task)
    }
}
