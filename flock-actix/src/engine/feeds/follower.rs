//! One follower: what its nest needs to repeat its call, and how it reads snapshots and records.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::task::{Poll, Waker, ready};

use bytes::Bytes;
use flock_proto::{BirdName, Hlc, MessageId, SpeciesId};

use crate::base::error::{CallError, FollowError};
use crate::base::runtime::lock;
use crate::cluster::delivery::DataPlane;
use crate::cluster::memory::{Charge, Usage};
use crate::engine::feeds::Feeds;
use crate::engine::feeds::record::{Content, Record};
use crate::engine::feeds::replica::{Cursor, CursorEnd};
use crate::engine::feeds::wire::{LogExtent, Presence};

/// The unread snapshots of a nest may weigh this much, or a quarter of its budget. Beyond that, only the
/// followers that are being read keep theirs. The others call again when they are read.
const MAX_UNREAD: usize = 64 << 20;

/// The call of a follower.
pub(crate) struct Request {
    pub(crate) bird: BirdName,
    pub(crate) species: SpeciesId,
    /// Replaces `NoSuchBird` with a more precise error, given the hash of the bird's name. Set if calls can start
    /// the bird.
    pub(crate) why_not_started: Option<fn(&DataPlane, u64, SpeciesId) -> CallError>,
    pub(crate) message: MessageId,
    pub(crate) body: Bytes,
    pub(crate) presence: Option<Box<Presence>>,
    /// Whether the snapshot's type is a map. It then refuses nobody, although its only key may be `Err`.
    pub(crate) is_snapshot_a_map: bool,
    pub(crate) user: Option<Box<User>>,
}

/// The user for whom a follower reads, and what it gets besides public events and presence.
pub(crate) struct User {
    pub(crate) name: String,
    /// The log whose items the follower gets.
    pub(crate) log: Option<String>,
    pub(crate) hears_signals: bool,
}

impl Request {
    /// Whether a record is meant for this follower, whose subscription and join id are `own`.
    fn gets(&self, record: &Record, own: (u64, u64)) -> bool {
        match (record.content(), self.user.as_deref()) {
            (Content::Event(_) | Content::Presence(_), _) => true,
            (_, None) => false,
            (Content::Private { user: to, .. }, Some(user)) => *to == user.name,
            (Content::Item(item), Some(user)) => user.log.as_ref() == Some(&item.log),
            (Content::Signal(signal), Some(user)) => user.hears_signals && signal.from != own,
        }
    }
}

/// Only the follower's [`Reader`] and a call in progress keep this alive.
pub(super) struct Follower {
    plane: Arc<DataPlane>,
    pub(super) request: Request,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The join id of the newest cursor. `None` before the first.
    join_id: Option<u64>,
    /// The follower's calls don't start a bird that was stopped after this time.
    made: Hlc,
    /// Whether the nest is to call the bird for this follower, or is doing so.
    is_waiting: bool,
    /// What the reader gets when its cursor has no further record: first `start`, then `end`.
    start: Option<Box<(Cursor, Option<UnreadSnapshot>)>>,
    end: Option<Box<FollowError>>,
    /// The snapshot with which the bird has refused the follower.
    refusal: Option<Box<Bytes>>,
    /// Whether the reader is waiting for `start`. The snapshot is then kept even beyond [`MAX_UNREAD`].
    is_awaited: bool,
    waker: Option<Waker>,
}

pub(crate) struct Start {
    pub(crate) snapshot: Bytes,
    pub(crate) present: Record,
    #[cfg_attr(not(feature = "ws"), expect(dead_code, reason = "only sockets read it"))]
    pub(crate) log: Option<LogExtent>,
}

/// A snapshot that waits for its reader.
struct UnreadSnapshot {
    start: Start,
    _charge: Charge,
}

impl Follower {
    /// The join id that the next call replaces, and the call's timestamp.
    pub(super) fn last_call(&self) -> (Option<u64>, Hlc) {
        let state = lock(&self.state);
        (state.join_id, state.made)
    }

    /// Notes that the cursor with this join id will get no further record. Returns whether a call must be made.
    pub(super) fn lose_cursor(&self, join_id: u64) -> bool {
        let mut state = lock(&self.state);
        let must_call = state.join_id == Some(join_id) && !state.is_waiting && state.end.is_none();
        if must_call {
            self.set_waiting(&mut state, true);
        }
        must_call
    }

    /// Hands over the outcome of a call. Replaces a snapshot that hasn't been read.
    pub(super) fn start(self: &Arc<Self>, cursor: Cursor, start: Start, made: Hlc) {
        let (join_id, mut state) = (cursor.join_id, lock(&self.state));
        self.set_waiting(&mut state, false);
        (state.join_id, state.made) = (Some(join_id), made.max(state.made));
        // If the replica has closed before this point, it found the follower still waiting, and didn't queue a new
        // call. So that is done below.
        let (is_closed, is_stopped) = (cursor.is_closed(), cursor.is_stopped());
        let kept = self.keep(start, std::mem::take(&mut state.is_awaited));
        let (unread, waker) = (state.start.replace(Box::new((cursor, kept))), state.waker.take());
        drop(state);
        drop(unread);
        Feeds::of(&self.plane).counts.snapshots.fetch_add(1, Ordering::Relaxed);
        waker.into_iter().for_each(Waker::wake);
        if is_stopped {
            self.stop(join_id);
        } else if is_closed {
            Feeds::of(&self.plane).calls.repeat(&self.plane, [(self.clone(), join_id)], None);
        }
    }

    fn keep(&self, start: Start, is_awaited: bool) -> Option<UnreadSnapshot> {
        let (budget, bytes) = (&self.plane.memory, start.snapshot.len());
        let has_room =
            budget.used_by(Usage::Snapshots) + bytes <= MAX_UNREAD.min(budget.nominal() / 4);
        (is_awaited || has_room).then(|| UnreadSnapshot {
            start,
            _charge: Charge::new(budget, Usage::Snapshots, bytes),
        })
    }

    /// Ends the follower because its bird was stopped, unless it has a newer cursor.
    pub(super) fn stop(&self, join_id: u64) {
        let is_current = lock(&self.state).join_id == Some(join_id);
        if is_current {
            self.end(FollowError::Stopped);
        }
    }

    pub(super) fn keep_refusal(&self, snapshot: Bytes) {
        lock(&self.state).refusal = Some(Box::new(snapshot));
    }

    pub(super) fn has_ended(&self) -> bool {
        lock(&self.state).end.is_some()
    }

    pub(super) fn end(&self, error: FollowError) {
        let mut state = lock(&self.state);
        self.set_waiting(&mut state, false);
        if state.end.is_none() {
            state.end = Some(Box::new(error));
            Feeds::of(&self.plane).counts.ended.fetch_add(1, Ordering::Relaxed);
        }
        let waker = state.waker.take();
        drop(state);
        waker.into_iter().for_each(Waker::wake);
    }

    fn set_waiting(&self, state: &mut State, is_waiting: bool) {
        let count = &Feeds::of(&self.plane).counts.waiting;
        match (std::mem::replace(&mut state.is_waiting, is_waiting), is_waiting) {
            (false, true) => _ = count.fetch_add(1, Ordering::Relaxed),
            (true, false) => _ = count.fetch_sub(1, Ordering::Relaxed),
            _ => {}
        }
    }
}

impl Drop for Follower {
    fn drop(&mut self) {
        self.set_waiting(&mut lock(&self.state), false);
        Feeds::of(&self.plane).counts.ended.fetch_sub(self.has_ended().into(), Ordering::Relaxed);
        Feeds::of(&self.plane).counts.followers.fetch_sub(1, Ordering::Relaxed);
    }
}

/// The handle of a follower. Dropping it ends the follower.
pub(crate) struct Reader {
    follower: Arc<Follower>,
    cursor: Option<Cursor>,
    /// Whether the cursor has no further record. It is kept until the next one is there, so that
    /// the follower stays present.
    is_over: bool,
}

pub(crate) enum Read<E> {
    /// An event that another follower has decoded. This is the usual case, so the others are boxed.
    Event(Arc<E>),
    Record(Record),
    Start(Box<Start>),
    End(Box<FollowError>),
}

impl Reader {
    pub(crate) fn new(plane: &Arc<DataPlane>, request: Request) -> Self {
        let state = Mutex::new(State { made: plane.hlc(), is_awaited: true, ..State::default() });
        let follower = Arc::new(Follower { plane: plane.clone(), request, state });
        Feeds::of(plane).counts.followers.fetch_add(1, Ordering::Relaxed);
        follower.set_waiting(&mut lock(&follower.state), true);
        Feeds::of(plane).calls.begin(plane, &follower);
        Self { follower, cursor: None, is_over: false }
    }

    pub(crate) fn plane(&self) -> &Arc<DataPlane> {
        &self.follower.plane
    }

    pub(crate) fn bird(&self) -> &BirdName {
        &self.follower.request.bird
    }

    /// Returns the `Err` that has ended the follower with [`FollowError::Refused`].
    pub(crate) fn take_refusal(&self) -> Option<Bytes> {
        lock(&self.follower.state).refusal.take().map(|snapshot| *snapshot)
    }

    #[cfg(feature = "ws")]
    pub(super) fn species(&self) -> SpeciesId {
        self.follower.request.species
    }

    /// The cursor, unless the follower waits for a snapshot.
    #[cfg(feature = "ws")]
    pub(super) fn cursor(&self) -> Option<&Cursor> {
        self.cursor.as_ref().filter(|_| !self.is_over)
    }

    #[inline]
    pub(crate) fn poll<E: Send + Sync + 'static>(&mut self, waker: &Waker) -> Poll<Read<E>> {
        self.poll_as(waker, Record::decoded_event)
    }

    /// Reads the next item that is meant for this follower. `decoded` may only return public events.
    #[inline]
    pub(crate) fn poll_as<E>(
        &mut self,
        waker: &Waker,
        decoded: impl Fn(&Record) -> Option<Arc<E>>,
    ) -> Poll<Read<E>> {
        let take = |record: &Record| {
            decoded(record).map_or_else(|| Read::Record(record.clone()), Read::Event)
        };
        if let Some(cursor) = self.cursor.as_mut().filter(|_| !self.is_over) {
            let over = loop {
                match ready!(cursor.poll(waker, take)) {
                    Ok(Read::Record(record))
                        if !self.follower.request.gets(&record, cursor.id()) => {}
                    Ok(read) => return Poll::Ready(read),
                    Err(over) => break over,
                }
            };
            self.is_over = true;
            if over == CursorEnd::Lagged {
                Feeds::of(&self.follower.plane).counts.lags.fetch_add(1, Ordering::Relaxed);
                self.call_again();
            }
        }
        let mut state = lock(&self.follower.state);
        if let Some(start) = state.start.take() {
            drop(state);
            let (cursor, unread) = *start;
            (self.cursor, self.is_over) = (Some(cursor), unread.is_none());
            let Some(UnreadSnapshot { start, .. }) = unread else {
                self.call_again();
                return self.poll_as(waker, decoded);
            };
            return Poll::Ready(Read::Start(Box::new(start)));
        }
        if let Some(error) = &state.end {
            return Poll::Ready(Read::End(error.clone()));
        }
        (state.waker, state.is_awaited) = (Some(waker.clone()), true);
        Poll::Pending
    }

    /// Asks for a snapshot that replaces the cursor.
    #[cold]
    fn call_again(&self) {
        let plane = &self.follower.plane;
        let lost = self.cursor.as_ref().map(|cursor| (self.follower.clone(), cursor.join_id));
        Feeds::of(plane).calls.repeat(plane, lost, None);
    }
}
