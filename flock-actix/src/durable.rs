//! The engine of durable birds: their state is committed to a store before their answers leave.
//!
//! Two types lead into it from `supervision` and `bird`:
//!
//! - `door::Engine` stands between actix and one instance. Read that file first.
//! - `life::stored_bird::StoredBird` loads the row before each instance, and waits for its last commit.
//!
//! The way of a call, from the bird's mailbox to the store:
//!
//! - `calls`: admits a message, recognises the repeat of a keyed call, and holds the answer.
//! - `turns`: seals what one run of the bird's code has changed, or discards it. Only this folder's
//!   siblings can reach a *participant* of turns.
//! - `storage`: commits the changes of many birds together, and reads rows.
//!
//! Each feature has a folder with its API, its stored form, its participant and its runner:
//!
//! - `state`: the handles `Stored` and `StoredMap`. Their participants are in `turns`.
//! - `jobs`, `reminders`, `outbox`, `views`, `logs`, `inbox`, `transactions`, `unique_values`.
//! - `absence`: the users whom a bird expects. It keeps them as reminders.
//! - `patches`: an operator's changes to a state or an entry.
//!
//! `repair`, `inspector` and `monitor` use a feature only through its module `operators`.
//!
//! The rest:
//!
//! - `tasks`: what [`start`] gives each feature, so that it can start its own tasks.
//! - `format`: the record, the receipts and the column `wake_at`.
//! - `sleepers`: finds and wakes the birds that exist only in the store.
//! - `signals`: Flock's own messages to a bird. `bird_store`: what `delivery` asks of the storage.
//! - `handle`: what `Hatching` and feeds hold of an engine. `alarm`: the timer of reminders and jobs.
//! - `failing`: the work in a row that fails, as operators see it. `retry`: what its kinds share.
//! - `deaths`: pauses work that kills its process.
//! - `warnings`: risky patterns in a bird's code. `headroom`: birds that come near their limits.
//! - `strays`: the stored birds that no call reaches. `flags`: birds that operators must look at.

pub(crate) mod absence;
mod alarm;
mod bird_store;
pub(crate) mod calls;
pub(crate) mod deaths;
pub(crate) mod door;
pub(crate) mod failing;
pub(crate) mod flags;
pub(crate) mod format;
pub(crate) mod handle;
pub(crate) mod headroom;
pub(crate) mod inbox;
pub(crate) mod jobs;
pub(crate) mod life;
pub(crate) mod logs;
pub(crate) mod outbox;
pub(crate) mod patches;
pub(crate) mod reminders;
pub(crate) mod retry;
pub(crate) mod signals;
pub(crate) mod sleepers;
pub(crate) mod state;
pub(crate) mod storage;
pub(crate) mod strays;
mod tasks;
pub(crate) mod transactions;
mod turns;
pub(crate) mod unique_values;
pub(crate) mod views;
mod warnings;

use std::sync::Arc;

use crate::control::core_handle::Core;
use crate::delivery::DataPlane;
use crate::durable::storage::Storage;
use crate::durable::tasks::Tasks;
use crate::durable::views::upkeep::OwnViews;
use crate::runtime::threads::Executors;

/// Gives the nest its store, and starts the tasks of the storage and of each feature.
pub(crate) fn start(
    storage: &Arc<Storage>,
    plane: &Arc<DataPlane>,
    core: &Arc<Core>,
    threads: &Executors,
    views: OwnViews,
) {
    let tasks = Tasks { plane, core, storage, thread: threads.at(None) };
    // A single worker loads and commits for itself, and each saves two changes of thread. Among several
    // workers, one that is blocked must not hold up the others.
    storage.start(threads.at((threads.workers() == 1).then_some(0)), tasks.thread);
    views.start(tasks);
    flags::upkeep::start(tasks);
    jobs::start(tasks);
    inbox::start(tasks);
    sleepers::start(tasks);
    let _ = plane.store.set(Box::new(storage.clone()));
}
