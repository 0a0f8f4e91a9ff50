//! What the handlers and the tasks of one instance share.

use std::cell::Cell;
use std::rc::Rc;

use actix::SpawnHandle;

use crate::base::runtime::time_slice::TimeSlice;
use crate::engine::durability::Engine;
use crate::engine::in_flight::{InFlight, LazyInFlight};

pub(crate) struct Shared {
    pub(crate) lazy: LazyInFlight,
    /// Set if the bird is durable.
    pub(crate) engine: Option<Box<Engine>>,
    pub(crate) set_up: SetUp,
    pub(crate) work_check: Cell<WorkCheck>,
    pub(crate) time_slice: TimeSlice,
}

/// The idle timer's question whether the actor has work of its own. The timer runs within the actor, but only the
/// bird's task can answer, between two polls.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum WorkCheck {
    #[default]
    NotAsked,
    Asked,
    HasWork,
    HasNone,
}

/// The handles of the futures that the actor's `started` has spawned, and that of the pump.
#[derive(Default)]
pub(crate) struct SetUp {
    pub(crate) pump: Cell<SpawnHandle>,
    /// No later handle belongs to the set-up. It is the default until `started` and its `ctx.wait`s have finished.
    pub(crate) last: Cell<SpawnHandle>,
    /// Set after the poll in which they have finished. Only then does the pump take messages.
    pub(crate) is_over: Cell<bool>,
    /// Whether anybody held the actor's `Addr` at that time.
    pub(crate) has_shared_address: Cell<bool>,
}

impl SetUp {
    pub(crate) fn has_finished(&self) -> bool {
        self.last.get() != SpawnHandle::default()
    }

    /// For a supervised actor, whose `started` runs again.
    pub(crate) fn begin_again(&self) {
        self.last.take();
        self.is_over.set(false);
    }

    pub(crate) fn contains(&self, handle: SpawnHandle) -> bool {
        handle.into_usize() <= self.last.get().into_usize()
    }
}

impl Shared {
    pub(crate) fn new(engine: Option<Box<Engine>>) -> Rc<Self> {
        let lazy =
            engine.as_ref().map(|engine| engine.in_flight().clone().into()).unwrap_or_default();
        Rc::new(Self {
            lazy,
            engine,
            set_up: SetUp::default(),
            work_check: Cell::default(),
            time_slice: TimeSlice::default(),
        })
    }

    /// How many calls are in progress.
    #[inline]
    pub(crate) fn open_calls(&self) -> u32 {
        self.lazy.get().map_or(0, |in_flight| in_flight.calls())
    }

    pub(crate) fn in_flight(&self) -> &Rc<InFlight> {
        self.lazy.get_or_init(Rc::default)
    }

    /// How many futures the actor has spawned between its set-up and the handle `latest`.
    pub(crate) fn spawned_since_set_up(&self, latest: SpawnHandle) -> usize {
        let others = self.set_up.last.get().into_usize() + self.in_flight().markers.get();
        latest.into_usize().abs_diff(others)
    }

    /// Whether the bird must stay awake.
    pub(crate) fn has_work(&self) -> bool {
        self.lazy.get().is_some_and(|in_flight| in_flight.has_work())
            || self.engine.as_ref().is_some_and(|engine| engine.has_work())
    }
}
