//! The context of a `supervised` actor, which starts again when it has stopped itself.
//!
//! As under actix's `Supervisor`, the actor keeps its value, its `Addr` and both mailboxes, and loses its
//! futures and streams. So the instance goes on, and the other files see only an actor that pauses.

use std::rc::Rc;
use std::task::{Context as TaskContext, Poll, ready};

use actix::dev::ContextFut;
use actix::{AsyncContext, Context, SpawnHandle};
use flock_proto::Event;

use crate::engine::bird::Bird;
use crate::engine::bird::any_actor::Script;
use crate::engine::bird::shared::Shared;
use crate::engine::in_flight::mailbox_probe::MailboxProbe;
use crate::engine::supervision::context::{ActorContext, Pumping, Scripted, SharedFuture, Typed};
use crate::engine::supervision::own_messages::Progress;
use crate::engine::supervision::own_work::futures::FirstFuture;
use crate::engine::supervision::pauses::Pauses;
use crate::engine::supervision::pump::Pump;

/// How often an ending actor is started again for its last turn. A message to its `Addr` may stop it first.
const LAST_STARTS: u8 = 8;

pub(super) struct Supervised<B: Bird> {
    actor: Typed<B>,
    is_pump_suspended: bool,
    /// Empty until Flock begins to end the instance.
    scripts: Vec<SharedFuture<Scripted>>,
    pauses: Pauses,
    last_starts: u8,
    /// Whether the next stop ends the instance.
    is_final: bool,
}

impl<B: Bird> Supervised<B> {
    pub(super) fn new(actor: Typed<B>) -> Self {
        Self {
            actor,
            is_pump_suspended: false,
            scripts: Vec::new(),
            pauses: Pauses::default(),
            last_starts: 0,
            is_final: false,
        }
    }

    fn lacks_pump(&self) -> bool {
        !self.is_pump_suspended && self.actor.pump.as_ref().is_some_and(|pump| !pump.is_spawned())
    }

    /// Drops the actor's futures, and calls its `restarting`. The next poll calls `started`.
    fn reset(&mut self) {
        self.actor.pump.iter().for_each(|pump| pump.0.borrow().shared.set_up.begin_again());
        if let Some(restart) = B::RESTART {
            let future: &mut ContextFut<B, Context<B>> = &mut self.actor.future;
            restart(future);
        }
    }

    /// Makes a stopped actor run the scripts of its end. Returns `false` if it can't.
    ///
    /// actix gives access to an actor only after its `started` has run. But `started` may begin work that stops the
    /// actor again before the scripts run, such as a connection to a peer that is down. So `started` runs, and a
    /// reset then drops that work. During the reset, a blank context stands in for the actor's own, which thus
    /// remains started.
    fn start_for_last_turn(&mut self, task: &mut TaskContext<'_>) -> bool {
        self.last_starts += 1;
        if self.last_starts > LAST_STARTS || self.actor.poll(task).is_ready() {
            return false;
        }
        let started = std::mem::take(self.actor.future.ctx());
        self.reset();
        *self.actor.future.ctx() = started;
        self.scripts.iter().rev().for_each(|script| self.actor.future.ctx().wait(script.share()));
        true
    }
}

impl<B: Bird> ActorContext for Supervised<B> {
    fn poll(&mut self, task: &mut TaskContext<'_>) -> Poll<()> {
        loop {
            if self.is_final {
                return if self.is_paused() { Poll::Ready(()) } else { self.actor.poll(task) };
            }
            if self.is_paused() && !self.scripts.is_empty() {
                if !self.start_for_last_turn(task) {
                    self.is_final = true;
                    self.actor.pump.iter().for_each(|pump| end_unsaved(&pump.0.borrow()));
                    continue;
                }
                self.pauses.cancel();
            }
            if self.is_paused() {
                ready!(self.pauses.poll(task));
                self.actor
                    .pump
                    .iter()
                    .for_each(|pump| pump.0.borrow().shared.in_flight().resumed());
            }
            if self.lacks_pump() {
                self.actor.spawn_pump();
            }
            if self.actor.poll(task).is_ready() {
                if let Some(pump) = &self.actor.pump {
                    self.pauses.begin(&mut pump.0.borrow_mut(), task);
                }
                self.reset();
            } else if !self.lacks_pump() {
                // Otherwise the actor has cancelled a handle from before its restart, which actix has reused.
                return Poll::Pending;
            }
        }
    }

    fn has_stopped(&mut self) -> bool {
        self.is_final && self.actor.has_stopped()
    }

    fn stop(&mut self) {
        self.is_final = true;
        self.actor.stop();
    }

    fn spawn(&mut self, pump: Pump, shared: Rc<Shared>) {
        self.actor.spawn(pump, shared);
    }

    fn run_alone(&mut self, script: Script, shared: Rc<Shared>) {
        let script = SharedFuture::new(Scripted { script, shared });
        if !self.is_paused() {
            self.actor.future.ctx().wait(script.share());
        }
        self.scripts.push(script);
    }

    fn is_paused(&self) -> bool {
        self.pauses.is_on()
    }

    fn progress(&mut self) -> Progress {
        if self.is_paused() { Progress::Stopped } else { self.actor.progress() }
    }

    fn is_free(&mut self) -> bool {
        !self.is_paused() && self.actor.is_free()
    }

    fn has_own_messages(&mut self, probe: &MailboxProbe) -> bool {
        !self.is_paused() && self.actor.has_own_messages(probe)
    }

    fn count_own_messages(&mut self, probe: &MailboxProbe) -> usize {
        self.actor.count_own_messages(probe)
    }

    fn ask_for_first_future(&mut self, first: FirstFuture) {
        self.actor.ask_for_first_future(first);
    }

    fn cancel(&mut self, future: SpawnHandle) {
        self.actor.cancel(future);
    }

    fn suspend_pump(&mut self) {
        self.is_pump_suspended = true;
        self.actor.suspend_pump();
    }

    fn resume_pump(&mut self) {
        self.is_pump_suspended = false;
        // The next poll would spawn it, too, but that would look like a future of the actor.
        if !self.is_paused() && self.lacks_pump() {
            self.actor.spawn_pump();
        }
    }

    fn spawn_marker(&mut self) -> SpawnHandle {
        self.actor.spawn_marker()
    }

    fn is_address_held(&mut self) -> bool {
        self.actor.is_address_held()
    }
}

fn end_unsaved(Pumping { pump, shared }: &Pumping) {
    shared.engine.iter().for_each(|engine| engine.end_only_the_instance());
    let why = "it stopped itself again as soon as it was restarted".into();
    pump.entry.home.nest.event(Event::EndedUnsaved { bird: pump.entry.name.clone(), why });
}
