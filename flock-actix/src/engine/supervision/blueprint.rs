//! How to make and run the birds of one species, without its type.

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;

use bytes::Bytes;

use crate::base::codec::StorableValue;
use crate::cluster::delivery::DataPlane;
use crate::engine::bird::field_rules::decode_args;
use crate::engine::bird::handlers::Handlers;
use crate::engine::bird::{Bird, Hatching, Standby, message_handler};
use crate::engine::feeds::Feeds;
use crate::engine::supervision::context::{self, ActorContext};
use crate::engine::supervision::history::Source;
use crate::engine::supervision::own_work::set_up::SetUpTasks;
use crate::engine::supervision::stop_hooks::{self, RunStopHooks};

pub(super) type NewActor = Box<dyn ActorContext>;

/// Runs the application's `hatch`.
pub(super) type HatchFuture = Pin<Box<dyn Future<Output = anyhow::Result<(NewActor, Source)>>>>;

pub(super) struct Blueprint {
    pub(super) handlers: &'static Handlers,
    pub(super) is_durable: bool,
    /// Whether a bird hatches again whenever another instance of it may have run.
    pub(super) rehatches: bool,
    pub(super) is_supervised: bool,
    pub(super) is_scoped: bool,
    /// Whether the actor implements `Supervised`, but its species isn't `supervised`.
    pub(super) lacks_supervisor: bool,
    /// Set if the species migrates.
    pub(super) standby: Option<Standby>,
    /// Set if a move carries all of the actor's state.
    pub(super) run_stop_hooks: Option<RunStopHooks>,
    pub(super) actor_bytes: usize,
    /// The error says why the arguments can't be decoded.
    pub(super) hatch: fn(Arguments<'_>, Hatching) -> Result<HatchFuture, String>,
    /// Like `hatch`, but also yields a snapshot of the new state.
    pub(super) hatch_and_restore: fn(Arguments<'_>, Hatching) -> Result<HatchFuture, String>,
    /// Makes the actor from a snapshot.
    pub(super) restore: fn(Arguments<'_>, Bytes, &Hatching) -> Result<NewActor, String>,
}

#[derive(Clone, Copy)]
pub(super) struct Arguments<'a> {
    pub(super) plane: &'a Arc<DataPlane>,
    pub(super) bytes: &'a Bytes,
    /// Returns other arguments, if `bytes` can't be decoded.
    pub(super) fallback: &'a dyn Fn() -> Option<Bytes>,
}

impl Blueprint {
    pub(super) const fn of<B: Bird>() -> Self {
        Self {
            handlers: message_handler::of::<B>(),
            is_durable: B::DURABLE,
            rehatches: B::REHATCHES,
            is_supervised: B::RESTART.is_some(),
            is_scoped: B::SCOPED,
            lacks_supervisor: B::IMPLEMENTS_SUPERVISED && B::RESTART.is_none(),
            standby: match &B::MIGRATION {
                Some(migration) => Some(migration.standby),
                None => None,
            },
            run_stop_hooks: stop_hooks::of::<B>(),
            actor_bytes: size_of::<B>(),
            hatch: hatch::<B>,
            hatch_and_restore: if B::MIGRATION.is_some() {
                hatch_and_restore::<B>
            } else {
                hatch::<B>
            },
            restore: restore::<B>,
        }
    }

    /// Whether the states of a bird's instances are merged or compared after a heal.
    pub(super) const fn merges(&self) -> bool {
        self.standby.is_some() && !self.rehatches
    }
}

fn hatch<B: Bird>(args: Arguments<'_>, hatching: Hatching) -> Result<HatchFuture, String> {
    let args = match decode_args::<B>(args.plane, args.bytes) {
        Ok(decoded) => decoded,
        Err(error) => decode_args::<B>(args.plane, &(args.fallback)().ok_or(error)?)?,
    };
    Ok(Box::pin(async move {
        Ok((context::new(B::hatch(args, &hatching).await?), Source::Hatch(None)))
    }))
}

/// `snapshot` may take the state out of the actor, so the one that runs is restored, as after a move.
fn hatch_and_restore<B: Bird>(
    args: Arguments<'_>,
    hatching: Hatching,
) -> Result<HatchFuture, String> {
    let Some(migration) = B::MIGRATION else { return hatch::<B>(args, hatching) };
    let plane = args.plane.clone();
    let args = args.bytes.clone();
    Ok(Box::pin(async move {
        let decoded = || decode_args::<B>(&plane, &args).map_err(anyhow::Error::msg);
        let end_feed = || Feeds::of(&plane).publishers.end(&hatching.entry.name, false);
        // The tasks of this first actor must not run beside those of the second.
        let mut tasks = SetUpTasks::new(hatching.entry.hash, B::SCOPED);
        let mut hatch = pin!(B::hatch(decoded()?, &hatching));
        let mut bird = poll_fn(|task| tasks.collect(|| hatch.as_mut().poll(task))).await?;
        let first = (migration.take)(&plane, &mut bird);
        drop((tasks, bird));
        end_feed();
        if let Ok(StorableValue { bytes, round_trip_error: None }) = first
            && let Ok(bird) = (migration.restore)(&plane, &args, bytes.clone(), &hatching)
        {
            return Ok((context::new(bird), Source::Hatch(Some(bytes))));
        }
        end_feed();
        Ok((context::new(B::hatch(decoded()?, &hatching).await?), Source::Hatch(None)))
    }))
}

fn restore<B: Bird>(
    args: Arguments<'_>,
    snapshot: Bytes,
    hatching: &Hatching,
) -> Result<NewActor, String> {
    let Some(migration) = B::MIGRATION else {
        return Err("in this build, the species doesn't keep its state when it moves".to_owned());
    };
    Ok(context::new((migration.restore)(args.plane, args.bytes, snapshot, hatching)?))
}
