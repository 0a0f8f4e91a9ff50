//! Creates a bird from its arguments or from a snapshot of its state.

use std::future::{Future, ready};
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::task::{Context, Poll};

use bytes::Bytes;
use flock_proto::Event;

use crate::bird::field_rules::decode_args;
use crate::bird::{Bird, FenceHandle, Gone, HatchWhy, Hatching};
use crate::codec::Format;
use crate::delivery::orders::InstanceEnd;
use crate::durable::turns::Turns;
use crate::runtime::panics::{caught, explained};
use crate::spans;
use crate::supervision::bird_task::Restarter;
use crate::supervision::watchdog::RunningBird;

type HatchFuture<B> = Pin<Box<dyn Future<Output = Result<B, InstanceEnd>>>>;

/// A future that yields the new actor, usually by running the application's `hatch`. It is ready at
/// once if the bird was restored from a snapshot, or if its arguments can't be decoded.
///
/// A panic in the application's code becomes an error. A panic while the future is being dropped is
/// ignored.
pub(super) struct Hatch<B> {
    future: Option<HatchFuture<B>>,
    /// Tells the watchdog which bird's code runs on this thread.
    running: RunningBird,
    span: tracing::Span,
    /// Set if the bird is durable.
    turns: Option<Rc<Turns>>,
}

impl<B: Bird> Hatch<B> {
    /// Restores the bird from its snapshot. If there is none, or if that fails, falls back to the
    /// application's `hatch`.
    pub(super) fn new(bird: &mut Restarter) -> Self {
        let snapshot = bird.rare.as_mut().and_then(|rare| rare.snapshot.take());
        let (is_first, running) = (bird.is_first_hatch(), RunningBird::of::<B>(bird.entry()));
        let mut why = if bird.attempt > 1 { HatchWhy::Crash } else { bird.why.into() };
        let mut fence = bird.commands.fence.clone();
        if B::REHATCHES {
            bird.rare().thaw = bird.plane().pulse.thaw(bird.plane().now());
            why = if bird.rare().is_superseded { HatchWhy::Superseded } else { why };
            // A raised token belongs to the next instance. With it, this one could overwrite the
            // changes of its rival.
            fence = Arc::new(AtomicU64::new(bird.commands.fence().0));
        }
        let (stored, loaded) = (bird.stored::<B>(), bird.loaded::<B>());
        let hatching = Hatching {
            entry: bird.entry().clone(),
            flock: bird.flock.clone(),
            why: stored.map_or(why, |stored| stored.why(why)),
            attempt: bird.attempt,
            fence: FenceHandle(fence),
            checkpoints: bird.checkpoints.clone(),
            gate: loaded.map(|loaded| loaded.turns.gate().clone()),
        };
        let span =
            spans::hatch(&bird.plane().name, bird.name(), B::SHOWN_AS, bird.attempt).entered();
        let restored =
            snapshot.and_then(|state| running.run(|| restore::<B>(bird, state, &hatching)));
        let future: Pin<Box<dyn Future<Output = _>>> = match restored {
            Some(restored) => Box::pin(ready(Ok(restored))),
            None => {
                match arguments::<B>(bird) {
                    Ok(args) => Box::pin(async move {
                        B::hatch(args, &hatching).await.map_err(|error| failed(&error, is_first))
                    }),
                    // Undecodable arguments count as a failed hatch rather than a crash, so the restart
                    // limit doesn't apply. The hatch is retried unless the bird is new, because a move
                    // or an upgrade may bring the bird to a build that can decode the arguments.
                    Err(reason) => Box::pin(ready(Err(InstanceEnd::NotHatched(reason)))),
                }
            }
        };
        Self {
            future: Some(future),
            running,
            span: span.exit(),
            turns: loaded.map(|it| it.turns.clone()),
        }
    }
}

/// The name of a bird that a call has started also tells its arguments, so the type of an id can change.
fn arguments<B: Bird>(bird: &Restarter) -> Result<B::Args, String> {
    let (loaded, decode) = (bird.loaded::<B>(), |it: &[u8]| decode_args::<B>(bird.plane(), it));
    decode(loaded.map_or(&bird.args, |it| &it.args)).or_else(|error| {
        let demand = B::DEMAND.filter(|_| loaded.is_some_and(|it| it.is_on_demand));
        match demand.map(|it| caught(|| it.0(bird.name().as_str(), Format::Extended))) {
            Some(Ok(Some(Ok(args)))) => decode(&args),
            _ => Err(error),
        }
    })
}

fn failed(error: &anyhow::Error, is_first_hatch: bool) -> InstanceEnd {
    match error.chain().any(|cause| cause.is::<Gone>()) {
        true if is_first_hatch => InstanceEnd::NoSuchThing(format!("{error:#}")),
        true => InstanceEnd::Itself,
        false => InstanceEnd::NotHatched(format!("{error:#}")),
    }
}

fn restore<B: Bird>(bird: &Restarter, state: Bytes, hatching: &Hatching) -> Option<B> {
    let restored = match &B::MIGRATION {
        Some(migration) => (migration.restore)(bird.plane(), &bird.args, state, hatching),
        None => Err("in this build, the species doesn't keep its state when it moves".to_owned()),
    };
    let lost = |why| Event::StateLost { bird: bird.name().clone(), why };
    restored.map_err(|why| bird.plane().nest.event(lost(why))).ok()
}

impl<B> Future for Hatch<B> {
    type Output = Result<B, InstanceEnd>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let Self { future: Some(future), running, span, turns } = &mut *self else {
            return Poll::Pending;
        };
        let task = cx.waker();
        let mut poll = || running.run(|| caught(|| span.in_scope(|| future.as_mut().poll(cx))));
        let polled = match turns {
            Some(turns) => turns.poll_hatch(task, poll),
            None => poll(),
        };
        let hatched = match polled {
            Ok(Poll::Pending) => return Poll::Pending,
            Ok(Poll::Ready(hatched)) => hatched,
            Err(panic) => Err(InstanceEnd::Crashed(explained(panic, None))),
        };
        if !span.is_disabled() {
            spans::finish(span, hatched.is_err().then_some("failed"));
        }
        self.drop_future();
        Poll::Ready(hatched)
    }
}

impl<B> Hatch<B> {
    fn drop_future(&mut self) {
        let future = self.future.take();
        let _ = caught(|| drop(future));
    }
}

impl<B> Drop for Hatch<B> {
    fn drop(&mut self) {
        self.drop_future();
    }
}
