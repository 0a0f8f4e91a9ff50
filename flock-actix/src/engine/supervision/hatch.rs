//! Creates a bird from its arguments or from a snapshot of its state.

use std::future::{Future, ready};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::task::{Context, Poll, ready};

use crate::base::runtime::activity::RunningBird;
use crate::base::runtime::panics::{caught, explained};
use crate::base::spans;
use crate::cluster::delivery::builds::types::PayloadKind;
use crate::cluster::delivery::orders::InstanceEnd;
use crate::engine::bird::{FenceHandle, Gone, HatchWhy, Hatching};
use crate::engine::durability::{Engine, StoredBird};
use crate::engine::supervision::bird_task::Restarter;
use crate::engine::supervision::blueprint::{Arguments, HatchFuture};
use crate::engine::supervision::history::{History, Source};
use crate::engine::supervision::instance::Hatched;
use crate::engine::supervision::own_work::set_up::SetUpTasks;
use crate::engine::supervision::restore::keep_snapshot;

/// A future that yields the new actor, usually by running the application's `hatch`. It is ready at
/// once if the bird was restored from a snapshot, or if its arguments can't be decoded.
///
/// A panic in the application's code becomes an error. A panic while the future is being dropped is
/// ignored.
pub(super) struct Hatch {
    future: Option<HatchFuture>,
    /// Tells the watchdog which bird's code runs on this thread.
    running: RunningBird,
    span: tracing::Span,
    is_first: bool,
    /// Whether the bird has a snapshot that neither a panic nor `Gone` may drop.
    keeps_snapshot: bool,
    engine: Option<Box<Engine>>,
    tasks: SetUpTasks,
}

impl Hatch {
    /// Restores the bird from its snapshot. If there is none, runs the application's `hatch`.
    pub(super) fn new(bird: &mut Restarter, engine: Option<Box<Engine>>) -> Self {
        let snapshot = bird.snapshot_to_restore();
        let hatching = hatching(bird, engine.as_deref());
        let blueprint = bird.blueprint;
        let running = bird.running();
        let shown_as = blueprint.handlers.shown_as;
        let span = spans::hatch(&bird.plane().name, bird.name(), shown_as, bird.attempt).entered();
        // The name of a bird that a call has started also tells its arguments, so the type of an id can
        // change.
        let args_of_name = || {
            let species = bird
                .species()
                .filter(|_| bird.stored().is_some_and(|stored| stored.is_on_demand()));
            let args_of_name = species?.args_of_name?;
            caught(|| args_of_name(bird.name().as_str())).ok()??.ok()
        };
        let bytes = bird.stored().and_then(|stored| stored.args()).unwrap_or(&bird.args);
        if bird.plane().builds.differ() && !bird.stored().is_some_and(StoredBird::is_on_demand) {
            bird.entry().note_unread(&PayloadKind::Args, || bytes.clone(), None);
        }
        let args = Arguments { plane: bird.plane(), bytes, fallback: &args_of_name };
        let mut tasks = SetUpTasks::new(bird.entry().hash, blueprint.is_scoped);
        let keeps_snapshot = snapshot.is_some() && !blueprint.discards_unreadable_snapshots;
        let future = match snapshot {
            Some(snapshot) => {
                let restore = || (blueprint.restore)(args, History::encoded(&snapshot), &hatching);
                match tasks.collect(|| running.run(restore)) {
                    Ok(actor) => Ok(Box::pin(ready(Ok((actor, Source::Snapshot(snapshot))))) as _),
                    Err(why) => (blueprint.recover)(args, snapshot, why, hatching),
                }
            }
            None if bird.needs_first_snapshot() => (blueprint.hatch_and_restore)(args, hatching),
            None => (blueprint.hatch)(args, hatching),
        };
        // Undecodable arguments count as a failed hatch rather than a crash, so the restart limit
        // doesn't apply. The hatch is retried unless the bird is new, because a move or an upgrade
        // may bring the bird to a build that can decode the arguments.
        let future =
            Some(future.unwrap_or_else(|why| Box::pin(ready(Err(anyhow::Error::msg(why))))));
        let is_first = bird.is_first_hatch();
        Self { future, running, span: span.exit(), is_first, keeps_snapshot, engine, tasks }
    }

    fn drop_future(&mut self) {
        let future = self.future.take();
        let _ = caught(|| drop(future));
    }
}

pub(super) fn hatching(bird: &mut Restarter, engine: Option<&Engine>) -> Hatching {
    let mut why = if bird.attempt > 1 { HatchWhy::Crash } else { bird.why.into() };
    if bird.rare.as_ref().is_some_and(|rare| rare.is_superseded) {
        why = HatchWhy::Superseded;
    }
    let mut fence = bird.commands.fence.clone();
    if bird.blueprint.rehatches {
        bird.rare().freezes = bird.plane().freeze_detector.freeze_count(bird.plane().now());
        // This instance keeps the fencing token with which it hatches. A token that is raised later belongs to the
        // next instance. With it, this one could overwrite the changes of its rival.
        fence = Arc::new(AtomicU64::new(bird.commands.fence().0));
    }
    Hatching {
        entry: bird.entry().clone(),
        flock: bird.flock.clone(),
        why: bird.stored().map_or(why, |stored| stored.why(why)),
        attempt: bird.attempt,
        fence: FenceHandle(fence),
        checkpoints: bird.checkpoints.clone(),
        engine: engine.map(Engine::handle),
    }
}

fn failed(error: &anyhow::Error, is_first_hatch: bool, keeps_snapshot: bool) -> InstanceEnd {
    if keeps_snapshot || !error.chain().any(|cause| cause.is::<Gone>()) {
        InstanceEnd::NotHatched(format!("{error:#}"))
    } else if is_first_hatch {
        InstanceEnd::NoSuchThing(format!("{error:#}"))
    } else {
        InstanceEnd::Itself
    }
}

impl Future for Hatch {
    type Output = Result<Hatched, InstanceEnd>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let Self { future: Some(future), running, span, is_first, keeps_snapshot, engine, tasks } =
            &mut *self
        else {
            return Poll::Pending;
        };
        let task = cx.waker();
        // The error's `Display` is user code, too.
        let mut hatch =
            || future.as_mut().poll(cx).map_err(|error| failed(&error, *is_first, *keeps_snapshot));
        let mut poll = || tasks.collect(|| running.run(|| caught(|| span.in_scope(&mut hatch))));
        let polled = match engine {
            Some(engine) => engine.poll_hatch(task, poll),
            None => poll(),
        };
        tasks.note_await();
        let crashed = |panic| Poll::Ready(Err(InstanceEnd::Crashed(explained(panic, None))));
        let mut actor = ready!(polled.unwrap_or_else(crashed));
        if *keeps_snapshot {
            actor = actor.map_err(keep_snapshot);
        }
        if !span.is_disabled() {
            spans::finish(span, actor.is_err().then_some("failed"));
        }
        self.drop_future();
        Poll::Ready(actor.map(|(actor, source)| Hatched {
            actor,
            source,
            engine: self.engine.take(),
            tasks: self.tasks.take(),
        }))
    }
}

impl Drop for Hatch {
    fn drop(&mut self) {
        self.drop_future();
    }
}
