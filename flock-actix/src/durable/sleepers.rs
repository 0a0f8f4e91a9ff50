//! The durable birds that are asleep. They exist only in the store, and cost the nests no memory.
//!
//! - `due`: wakes the birds whose rows are due. `search`: one part of the index in which it looks.
//! - `lull`: lets an idle nest skip most of those looks.
//! - `failing`: finds the work that fails, for operators. `sample`: the rows that it reads.
//! - `backlog`: counts the jobs that wait for a slot.
//! - `paused`: wakes the birds that a paused type of job would hide.
//! - `suspects`: wakes the birds whose pauses after a death have ended.
//! - `unwoken`: the birds whose wake-ups fail.
//! - `residents`: starts the birds without an idle time again after all nests were down.
//! - `scheduled`: starts the birds that follow declared schedules.
//! - `strays`: finds the stored birds that no nest runs, and takes over those of a former name.
//! - `share`: which nest looks after which birds.
//! - `pace`: limits the wake-ups, so that callers go first.
//! - `operators`: finds the birds to which a remedy may apply.

mod backlog;
pub(super) mod due;
mod failing;
mod lull;
pub(crate) mod operators;
mod pace;
mod paused;
mod residents;
mod sample;
mod scheduled;
pub(super) mod search;
mod share;
mod strays;
mod suspects;
mod unwoken;

use std::sync::Arc;

use crate::durable::sleepers::lull::Lull;
use crate::durable::sleepers::pace::Pace;
use crate::durable::storage::spot_checks;
use crate::durable::tasks::Tasks;

/// Starts the tasks that wake birds. They end when the nest shuts down.
pub(super) fn start(Tasks { plane, core, storage, thread }: Tasks<'_>) {
    let pace = Arc::new(Pace::new(plane.clone(), storage.clone()));
    thread.spawn(failing::keep_searching(pace.clone()));
    thread.spawn(strays::keep_looking(plane.clone(), core.clone(), storage.clone()));
    thread.spawn(core.clone().until_closed(spot_checks::keep_checking(storage.clone())));
    if storage.is_work_paused {
        return;
    }
    thread.spawn(due::wake_when_due(pace.clone(), Lull::new(pace.clone(), core.clone())));
    thread.spawn(core.clone().until_closed(suspects::wake_after_pauses(pace.clone())));
    for species in plane.all_species().filter(|species| species.rules.durable) {
        if !species.schedules.is_empty() {
            thread.spawn(scheduled::keep_running(plane.clone(), species.name));
        }
        if storage.jobs.kinds_of(species.name).len() > 1 {
            thread.spawn(paused::follow_pauses(pace.clone(), species.name));
        }
        if species.rules.idle_after.is_none() {
            thread.spawn(residents::keep_running(pace.clone(), core.clone(), species.name));
        }
    }
}
