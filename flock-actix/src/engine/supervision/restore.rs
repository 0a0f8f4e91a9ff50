//! What becomes of a snapshot that `Migrate::restore` has refused.
//!
//! If it only lacks new fields, these come from one `hatch`. Otherwise the attempt counts as a failed hatch, and the
//! bird's task keeps the snapshot for the next one. It goes along in a move, so a build that reads it resumes the bird.

use flock_proto::{BirdState, Event, Input};

use crate::cluster::delivery::orders::InstanceEnd;
use crate::engine::bird::{Bird, Hatching};
use crate::engine::supervision::bird_task::Restarter;
use crate::engine::supervision::blueprint::{Arguments, HatchFuture, hatch_in_place, look_at_new};
use crate::engine::supervision::context;
use crate::engine::supervision::history::{History, Source};

/// `why` is the error of the first attempt to restore the bird.
pub(super) fn recover<B: Bird>(
    args: Arguments<'_>,
    snapshot: BirdState,
    why: String,
    hatching: Hatching,
) -> Result<HatchFuture, String> {
    let Some(migration) = B::MIGRATION else { return Err(why) };
    let (plane, args) = (args.plane.clone(), args.bytes.clone());
    Ok(Box::pin(async move {
        let state = History::encoded(&snapshot);
        let restored = match (migration.lacks_field)(&plane, &state) {
            Ok(true) => {
                let fill = |new: &mut B| (migration.fill)(&plane, &state, new);
                let filled = look_at_new(&args, &hatching, fill).await;
                filled
                    .map_err(|error| error.context("the `hatch` for its new fields has failed"))?
                    .and_then(|filled| (migration.restore)(&plane, &args, filled, &hatching))
            }
            Ok(false) => Err(why),
            Err(rename) => Err(rename),
        };
        match restored {
            Ok(bird) => Ok((context::new(bird), Source::Snapshot(snapshot))),
            Err(why) if B::DISCARDS_UNREADABLE_SNAPSHOTS => {
                let hatched = hatch_in_place::<B>(&args, &hatching).await?;
                plane.nest.event(Event::StateLost { bird: hatching.name().clone(), why });
                Ok(hatched)
            }
            Err(why) => Err(anyhow::Error::msg(why)),
        }
    }))
}

/// Turns any failure of a hatch from a snapshot into one after which the bird tries again.
pub(super) fn keep_snapshot(end: InstanceEnd) -> InstanceEnd {
    match end {
        InstanceEnd::Crashed(why) | InstanceEnd::NotHatched(why) => {
            InstanceEnd::NotHatched(format!(
                "its snapshot is kept, but can't be restored: {why}; if the bird's fields have changed, \
                 roll back, or deploy a build that can read the old ones"
            ))
        }
        end => end,
    }
}

impl Restarter {
    /// The snapshot from which the next instance is restored. It stays here until that instance exists.
    pub(super) fn snapshot_to_restore(&mut self) -> Option<BirdState> {
        let kept = &mut self.rare.as_mut()?.snapshot;
        let why = if self.blueprint.standby.is_none() {
            "in this build, the species doesn't keep its state when it moves"
        } else if kept.as_ref().is_some_and(History::is_placeholder) {
            "another instance may have outdated its state"
        } else {
            return kept.clone();
        };
        kept.take()?;
        self.plane().nest.event(Event::StateLost { bird: self.name().clone(), why: why.into() });
        None
    }

    /// Gives the kept snapshot to a bird that goes on elsewhere.
    pub(super) fn with_kept_snapshot(&self, end: InstanceEnd) -> InstanceEnd {
        let kept = || self.rare.as_ref()?.snapshot.clone();
        match end {
            InstanceEnd::Departed(why, None) => InstanceEnd::Departed(why, kept()),
            InstanceEnd::Stopped(why, None) => InstanceEnd::Stopped(why, kept()),
            end => end,
        }
    }

    /// Lets the standby nest hold the kept snapshot, because there is no instance to take a checkpoint.
    pub(super) fn checkpoint_kept_snapshot(&self) {
        // The core assumes that a checkpoint includes the states that it has passed on for merging.
        let rare = self.rare.as_ref().filter(|rare| rare.merges.is_empty());
        if let Some(snapshot) = rare.and_then(|rare| rare.snapshot.clone())
            && let Some(checkpoints) = &self.checkpoints
        {
            let (name, fence) = (self.name().clone(), self.commands.fence());
            let (number, snapshot) = (checkpoints.begin(), Some(snapshot));
            self.plane().nest.submit(Input::Checkpoint { name, fence, number, snapshot });
        }
    }
}
