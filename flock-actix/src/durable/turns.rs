//! The turns of one instance of a durable bird. A turn is one synchronous run of the bird's code, and it is atomic.
//! When it ends, either all its changes are sealed, which makes them the bird's next version, or all are discarded.
//!
//! - `machine`: the phases of an instance, and the one way to end a turn.
//! - `participant`: the interface of all that a turn can change. `parts`: their list.
//! - `state`, `maps`, `receipts`, `events`, `row`, `copies`: the participants that have no folder of their
//!   own. `entries`: one map with its types. `unknown_fields`: what another build has stored in them.
//! - `casts`: holds the bird's casts until their turn is committed.
//! - `held`: a turn that a transaction keeps open.
//! - `discards`: which turns have seen changes that were discarded.
//! - `transient_refusal`: whether a method's `Err` follows from a temporary refusal, so that a retry may succeed.
//!
//! [`Turns`] shares the machine among the handles on the bird's thread. It hands versions and answers
//! to the [`Gate`] when the bird's task yields, so that a `ctx.stop()` commits with its turn.

mod casts;
mod copies;
mod discards;
pub(crate) mod entries;
pub(crate) mod events;
mod held;
pub(crate) mod machine;
pub(crate) mod maps;
pub(crate) mod participant;
mod parts;
pub(crate) mod receipts;
mod row;
pub(crate) mod state;
#[cfg(all(test, feature = "testing"))]
mod tests;
mod transient_refusal;
pub(crate) mod unknown_fields;

use std::cell::{Cell, OnceCell, Ref, RefCell, RefMut};
use std::rc::Rc;
use std::sync::Arc;
use std::task::Waker;

use crate::base::error::{CallError, RequestError};
use crate::base::runtime::panics::caught;
use crate::cluster::delivery::bird_entry::BirdEntry;
use crate::durable::reminders::stored::PendingChange;
use crate::durable::storage::gate::{Gate, HeldAnswer, Release, Urgency};
use crate::durable::turns::machine::{End, Halt, Machine, Outcome, Output};
pub(crate) use crate::durable::turns::participant::Committed;
use crate::durable::turns::participant::Turn;
use crate::durable::turns::parts::Participants;
use crate::durable::turns::transient_refusal::TransientRefusal;
use crate::durable::warnings;
use crate::engine::calls::deferred_casts::BirdQueue;

pub(crate) struct Turns {
    gate: Arc<Gate>,
    machine: RefCell<Machine>,
    is_polled: Cell<bool>,
    stop: Cell<Stop>,
    waiting: RefCell<Option<Box<Waiting>>>,
    transient_refusal: TransientRefusal,
    /// Set by the first message that may have to wait.
    bird_queue: OnceCell<BirdQueue>,
}

/// What waits until a transaction releases the open turn.
#[derive(Default)]
struct Waiting {
    tasks: Vec<Waker>,
    changes: Vec<PendingChange>,
}

/// What it means if the actor stops now.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Stop {
    EndsBird,
    /// The bird moves, sleeps or is stopped from outside.
    EndsInstance,
    /// A method has stopped the actor, and its turn was undone.
    IsUndone,
}

thread_local! {
    /// The turns of the bird whose code is running. `Hatching` can't hold them, as it is `Send`.
    static CURRENT: RefCell<Option<Rc<Turns>>> = const { RefCell::new(None) };
}

impl Turns {
    /// Begins with the turn of `hatch`, which lasts until the actor's `started` has returned.
    pub(crate) fn new(gate: Arc<Gate>, bird: Committed) -> Rc<Self> {
        let machine = RefCell::new(Machine::new(bird));
        let stop = Cell::new(Stop::EndsBird);
        Rc::new(Self {
            gate,
            machine,
            is_polled: Cell::new(false),
            stop,
            waiting: RefCell::default(),
            transient_refusal: TransientRefusal::default(),
            bird_queue: OnceCell::new(),
        })
    }

    pub(crate) fn current() -> Option<Rc<Self>> {
        // A message may be sent while its thread ends.
        CURRENT.try_with(|current| current.borrow().clone()).ok()?
    }

    pub(crate) const fn gate(&self) -> &Arc<Gate> {
        &self.gate
    }

    #[inline]
    pub(crate) fn machine(&self) -> Ref<'_, Machine> {
        self.machine.borrow()
    }

    /// The participants, for reading and for what needs no commit.
    #[inline]
    pub(crate) fn parts(&self) -> RefMut<'_, Participants> {
        RefMut::map(self.machine.borrow_mut(), |machine| &mut machine.parts)
    }

    #[inline]
    pub(crate) fn version(&self) -> u64 {
        self.machine().version()
    }

    #[inline]
    pub(crate) fn is_committed(&self) -> bool {
        self.version() == self.gate.last_committed() && !self.machine().is_guarded()
    }

    #[inline]
    pub(crate) fn is_halted(&self) -> bool {
        self.machine().is_halted()
    }

    pub(crate) fn change<R>(&self, change: impl FnOnce(&mut Participants, Turn<'_>) -> R) -> R {
        if !self.is_polled.get() && self.machine().is_held() {
            self.on_change_while_held();
        }
        self.expect_end();
        self.machine.borrow_mut().change(&self.gate, change)
    }

    /// Call this when Flock refuses the bird's code something that a later turn may get. For example, the bird's
    /// outbox is full for now.
    pub(crate) fn note_transient_refusal(&self) {
        self.transient_refusal.note(self.machine().discards.turn());
    }

    /// Whether the method that has just returned has met such a refusal.
    #[inline]
    pub(crate) fn take_transient_refusal(&self) -> bool {
        self.transient_refusal.take(|| self.machine().discards.turn())
    }

    /// Resolves when the open turn and all earlier ones are committed.
    pub(crate) fn committed(&self) -> impl Future<Output = Result<(), CallError>> + Send + use<> {
        let (held, committed) = HeldAnswer::waiter(self.gate.last_committed(), 0);
        if self.machine().is_hatching() {
            let reason = "nothing is committed until `hatch` has returned".into();
            (held.release)(Err(CallError::NotStored { reason }));
        } else {
            self.expect_end();
            self.machine.borrow_mut().await_open_turn(held);
        }
        committed
    }

    /// Makes sure that the open turn will be ended. A separate task that shares the state can change it between two
    /// polls of the bird, and then the bird's own task must be woken.
    fn expect_end(&self) {
        if !self.is_polled.get() && !self.machine().is_dirty() {
            self.gate.wake_task();
        }
    }

    /// Holds an answer until all that it could have seen is committed.
    pub(crate) fn hold(&self, since: u64, release: Release) {
        self.hold_with(Urgency::Urgent, since, release);
    }

    pub(crate) fn hold_with(&self, urgency: Urgency, since: u64, release: Release) {
        let held = HeldAnswer { since, needs: self.version(), urgency, release };
        self.machine.borrow_mut().hold(held);
    }

    /// Ends the open turn. Returns the reason if its changes can't be stored.
    #[inline(always)]
    pub(crate) fn end(&self, how: End) -> Option<String> {
        // A call that only reads comes here three times, with nothing to seal.
        if matches!(how, End::Keep) && !self.machine().is_dirty() {
            self.machine().discards.next_turn();
            return None;
        }
        self.end_in_machine(how)
    }

    #[inline(never)]
    fn end_in_machine(&self, how: End) -> Option<String> {
        let outcome = self.machine.borrow_mut().end(&self.gate, how);
        match outcome {
            Outcome::Unstorable(why) => return Some(why),
            Outcome::Guarded { is_new: true } => {
                warnings::of_guard(&self.gate);
                self.gate.wake_task();
            }
            Outcome::Sealed { was_guarded: true } => self.gate.wake_task(),
            Outcome::Closed => {
                self.gate.forget_task();
                self.resume_others();
                self.publish();
            }
            _ => {}
        }
        None
    }

    /// Like [`Self::end`], for a turn whose caller gets the error.
    #[inline]
    pub(crate) fn end_call(&self, how: End) -> Result<(), CallError> {
        let why = self.end(how);
        self.note_failed_call().or(why).map_or(Ok(()), |why| Err(CallError::NotEncodable(why)))
    }

    /// If the instance has halted because a turn can't be stored, returns the reason, and records that a caller gets
    /// it as an error.
    pub(crate) fn note_failed_call(&self) -> Option<String> {
        self.machine.borrow_mut().note_failed_call()
    }

    /// Runs one poll of the bird's `hatch`, which must not unwind.
    pub(crate) fn poll_hatch<R>(self: &Rc<Self>, task: &Waker, poll: impl FnOnce() -> R) -> R {
        self.gate.set_task(task);
        self.run(poll)
    }

    pub(crate) fn on_hatched(&self, entry: &BirdEntry) {
        let unused = self.machine.borrow_mut().on_hatched();
        unused.iter().for_each(|space| warnings::of_unused(entry, space));
    }

    /// Runs one poll of the actor, which must not unwind. [`Self::publish`] must follow.
    #[inline]
    pub(crate) fn poll_actor<R>(self: &Rc<Self>, poll: impl FnOnce() -> R) -> R {
        self.is_polled.set(true);
        self.machine().discards.next_turn();
        self.run(poll)
    }

    #[inline]
    fn run<R>(self: &Rc<Self>, poll: impl FnOnce() -> R) -> R {
        match self.gate.take_updates() {
            None => {}
            Some((_, true)) => _ = self.end(End::Halt(Halt::Superseded)),
            Some((pending, false)) if self.machine().is_held() => self.postpone(pending),
            Some((pending, false)) => {
                pending.into_iter().for_each(|change| self.apply_reminder_change(change))
            }
        }
        let outer = CURRENT.replace(Some(self.clone()));
        let polled = poll();
        CURRENT.replace(outer);
        polled
    }

    /// Applies a change from the handle `Reminders`, and answers when it is committed.
    fn apply_reminder_change(&self, PendingChange { change, answer }: PendingChange) {
        let list = self.change(|parts, turn| {
            change.map_or(Ok(()), |(name, new)| parts.reminders.put_by_handle(turn, &name, new))?;
            Ok(parts.reminders.list().clone())
        });
        // The sends fail if nobody waits any more.
        if list.is_err() || self.machine().is_hatching() {
            return drop(answer.send(list));
        }
        let release = Box::new(move |verdict: Result<(), CallError>| {
            drop(answer.send(verdict.map_err(|_| RequestError::NoSuchBird).and(list)));
        });
        let held = HeldAnswer { since: 0, needs: 0, urgency: Urgency::Urgent, release };
        self.machine.borrow_mut().await_open_turn(held);
    }

    /// Makes the actor's coming stop end only the instance. The row isn't marked as stopped.
    pub(crate) fn outlive_instance(&self) {
        self.stop.set(Stop::EndsInstance);
    }

    /// actix can't take a `ctx.stop()` back, so the bird hatches again instead.
    pub(crate) fn undo_stop(&self) {
        self.stop.set(Stop::IsUndone);
    }

    /// Notes that the actor runs, also if its `stopping` has refused a stop.
    #[inline]
    pub(crate) fn on_running(&self, runs: impl FnOnce() -> bool) {
        if self.stop.get() == Stop::IsUndone && runs() {
            self.stop.set(Stop::EndsBird);
        }
    }

    pub(crate) fn on_stopped(&self, has_panicked: bool) {
        if self.stop.get() == Stop::IsUndone {
            self.end(End::Halt(Halt::StopUndone));
        } else if !has_panicked {
            self.end(End::Keep);
        }
        self.end(End::Close { stops_bird: self.stop.get() == Stop::EndsBird });
    }

    /// Hands the sealed versions and the held answers to the gate.
    #[inline]
    pub(crate) fn publish(&self) {
        self.is_polled.set(false);
        let output = self.machine.borrow_mut().take_output();
        if let Some(Output { version, held, failed }) = output {
            for (answer, error) in failed {
                // Dropping an answer runs the user's code.
                let _ = caught(|| (answer.release)(Err(error)));
            }
            self.gate.publish(version, held);
        }
    }
}
