//! Keeps a bird in memory from going on with a state that another instance may have outdated.
//!
//! An instance without `Migrate` ends when the core reports a rival. After a heal it pauses until the core can tell.
//!
//! If the species `rehatches`, an instance ends after each heal, and when its process was frozen. If it also implements
//! `Migrate`, its snapshots need the same care:
//!
//! - An outdated instance hands over a placeholder instead of its snapshot. So the next nest learns of that instance,
//!   even if it has a valid snapshot from another one.
//! - A snapshot is restored only if it is no placeholder, and if no other state came with it.
//! - A state that arrives later ends the running instance, and is dropped.

use std::task::{Context, Poll, ready};

use flock_proto::Event;

use crate::cluster::delivery::bird_entry::BirdPhase;
use crate::cluster::delivery::ending::Ending;
use crate::cluster::delivery::epoch::Loss;
use crate::engine::supervision::bird_task::Restarter;
use crate::engine::supervision::heal_wait::RivalWait;
use crate::engine::supervision::history::History;

impl Restarter {
    /// Whether an outdated instance ends in order, and the next one comes from `hatch`.
    pub(super) const fn begins_anew(&self) -> bool {
        !self.blueprint.is_durable && !self.blueprint.merges()
    }

    /// Pending while the instance must not run, because it may have a rival. Ready with `true` if it must end.
    pub(super) fn poll_rival(&mut self, task: &mut Context<'_>) -> Poll<bool> {
        if self.entry().take_suspicion() {
            let wait = RivalWait::new(self.flock.parts().core.clone(), self.entry().clone());
            self.rare().rival_wait = Some(Box::new(wait));
        }
        let Some(wait) = self.rare.as_mut().and_then(|rare| rare.rival_wait.as_mut()) else {
            return Poll::Ready(false);
        };
        let has_rival = ready!(wait.poll(task));
        self.rare().rival_wait = None;
        if has_rival {
            return Poll::Ready(true);
        }
        // The bird's task must first fetch the commands that have arrived.
        task.waker().wake_by_ref();
        Poll::Pending
    }

    /// Whether an instance that ends for this reason must not pass on its snapshot.
    pub(super) fn outdates_snapshot(&self, why: Ending) -> bool {
        self.blueprint.rehatches && matches!(why, Ending::Superseded | Ending::NoQuorum)
    }

    /// Drops the states that have come with the bird, unless there is only one, from an orderly move.
    pub(super) fn drop_outdated_states(&mut self) {
        let Some(rare) = &self.rare else { return };
        if !rare.merges.is_empty() || rare.snapshot.as_ref().is_some_and(History::is_placeholder) {
            self.drop_states();
        }
    }

    /// Prepares the next hatch after an instance or a hatch was outdated.
    pub(super) fn note_superseded(&mut self) {
        self.entry().with(|state| state.enter(BirdPhase::Hatching));
        self.drop_states();
    }

    fn drop_states(&mut self) {
        let rare = self.rare();
        rare.snapshot = None;
        rare.merges.clear();
        rare.restarts_for = Some(Loss::Superseded);
        if !std::mem::replace(&mut rare.is_superseded, true) {
            self.plane().nest.event(Event::Superseded(self.name().clone()));
        }
    }
}
