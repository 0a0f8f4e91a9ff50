//! The tasks that an instance has spawned, and the actors that it has started.
//!
//! | end | set-up | work |
//! |---|---|---|
//! | a stop | goes on, as under actix | goes on |
//! | any other | ends | goes on |
//! | any end of a `scoped` bird | is aborted | is aborted, but its last tasks get the drain timeout unless it has crashed |

use std::future::poll_fn;
use std::mem::take;
use std::sync::Arc;
use std::task::{Context, Poll};

use flock_proto::SpeciesId;
use tokio::time::timeout;

use crate::base::runtime::task_set::TaskSet;
use crate::base::runtime::tasks::detach;
use crate::cluster::delivery::bird_entry::BirdEntry;
use crate::cluster::delivery::ending::Ending;
use crate::cluster::delivery::shutdown::LeaveDelay;
use crate::engine::supervision::own_work::set_up::SetUpTasks;

pub(in crate::engine::supervision) struct Scope {
    entry: Arc<BirdEntry>,
    set_up: SetUpTasks,
    work: TaskSet,
    /// The work that has had its time. The hooks of the instance's end may still need its children.
    overdue: TaskSet,
    /// `None` until the instance ends in order.
    ending: Option<Ending>,
    has_started: bool,
}

impl Scope {
    /// `set_up` has the tasks of the hatch.
    pub(in crate::engine::supervision) fn new(entry: Arc<BirdEntry>, set_up: SetUpTasks) -> Self {
        let (work, overdue) = Default::default();
        Self { entry, set_up, work, overdue, ending: None, has_started: false }
    }

    pub(in crate::engine::supervision) fn entry(&self) -> &BirdEntry {
        &self.entry
    }

    /// `poll` must not panic.
    #[inline]
    pub(in crate::engine::supervision) fn collect_work<R>(
        &mut self,
        poll: impl FnOnce() -> R,
    ) -> R {
        self.work.collect(poll)
    }

    pub(in crate::engine::supervision) fn collect_set_up<R>(
        &mut self,
        species: SpeciesId,
        poll: impl FnOnce() -> R,
    ) -> R {
        if std::mem::replace(&mut self.has_started, true) {
            self.set_up.collect(poll)
        } else {
            self.set_up.collect_started(species, poll)
        }
    }

    /// Ready when the tasks that are work have finished.
    pub(super) fn poll_work(&self, task: &Context<'_>) -> Poll<()> {
        self.work.poll_finished(task)
    }

    pub(super) const fn set_up(&self) -> &SetUpTasks {
        &self.set_up
    }

    /// Stops waiting for the work so far, if that has had its time. That of a `scoped` bird always ends with the instance,
    /// because another may begin at once.
    pub(in crate::engine::supervision) fn give_up_work(&mut self, has_waited: bool) {
        if has_waited || self.set_up.is_scoped() {
            self.overdue = take(&mut self.work);
        }
    }

    /// Lets the children handle the messages that they can handle without waiting.
    pub(in crate::engine::supervision) fn run_ready(&self) {
        self.set_up.run_ready();
        self.overdue.run_ready();
        self.work.run_ready();
    }

    /// The first reason counts.
    pub(in crate::engine::supervision) fn note_ending(&mut self, why: Ending) {
        self.ending.get_or_insert(why);
    }

    /// Ends the scope together with its actor.
    pub(in crate::engine::supervision) fn end(&mut self, drop_actor: impl FnOnce()) {
        let is_scoped = self.set_up.is_scoped();
        let is_shut_down = self.entry.home.is_closed();
        if self.ending.is_some()
            && !is_shut_down
            && (is_scoped || self.ending != Some(Ending::Stop))
        {
            self.run_ready();
            await_last_tasks(take(&mut self.work), &self.entry, is_scoped);
        }
        if is_scoped {
            // actix runs the `stopped` of a dropped child only while its parent still holds its address.
            self.set_up.abort();
            self.overdue.abort();
            self.work.abort();
            drop_actor();
        } else if self.ending == Some(Ending::Stop) || is_shut_down {
            self.set_up.detach();
            drop_actor();
        } else {
            self.set_up.end(&self.entry, drop_actor);
        }
    }
}

/// Makes a leave wait for the tasks that an actor has begun last, such as the answer to the call that has stopped it, and
/// a task from `stopped`. Those of a `scoped` bird are aborted if they take too long.
pub(in crate::engine::supervision) fn await_last_tasks(
    mut tasks: TaskSet,
    entry: &Arc<BirdEntry>,
    is_scoped: bool,
) {
    if tasks.run_ready() {
        return;
    }
    let (entry, delay) = (entry.clone(), LeaveDelay::new(&entry.home));
    detach(async move {
        let finished = poll_fn(|task| tasks.poll_finished(task));
        let is_overdue = timeout(entry.home.settings.drain_timeout, finished).await.is_err();
        if is_scoped {
            tasks.abort();
        }
        if is_overdue && (is_scoped || entry.home.shutdown.work_limit().is_some()) {
            entry.lose_work("has ended, and its last tasks took longer than `drain_timeout`");
        }
        drop(delay);
    });
}
