//! How to make and run the birds of one species, without its type.

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;

use bytes::Bytes;
use flock_proto::BirdState;

use crate::base::codec::StorableValue;
use crate::cluster::delivery::DataPlane;
use crate::engine::bird::field_rules::decode_args;
use crate::engine::bird::handlers::Handlers;
use crate::engine::bird::migrate::Encoded;
use crate::engine::bird::{Bird, Hatching, Standby, message_handler};
use crate::engine::feeds::Feeds;
use crate::engine::supervision::context::{self, ActorContext};
use crate::engine::supervision::history::Source;
use crate::engine::supervision::own_work::set_up::SetUpTasks;
use crate::engine::supervision::restore::recover;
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
    pub(super) discards_unreadable_snapshots: bool,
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
    pub(super) restore: fn(Arguments<'_>, Encoded, &Hatching) -> Result<NewActor, String>,
    /// Goes on after `restore` has failed with this error.
    pub(super) recover:
        fn(Arguments<'_>, BirdState, String, Hatching) -> Result<HatchFuture, String>,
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
            discards_unreadable_snapshots: B::DISCARDS_UNREADABLE_SNAPSHOTS,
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
            recover: if B::MIGRATION.is_some() { recover::<B> } else { |_, _, why, _| Err(why) },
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
        let first =
            look_at_new(&args, &hatching, |bird| (migration.take)(&plane, bird, None)).await?;
        if let Ok(StorableValue { bytes, round_trip_error: None }) = first
            && let state = (Encoded { bytes: bytes.clone(), ..Encoded::default() })
            && let Ok(bird) = (migration.restore)(&plane, &args, state, &hatching)
        {
            return Ok((context::new(bird), Source::Hatch(Some(bytes))));
        }
        hatch_in_place::<B>(&args, &hatching).await
    }))
}

/// Hatches an actor only to show it to `look`. It never starts.
pub(super) async fn look_at_new<B: Bird, T>(
    args: &Bytes,
    hatching: &Hatching,
    look: impl FnOnce(&mut B) -> T,
) -> anyhow::Result<T> {
    let args = decode_args::<B>(&hatching.entry.home, args).map_err(anyhow::Error::msg)?;
    // The tasks of this first actor must not run beside those of the second.
    let mut tasks = SetUpTasks::new(hatching.entry.hash, B::SCOPED);
    end_feed(hatching);
    let mut hatch = pin!(B::hatch(args, hatching));
    let mut bird = poll_fn(|task| tasks.collect(|| hatch.as_mut().poll(task))).await?;
    let seen = look(&mut bird);
    drop((tasks, bird));
    end_feed(hatching);
    Ok(seen)
}

/// Hatches the actor in place of one that couldn't be restored.
pub(super) async fn hatch_in_place<B: Bird>(
    args: &Bytes,
    hatching: &Hatching,
) -> anyhow::Result<(NewActor, Source)> {
    let args = decode_args::<B>(&hatching.entry.home, args).map_err(anyhow::Error::msg)?;
    end_feed(hatching);
    Ok((context::new(B::hatch(args, hatching).await?), Source::Hatch(None)))
}

/// An actor that is dropped, or that `restore` has only begun to build, may have opened the bird's feed.
fn end_feed(hatching: &Hatching) {
    Feeds::of(&hatching.entry.home).publishers.end(hatching.name(), false);
}

fn restore<B: Bird>(
    args: Arguments<'_>,
    snapshot: Encoded,
    hatching: &Hatching,
) -> Result<NewActor, String> {
    let Some(migration) = B::MIGRATION else {
        return Err("in this build, the species doesn't keep its state when it moves".to_owned());
    };
    Ok(context::new((migration.restore)(args.plane, args.bytes, snapshot, hatching)?))
}
