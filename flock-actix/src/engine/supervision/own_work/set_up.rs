//! The tasks and children of an instance's `hatch` and `started`.
//!
//! Most belong to the instance. But an `ArbiterService` or a library's connection is a task, too, and other birds go on
//! using it. Tasks look alike, so this module goes by what distinguishes a shared one: it starts only once on a thread.
//! A task is surely the instance's own if all of these hold:
//!
//! - Other instances of the species have spawned as many on this thread: see [`is_usual`].
//! - The task was spawned before the first `.await` that had to wait. A library spawns its task once it has connected.
//! - No other bird has woken it, or this isn't the species' first instance with tasks on this thread. A task takes along
//!   those that it spawns itself, so the first instance's child may hold a service.
//!
//! `set_up_task` judges the others by who wakes them.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::mem::take;
use std::panic::resume_unwind;
use std::rc::Rc;
use std::sync::Arc;

use flock_proto::SpeciesId;

use crate::base::runtime::task_set::collect_apart;
use crate::cluster::delivery::bird_entry::BirdEntry;
use crate::engine::supervision::own_work::set_up_task::{Owner, SetUpTask};

thread_local! {
    /// For each species and each number of tasks, how many instances have spawned that many without waiting.
    static INSTANCES: RefCell<BTreeMap<(SpeciesId, usize), u8>> = RefCell::default();
    /// How many instances have spawned any.
    static OWNERS: Cell<u64> = const { Cell::new(0) };
}

/// No species is expected to start this many different services.
const MANY_INSTANCES: u8 = 8;

/// Whether a set-up with this many tasks has started nothing that later ones would find running.
fn is_usual(species: SpeciesId, tasks: usize) -> bool {
    INSTANCES.with_borrow(|instances| {
        let is_least = instances.range((species, 0)..(species, tasks)).next().is_none();
        instances[&(species, tasks)] >= if is_least { 2 } else { MANY_INSTANCES }
    })
}

/// If this is dropped, as after a failed hatch, the tasks end unless they may be shared.
pub(in crate::engine::supervision) struct SetUpTasks {
    /// `None` until the first task.
    spawned: Option<Box<Spawned>>,
    /// The hash of the bird's name.
    bird: u64,
    is_scoped: bool,
    has_waited: bool,
}

struct Spawned {
    owner: Owner,
    /// The tasks that were spawned without waiting, and the others.
    early: Vec<Rc<SetUpTask>>,
    late: Vec<Rc<SetUpTask>>,
    /// Set once the early tasks are counted.
    species: Option<SpeciesId>,
    is_first: bool,
}

impl Spawned {
    fn new(bird: u64) -> Box<Self> {
        let owner = Owner { bird, instance: OWNERS.replace(OWNERS.get() + 1) };
        Box::new(Self {
            owner,
            early: Vec::new(),
            late: Vec::new(),
            species: None,
            is_first: false,
        })
    }
}

impl SetUpTasks {
    pub(in crate::engine::supervision) const fn new(bird: u64, is_scoped: bool) -> Self {
        Self { spawned: None, bird, is_scoped, has_waited: false }
    }

    pub(in crate::engine::supervision) const fn take(&mut self) -> Self {
        Self { spawned: self.spawned.take(), ..*self }
    }

    pub(super) const fn is_scoped(&self) -> bool {
        self.is_scoped
    }

    /// Collects the tasks that `run` spawns.
    pub(in crate::engine::supervision) fn collect<R>(&mut self, run: impl FnOnce() -> R) -> R {
        let (result, sets) = collect_apart(run);
        for set in sets {
            let spawned = self.spawned.get_or_insert_with(|| Spawned::new(self.bird));
            let Spawned { owner, early, late, .. } = &mut **spawned;
            // A supervised actor spawns its tasks again with each restart.
            late.retain(|task| !task.is_finished());
            let tasks = if self.has_waited { late } else { early };
            tasks.push(SetUpTask::start(set, *owner));
        }
        result.unwrap_or_else(|panic| resume_unwind(panic))
    }

    /// Call this after each poll of `hatch`.
    pub(in crate::engine::supervision) const fn note_await(&mut self) {
        self.has_waited = true;
    }

    /// Like [`Self::collect`], for the poll that runs the actor's `started` for the first time.
    pub(super) fn collect_started<R>(&mut self, species: SpeciesId, run: impl FnOnce() -> R) -> R {
        self.has_waited = false;
        let result = self.collect(run);
        self.has_waited = true;
        INSTANCES.with_borrow_mut(|instances| {
            let tasks = self.spawned.as_mut().map_or(0, |spawned| {
                spawned.species = Some(species);
                spawned.is_first =
                    instances.range((species, 1)..=(species, usize::MAX)).next().is_none();
                spawned.early.len()
            });
            let count = instances.entry((species, tasks)).or_default();
            *count = count.saturating_add(1);
        });
        result
    }

    /// Each task, and whether it is surely the instance's own.
    fn tasks(&self) -> impl Iterator<Item = (&Rc<SetUpTask>, bool)> {
        self.spawned.iter().flat_map(move |spawned| {
            let is_usual = spawned.species.is_some_and(|it| is_usual(it, spawned.early.len()));
            let is_own =
                move |task: &SetUpTask| is_usual && !(spawned.is_first && task.is_shared());
            let early =
                spawned.early.iter().map(move |task| (task, self.is_scoped || is_own(task)));
            early.chain(spawned.late.iter().map(move |task| (task, self.is_scoped)))
        })
    }

    /// The instance's own tasks to which it has sent nothing. They have no work, but may hold its address.
    fn unused(&self) -> impl Iterator<Item = &Rc<SetUpTask>> {
        self.tasks().filter_map(|(task, is_own)| (is_own && task.is_unused()).then_some(task))
    }

    pub(super) fn has_unused(&self) -> bool {
        self.unused().next().is_some()
    }

    pub(super) fn abort_unused(&self) {
        self.unused().for_each(|task| task.abort());
    }

    pub(super) fn run_ready(&self) {
        self.all().for_each(|task| _ = task.run_ready());
    }

    fn all(&self) -> impl Iterator<Item = &Rc<SetUpTask>> {
        self.spawned.iter().flat_map(|spawned| spawned.early.iter().chain(&spawned.late))
    }

    pub(super) fn abort(&mut self) {
        self.all().for_each(|task| task.abort());
        self.detach();
    }

    pub(super) fn detach(&mut self) {
        drop(take(&mut self.spawned));
    }

    /// Drops the actor, and ends the tasks once they have handled what it has sent them.
    pub(super) fn end(&mut self, entry: &Arc<BirdEntry>, drop_actor: impl FnOnce()) {
        self.all().for_each(|task| task.expect_release());
        drop_actor();
        self.tasks().for_each(|(task, is_own)| task.clone().end(entry, is_own));
        self.detach();
    }
}

impl Drop for SetUpTasks {
    fn drop(&mut self) {
        if self.is_scoped {
            self.abort();
        }
        self.all().for_each(|task| task.end_unless_used());
    }
}
