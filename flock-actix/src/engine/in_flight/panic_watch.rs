//! Tells whether a follower's repeated message has caused a crash, or was only interrupted by one.
//!
//! After a crash, all followers send their messages again. So a message that panics would be repeated until the bird
//! is grounded. Instead its follower ends, and the crash doesn't count towards the restart limit, because no user
//! made that call.
//!
//! The nest can attribute a panic to the message in the handler's first turn, and in its `ResponseActFuture`. In
//! another kind of future it can't, and the follower ends after its third `Crashed`.
//!
//! The panics of futures and timers that the handler has spawned count all the same.

use std::any::Any;
use std::cell::Cell;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::rc::Rc;

use actix::{Actor, ActorResponse, AtomicResponse, ResponseActFuture};

use crate::base::runtime::around;
use crate::engine::in_flight::crash_exemptions::{CrashExemption, CrashExemptions};

/// Watches the handler of one repeated message.
pub(crate) struct PanicWatch {
    crash_exemptions: CrashExemptions,
    /// Whether a panic in any turn of the handler is noticed.
    sees_all: Cell<bool>,
    has_panicked: Cell<bool>,
    /// Exempts any crash from the restart limit while a future runs that can't be watched.
    exemption: Cell<Option<CrashExemption>>,
}

impl PanicWatch {
    pub(crate) fn new(crash_exemptions: &CrashExemptions) -> Rc<Self> {
        let (sees_all, has_panicked, exemption) = Default::default();
        Rc::new(Self {
            crash_exemptions: crash_exemptions.share(),
            sees_all,
            has_panicked,
            exemption,
        })
    }

    /// Runs a turn of the handler. If it panics, calls `on_panic` and lets the panic go on.
    pub(crate) fn run<T>(&self, turn: impl FnOnce() -> T, on_panic: impl FnOnce()) -> T {
        let _exemption = self.crash_exemptions.begin();
        catch_unwind(AssertUnwindSafe(turn)).unwrap_or_else(|panic| {
            self.has_panicked.set(true);
            on_panic();
            resume_unwind(panic)
        })
    }

    /// Watches the later turns. `response` must be the handler's result, wrapped in an `Option`.
    #[cold]
    pub(crate) fn watch<B: Actor, R: 'static>(self: Rc<Self>, response: &mut dyn Any) {
        // actix keeps the futures of these two private.
        let is_hidden = response.is::<Option<AtomicResponse<B, R>>>()
            || response.is::<Option<ActorResponse<B, R>>>();
        self.exemption.set(is_hidden.then(|| self.crash_exemptions.begin()));
        if let Some(response) = response.downcast_mut::<Option<ResponseActFuture<B, R>>>() {
            self.sees_all.set(true);
            around::each_poll(response, move |poll, task| self.run(|| poll(task), || ()));
        }
    }

    /// Whether the handler has panicked. `None` if that can't be told.
    pub(crate) fn has_panicked(&self) -> Option<bool> {
        (self.has_panicked.get() || self.sees_all.get()).then_some(self.has_panicked.get())
    }
}
