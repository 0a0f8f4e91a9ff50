//! Defers the `stopping` and `stopped` of an actor that moves with all its state. They would flush what the next
//! instance flushes again.
//!
//! The hooks are then owed to the snapshot. If no instance is ever restored from it, they run on an actor that is
//! restored only for them, and that never starts. That happens in two cases:
//!
//! - The bird is stopped on its way. The core then orders a hatch and an end together.
//! - Its nest leaves, and no other takes the bird over, as when all nests leave at once.

use std::sync::Arc;

use actix::{ActorContext, Context};
use bytes::Bytes;
use flock_proto::{EndWhy, Event, Suspension};

use crate::base::runtime::panics::caught;
use crate::base::runtime::task_set::TaskSet;
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::ending::Ending;
use crate::cluster::delivery::orders::InstanceEnd;
use crate::cluster::delivery::shutdown::LeftBehind;
use crate::engine::bird::migrate::Encoded;
use crate::engine::bird::{Bird, Hatching};
use crate::engine::supervision::bird_task::Restarter;
use crate::engine::supervision::hatch::hatching;
use crate::engine::supervision::history::History;
use crate::engine::supervision::own_work::scope::await_last_tasks;

/// Gets the bird's arguments and its snapshot.
pub(super) type RunStopHooks =
    fn(&Arc<DataPlane>, &Bytes, Encoded, &Hatching) -> Result<(), String>;

/// `None` unless the species defers its hooks.
pub(super) const fn of<B: Bird>() -> Option<RunStopHooks> {
    match &B::MIGRATION {
        Some(migration) if migration.carries_all && !B::DURABLE => Some(run::<B>),
        _ => None,
    }
}

fn run<B: Bird>(
    plane: &Arc<DataPlane>,
    args: &Bytes,
    snapshot: Encoded,
    hatching: &Hatching,
) -> Result<(), String> {
    let Some(migration) = B::MIGRATION else { return Ok(()) };
    let mut bird = (migration.restore)(plane, args, snapshot, hatching)?;
    caught(move || {
        let mut ctx = Context::new();
        ctx.stop();
        bird.stopping(&mut ctx);
        bird.stopped(&mut ctx);
    })
}

impl Restarter {
    /// Whether an instance that ends in this way, and has its snapshot, skips its hooks.
    pub(super) fn defers_stop_hooks(&self, end: &InstanceEnd, why: Ending) -> bool {
        let may_go_on = match (end, why) {
            (InstanceEnd::Departed(Suspension::Move | Suspension::Heal, _), Ending::Move) => true,
            // No other nest can take the bird yet, but there is one.
            (InstanceEnd::Departed(Suspension::LastNest, _), Ending::Shutdown) => {
                !self.plane().is_last_nest() && !self.plane().is_closed()
            }
            _ => false,
        };
        may_go_on && self.blueprint.run_stop_hooks.is_some()
    }

    /// Runs the hooks that are owed to a kept snapshot, if the bird ends for good. Returns the end without a state that
    /// its hooks have flushed.
    pub(super) fn settle_stop_hooks(&mut self, end: InstanceEnd) -> InstanceEnd {
        let end = match end {
            _ if self.blueprint.run_stop_hooks.is_none() => return end,
            InstanceEnd::Stopped(why @ EndWhy::Stopped, _) => InstanceEnd::Stopped(why, None),
            InstanceEnd::Departed(why @ Suspension::Stopped, _) => InstanceEnd::Departed(why, None),
            end => return end,
        };
        self.run_stop_hooks(Ending::Stop);
        end
    }

    /// Call this before the bird's end is reported, and [`Self::flush_if_left_behind`] afterwards.
    pub(super) fn watch_leave(&self) -> Option<LeftBehind> {
        let owes_hooks = self.blueprint.run_stop_hooks.is_some()
            && self.rare.as_ref().is_some_and(|rare| rare.snapshot.is_some());
        (owes_hooks && self.flock.parts().leave.has_begun())
            .then(|| self.plane().shutdown.watch_left_behind())
    }

    pub(super) async fn flush_if_left_behind(&mut self, mut left_behind: LeftBehind) {
        let names = left_behind.wait_for(Option::is_some).await.map(|names| names.clone());
        if names.is_ok_and(|names| names.is_some_and(|names| names.contains(self.name()))) {
            self.run_stop_hooks(Ending::Shutdown);
        }
    }

    fn run_stop_hooks(&mut self, why: Ending) {
        let snapshot = self.rare.as_mut().and_then(|rare| rare.snapshot.take());
        let snapshot = snapshot.filter(|state| !History::is_placeholder(state));
        let Some((run, snapshot)) = self.blueprint.run_stop_hooks.zip(snapshot) else {
            return;
        };
        let hatching = hatching(self, None);
        let run = || run(self.plane(), &self.args, History::encoded(&snapshot), &hatching);
        let mut tasks = TaskSet::default();
        let stopped = tasks.collect(|| why.during(|| self.running().run(run)));
        await_last_tasks(tasks, self.entry(), self.blueprint.is_scoped);
        if let Err(why) = stopped {
            let why = format!("its `stopped` couldn't run: {why}");
            self.plane().nest.event(Event::EndedUnsaved { bird: self.name().clone(), why });
        }
    }
}
