//! The turns of one instance of a durable bird. A *turn* is one synchronous run of the bird's code.
//!
//! What the open turn changes is *sealed* when the turn ends: the state is encoded, and becomes a
//! new version. A panic drops the open turn, and leaves the sealed versions as they are. Versions
//! and answers go to the [`Gate`] when the bird's task yields, so that a `ctx.stop()` commits with
//! the turn that called it.
//!
//! Everything here runs on the bird's thread.
//!
//! - `reminders`: how turns set, cancel and fire reminders.
//! - `outbox`: how turns send messages, and how these leave the outbox.
//! - `beside`: how turns change the bird's map and its receipts.

pub(crate) mod at_risk;
mod beside;
pub(crate) mod firing;
mod outbox;
mod reminders;

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::Waker;

use bytes::Bytes;

use crate::durable::gate::{Gate, HeldAnswer};
use crate::durable::receipts::{Receipts, RequestReceipt};
use crate::durable::record::{Birth, Record, State};
use crate::durable::reminders::{ReminderList, StoredReminder};
use crate::durable::turns::at_risk::AtRisk;
use crate::durable::turns::beside::EncodeMap;
use crate::durable::turns::firing::Firing;
use crate::durable::turns::outbox::{OpenPost, Post};
use crate::durable::version::Version;
use crate::error::CallError;
use crate::runtime::panics::caught;
use crate::store::{Changes, Status};

/// Encodes the bird's state as it is now. `None` if the state is borrowed mutably.
pub(crate) type Encode = Box<dyn Fn() -> Option<Result<Bytes, String>>>;

/// Why an instance can't go on, although its code hasn't panicked.
#[derive(Clone, Debug)]
pub(crate) enum Halt {
    /// Another instance has written the bird's row.
    Superseded,
    /// A turn has left a state that can't be stored. `is_reported` if a caller got this error.
    NotEncodable { why: String, is_reported: bool },
    /// The bird has deleted itself.
    Deleted,
}

pub(crate) struct Turns {
    gate: Arc<Gate>,
    /// Whether the end of the turn has anything to do.
    is_dirty: Cell<bool>,
    is_polled: Cell<bool>,
    is_halted: Cell<bool>,
    is_closed: Cell<bool>,
    /// The turn since which a future holds a guard of the state or the map. The open turn can't be
    /// sealed until the guard is dropped, so it takes in all that happens meanwhile.
    guarded_since: Cell<Option<u64>>,
    /// The number of the newest sealed version.
    version: Cell<u64>,
    /// Whether a version or an answer waits to go to the gate.
    has_unpublished: Cell<bool>,
    /// Counts the ends of turns. A waker reads it to learn in which turn an answer appeared.
    count: Arc<AtomicU64>,
    /// The values of `count` from the first to the last turn that may have seen dropped changes.
    dropped: Cell<Option<(u64, u64)>>,
    /// The weight of the changes that wait to go to the gate.
    weight: Cell<usize>,
    receipts: RefCell<Receipts>,
    books: RefCell<Books>,
}

struct Books {
    /// The bird as of the newest sealed version.
    record: Record,
    status: Status,
    open: OpenTurn,
    /// The version of the state's type, and how to encode the state.
    state: Option<(u32, Rc<Encode>)>,
    /// The entries of the map, until `hatch` takes them.
    entries: Vec<(Bytes, Bytes)>,
    map: Option<Rc<EncodeMap>>,
    /// The changes of the sealed versions that haven't gone to the gate.
    changes: Changes,
    post: Post,
    firing: Option<Firing>,
    at_risk: AtRisk,
    /// The reminder that was firing when the instance ended.
    interrupted: Option<StoredReminder>,
    held: Vec<HeldAnswer>,
    published: u64,
    halt: Option<Halt>,
    is_hatching: bool,
    has_row: bool,
    outlives_instance: bool,
}

/// What the open turn has changed.
#[derive(Default)]
struct OpenTurn {
    writes: bool,
    deletes: bool,
    changes_map: bool,
    /// Whether the row must be written, although the bird has changed nothing.
    touches: bool,
    reminders: Option<ReminderList>,
    post: OpenPost,
    changes: Changes,
    /// These wait for the commit of this turn.
    waiters: Vec<HeldAnswer>,
}

impl OpenTurn {
    fn has_changes(&self) -> bool {
        (self.writes | self.deletes | self.changes_map | self.touches)
            || self.reminders.is_some()
            || !self.post.is_empty()
            || !self.changes.is_empty()
    }
}

thread_local! {
    /// The turns of the bird whose `hatch` is running. `Hatching` can't hold them, as it is `Send`.
    static HATCHING: RefCell<Option<Rc<Turns>>> = const { RefCell::new(None) };
}

impl Turns {
    /// Begins with the turn of `hatch`, which lasts until the actor's `started` has returned.
    pub(crate) fn new(gate: Arc<Gate>, record: Record, entries: Vec<(Bytes, Bytes)>) -> Rc<Self> {
        let books = Books {
            record,
            status: Status::Live,
            open: OpenTurn::default(),
            state: None,
            entries,
            map: None,
            changes: Changes::default(),
            post: Post::default(),
            firing: None,
            at_risk: AtRisk::default(),
            interrupted: None,
            held: Vec::new(),
            published: 0,
            halt: None,
            is_hatching: true,
            has_row: false,
            outlives_instance: false,
        };
        Rc::new(Self {
            gate,
            is_dirty: Cell::new(false),
            is_polled: Cell::new(false),
            is_halted: Cell::new(false),
            is_closed: Cell::new(false),
            guarded_since: Cell::new(None),
            version: Cell::new(0),
            has_unpublished: Cell::new(false),
            count: Arc::default(),
            dropped: Cell::new(None),
            weight: Cell::new(0),
            receipts: RefCell::default(),
            books: RefCell::new(books),
        })
    }

    /// Runs one poll of the bird's `hatch`. Must not unwind.
    pub(crate) fn hatching<R>(self: &Rc<Self>, task: &Waker, poll: impl FnOnce() -> R) -> R {
        self.gate.set_task(task);
        self.read_news();
        HATCHING.set(Some(self.clone()));
        let polled = poll();
        HATCHING.set(None);
        polled
    }

    /// The turns of the instance with this gate, if its `hatch` is running on this thread.
    pub(crate) fn of_hatch(gate: &Arc<Gate>) -> Option<Rc<Self>> {
        HATCHING.with_borrow(|turns| turns.clone().filter(|it| Arc::ptr_eq(&it.gate, gate)))
    }

    /// Call this when `hatch` has returned. `has_row` says whether the bird exists in the store.
    pub(crate) fn end_hatching(&self, has_row: bool) {
        let mut books = self.books.borrow_mut();
        (books.is_hatching, books.has_row, books.entries) = (false, has_row, Vec::new());
    }

    /// Call this before the actor is stopped because the bird moves, sleeps or is stopped from
    /// outside. The actor's end then doesn't mark the row.
    pub(crate) fn outlive_instance(&self) {
        self.books.borrow_mut().outlives_instance = true;
    }

    /// Drops the changes of the open turn after a panic in the actor's `stopped`.
    pub(crate) fn undo_turn(&self) {
        let open = std::mem::take(&mut self.books.borrow_mut().open);
        if open.has_changes() {
            let turn = self.count.load(Ordering::Relaxed);
            self.dropped.set(Some((turn, turn)));
        }
        // The state in memory may be half changed, so it must not be encoded again.
        self.is_halted.set(true);
    }

    pub(crate) const fn gate(&self) -> &Arc<Gate> {
        &self.gate
    }

    #[inline]
    pub(crate) fn version(&self) -> u64 {
        self.version.get()
    }

    #[inline]
    pub(crate) fn is_committed(&self) -> bool {
        self.version.get() == self.gate.last_committed() && !self.is_guarded()
    }

    /// Whether a guard keeps the open turn from ending. Nothing tells when the guard is dropped.
    #[inline]
    pub(crate) fn is_guarded(&self) -> bool {
        self.guarded_since.get().is_some()
    }

    /// Whether the bird is in the store, or will be with its next commit.
    pub(crate) fn has_row(&self) -> bool {
        self.books.borrow().has_row || self.version.get() > 0
    }

    pub(crate) fn status(&self) -> Status {
        self.books.borrow().status
    }

    #[inline]
    pub(crate) fn is_halted(&self) -> bool {
        self.is_halted.get()
    }

    #[inline]
    pub(crate) fn halt(&self) -> Option<Halt> {
        self.is_halted.get().then(|| self.books.borrow().halt.clone()).flatten()
    }

    fn set_halt(&self, books: &mut Books, halt: Halt) {
        books.halt.get_or_insert(halt);
        self.is_halted.set(true);
    }

    /// The state as it was loaded. `Err` if the bird has taken its state already.
    pub(crate) fn loaded_state(&self) -> Result<Option<State>, ()> {
        let books = self.books.borrow();
        books.state.is_none().then(|| books.record.state.clone()).ok_or(())
    }

    pub(crate) fn set_state(&self, version: u32, encode: Encode) {
        self.books.borrow_mut().state = Some((version, Rc::new(encode)));
    }

    fn change<R>(&self, change: impl FnOnce(&mut Books) -> R) -> R {
        // Code that shares the state with a task of its own can change it between two polls.
        if !self.is_dirty.replace(true) && !self.is_polled.get() {
            self.gate.wake_task();
        }
        change(&mut self.books.borrow_mut())
    }

    /// Makes the open turn write the bird's row.
    pub(crate) fn write(&self) {
        self.change(|books| books.open.writes = true);
    }

    pub(crate) fn delete(&self) {
        self.change(|books| books.open.deletes = true);
    }

    /// Resolves when the open turn and all earlier ones are committed.
    pub(crate) fn committed(&self) -> impl Future<Output = Result<(), CallError>> + Send + use<> {
        let (held, committed) = HeldAnswer::waiter(self.gate.last_committed(), 0);
        if self.books.borrow().is_hatching {
            let reason = "nothing is committed until `hatch` has returned".into();
            (held.release)(Err(CallError::NotStored { reason }));
        } else {
            self.change(|books| books.open.waiters.push(held));
        }
        committed
    }

    /// Call this before each poll of the actor.
    #[inline]
    pub(crate) fn begin_poll(&self) {
        self.is_polled.set(true);
        self.next_turn();
        self.read_news();
    }

    /// Whether the open turn has changed nothing, and nothing waits for the gate. Such a turn needs
    /// only [`Self::end_quiet_turn`].
    #[inline]
    pub(crate) fn is_quiet(&self) -> bool {
        !(self.is_dirty.get() | self.is_halted.get() | self.has_unpublished.get())
    }

    /// The short way for reads. `is_last` says whether the poll of the actor ends, too.
    #[inline]
    pub(crate) fn end_quiet_turn(&self, is_last: bool) {
        self.is_polled.set(!is_last);
        self.next_turn();
    }

    /// Call this after a poll of the actor that didn't panic.
    pub(crate) fn end_poll(&self) {
        self.end_turn();
        if let Some(firing) = self.books.borrow().firing.as_ref()
            && self.books.borrow().at_risk.is_running()
        {
            self.gate.storage().warnings.warn_of_handler(&self.gate, &firing.reminder);
        }
        self.publish();
    }

    /// Like [`Self::end_poll`], for the poll in which the bird has stopped itself.
    pub(crate) fn end_stopped(&self) {
        self.end_turn();
        let (has_row, mut books) = (self.has_row(), self.books.borrow_mut());
        if has_row && books.halt.is_none() && !books.outlives_instance {
            books.status = Status::Stopped;
            self.version.set(self.version.get() + 1);
            self.has_unpublished.set(true);
            // The answers of this poll must not leave before the stop is committed.
            books.held.iter_mut().for_each(|held| held.needs = self.version.get());
        }
        drop(books);
        self.close();
    }

    /// Drops the open turn, and hands everything else to the gate. No turn may follow.
    pub(crate) fn close(&self) {
        if self.is_closed.replace(true) {
            return;
        }
        let mut books = self.books.borrow_mut();
        books.interrupted = books.firing.as_ref().map(|firing| firing.reminder.clone());
        let mut rest = (
            std::mem::take(&mut books.open),
            books.state.take(),
            books.firing.take(),
            books.map.take(),
        );
        if books.record.outbox.is_some() {
            self.gate.storage().outboxes.note(self.gate.id(), None);
        }
        let last = self.count.load(Ordering::Relaxed);
        let first = self.dropped.get().map(|(first, _)| first);
        self.dropped.set(first.or(rest.0.has_changes().then_some(last)).map(|first| (first, last)));
        drop(books);
        if let Some(first) = self.guarded_since.take() {
            self.dropped.set(Some((first, u64::MAX)));
            for held in rest.0.waiters.drain(..) {
                let _ = caught(|| (held.release)(Err(self.undone(held.since))));
            }
        }
        self.is_halted.set(true);
        self.next_turn();
        self.gate.forget_task();
        self.publish();
        // Dropping the state runs the user's code.
        let _ = caught(|| drop(rest));
    }

    #[inline]
    fn next_turn(&self) {
        // Only this thread writes, so the cheaper load and store replace `fetch_add`.
        self.count.store(self.count.load(Ordering::Relaxed) + 1, Ordering::Relaxed);
    }

    pub(crate) const fn turn_counter(&self) -> &Arc<AtomicU64> {
        &self.count
    }

    /// Whether this turn may have seen changes that were dropped.
    pub(crate) fn was_dropped(&self, turn: u64) -> bool {
        self.dropped.get().is_some_and(|(first, last)| (first..=last).contains(&turn))
            // A future that shares the state can outlive the instance, and go on changing it.
            || (self.is_closed.get() && self.books.borrow().open.has_changes())
    }

    /// The error for a call whose answer may show dropped changes. `since` is the version before the
    /// call.
    pub(crate) fn undone(&self, since: u64) -> CallError {
        match self.halt() {
            Some(Halt::NotEncodable { why, .. }) if self.version.get() == since => {
                CallError::NotEncodable(why)
            }
            Some(_) => CallError::Interrupted,
            None => CallError::Crashed,
        }
    }

    /// If the last turn couldn't be stored, notes that a call fails because of it, and returns why.
    #[cold]
    pub(crate) fn blame_call(&self) -> Option<String> {
        let Some(Halt::NotEncodable { why, is_reported }) = &mut self.books.borrow_mut().halt
        else {
            return None;
        };
        *is_reported = true;
        Some(why.clone())
    }

    /// Ends the open turn, and seals its changes. If they can't be stored, the instance halts.
    #[inline]
    pub(crate) fn end_turn(&self) {
        if self.is_dirty.get() && !self.is_halted.get() {
            self.seal();
        }
        self.next_turn();
    }

    fn seal(&self) {
        self.follow_firing();
        let Some(encoded) = self.encode() else {
            if !self.is_guarded() {
                self.guarded_since.set(Some(self.count.load(Ordering::Relaxed)));
                self.gate.storage().warnings.warn_of_guard(&self.gate);
                self.gate.wake_task();
            }
            return;
        };
        let books = &mut *self.books.borrow_mut();
        let (state, entries) = match encoded {
            Ok(encoded) => encoded,
            Err(why) => {
                self.dropped.set(Some((self.count.load(Ordering::Relaxed), u64::MAX)));
                return self.set_halt(books, Halt::NotEncodable { why, is_reported: false });
            }
        };
        if self.guarded_since.take().is_some() {
            self.gate.wake_task();
        }
        let open = std::mem::take(&mut books.open);
        self.version.set(self.version.get() + u64::from(open.has_changes()));
        books.record.state = state.or(books.record.state.take());
        if books.record.outbox.is_some() || !open.post.is_empty() {
            self.seal_post(books, open.has_changes(), open.post);
        }
        self.seal_beside(books, entries, open.changes);
        if let Some(reminders) = open.reminders {
            books.record.reminders = reminders;
        }
        if open.deletes {
            books.status = Status::Deleted;
            self.dropped.set(Some((self.count.load(Ordering::Relaxed) + 1, u64::MAX)));
            self.set_halt(books, Halt::Deleted);
        }
        let needs = self.version.get();
        books.held.extend(open.waiters.into_iter().map(|held| HeldAnswer { needs, ..held }));
        self.has_unpublished.set(true);
        // While a reminder fires, the end of each turn must look whether its handler has finished.
        self.is_dirty.set(books.firing.is_some());
    }

    /// Encodes the state and the entries of the map, as far as the open turn has changed them.
    /// Returns `None` if one of them is borrowed mutably.
    fn encode(&self) -> Option<Result<(Option<State>, Changes), String>> {
        let (state, map) = {
            let Books { open, record, state, map, .. } = &*self.books.borrow();
            let needs_state = open.writes || (record.state.is_none() && open.has_changes());
            let state = state.clone().filter(|_| needs_state && !open.deletes);
            (state, map.clone().filter(|_| open.changes_map && !open.deletes))
        };
        // Encoding runs the user's code, so nothing is borrowed meanwhile.
        let state = match state {
            Some((version, encode)) => encode()?.map(|value| Some(State { version, value })),
            None => Ok(None),
        };
        let entries = map.map_or(Some(Ok(Changes::default())), |encode| encode())?;
        Some(state.and_then(|state| Ok((state, entries?))))
    }

    /// Ends the turn of a call's handler. Fails if the turn's changes can't be stored.
    #[inline]
    pub(crate) fn end_turn_of_call(&self) -> Result<(), CallError> {
        self.end_turn();
        match self.is_halted.get().then(|| self.blame_call()).flatten() {
            Some(why) => Err(CallError::NotEncodable(why)),
            None => Ok(()),
        }
    }

    /// Holds an answer until all that it could have seen is committed.
    pub(crate) fn hold(
        &self,
        since: u64,
        release: impl FnOnce(Result<(), CallError>) + Send + 'static,
    ) {
        let held = HeldAnswer { since, needs: self.version.get(), release: Box::new(release) };
        let books = &mut *self.books.borrow_mut();
        if self.is_guarded() { &mut books.open.waiters } else { &mut books.held }.push(held);
        self.has_unpublished.set(true);
    }

    /// Hands the sealed versions and the held answers to the gate.
    #[inline]
    pub(crate) fn publish(&self) {
        self.is_polled.set(false);
        if self.has_unpublished.replace(false) {
            self.weight.set(0);
            let (version, held) = self.books.borrow_mut().take_unpublished(self.version.get());
            self.gate.publish(version, held);
        }
    }

    #[inline]
    fn read_news(&self) {
        let Some((pending, is_closed)) = self.gate.take_news() else { return };
        if is_closed {
            return self.set_halt(&mut self.books.borrow_mut(), Halt::Superseded);
        }
        pending.into_iter().for_each(|change| self.grant(change));
    }
}

impl Books {
    fn take_unpublished(&mut self, number: u64) -> (Option<Version>, Vec<HeldAnswer>) {
        if let (Birth::Start(key), false, 0) = (self.record.birth, self.has_row, self.published) {
            self.changes.absorb(RequestReceipt::Start(key).changes());
        }
        let is_new = std::mem::replace(&mut self.published, number) < number;
        let version = is_new.then(|| {
            Version::new(number, self.status, self.record.clone())
                .after(std::mem::take(&mut self.changes))
        });
        (version, std::mem::take(&mut self.held))
    }
}
