//! This nest's end of a subscription: the presence list, and one ring buffer of records for all followers of the
//! bird.
//!
//! A follower has only a position in the ring. A record stays until the last follower has read it, or until the
//! ring exceeds its size limit. The followers that still needed it then get a new snapshot.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, Weak};
use std::task::{Poll, Waker};

use bytes::Bytes;
use slab::Slab;
use tokio::sync::Notify;

use crate::base::collections::SortedMap;
use crate::base::runtime::lock;
use crate::cluster::delivery::DataPlane;
use crate::engine::feeds::Feeds;
use crate::engine::feeds::backlog::Backlog;
use crate::engine::feeds::follower::Follower;
use crate::engine::feeds::record::{Content, Record};
use crate::engine::feeds::wire::{FeedId, Item, Session};

pub(super) struct Replica {
    subscription: u64,
    /// `None` if the bird is on this nest.
    #[cfg_attr(not(feature = "ws"), expect(dead_code, reason = "only sockets read it"))]
    session: Option<Session>,
    ended_followers: Arc<EndedFollowers>,
    state: Mutex<State>,
}

struct State {
    /// Set by the subscription's first item.
    feed: Option<FeedId>,
    present: SortedMap<String, Bytes>,
    /// A copy of `present` that all followers share who begin before its next change.
    list: Option<Record>,
    ring: Ring,
    slots: Slab<Slot>,
    /// How many slots have a waker.
    waker_count: usize,
    is_closed: bool,
    is_stopped: bool,
}

struct Slot {
    follower: Weak<Follower>,
    join_id: u64,
    waker: Option<Waker>,
}

struct Ring {
    /// Each record with the number of followers that read it next.
    records: VecDeque<(Record, u32)>,
    /// The position of the first of them.
    first: u64,
    /// How many followers have read all records.
    at_end: u32,
    backlog: Backlog,
}

impl Ring {
    fn end(&self) -> u64 {
        self.first + self.records.len() as u64
    }

    /// The number of followers at this position. `None` if its record is gone.
    #[inline]
    fn readers(&mut self, position: u64) -> Option<&mut u32> {
        let at = usize::try_from(position.checked_sub(self.first)?).ok()?;
        Some(self.records.get_mut(at).map_or(&mut self.at_end, |(_, readers)| readers))
    }

    fn push(&mut self, record: Record) {
        while !self.backlog.has_room(record.weight()) {
            self.pop();
        }
        self.backlog.add(record.weight());
        self.records.push_back((record, std::mem::take(&mut self.at_end)));
        self.trim();
    }

    fn pop(&mut self) {
        if let Some((record, _)) = self.records.pop_front() {
            self.backlog.remove(record.weight());
            self.first += 1;
        }
    }

    /// Removes the records that everybody has read.
    fn trim(&mut self) {
        while self.records.front().is_some_and(|(_, readers)| *readers == 0) {
            self.pop();
        }
        if self.records.is_empty() {
            self.records.shrink_to(16);
        }
    }
}

impl Replica {
    pub(super) fn new(
        plane: &DataPlane,
        subscription: u64,
        session: Option<Session>,
        ended: Arc<EndedFollowers>,
    ) -> Arc<Self> {
        let backlog = Backlog::new(&plane.memory);
        let state = Mutex::new(State {
            feed: None,
            present: SortedMap::new(),
            list: None,
            ring: Ring { records: VecDeque::new(), first: 0, at_end: 0, backlog },
            slots: Slab::new(),
            waker_count: 0,
            is_closed: false,
            is_stopped: false,
        });
        Arc::new(Self { subscription, session, ended_followers: ended, state })
    }

    /// Takes the subscription's next items, and wakes the followers once for all of them.
    pub(super) fn apply(
        self: &Arc<Self>,
        plane: &Arc<DataPlane>,
        items: impl IntoIterator<Item = Item>,
    ) {
        let mut state = lock(&self.state);
        let (mut has_updates, mut lost) = (false, None);
        for item in items {
            match item {
                Item::Opened(feed, list) => {
                    state.present = list.joined().map(|(a, b)| (a.clone(), b.clone())).collect();
                    (state.feed, state.list) = (Some(feed), Some(list));
                }
                Item::Record(record) => {
                    state.push(record);
                    has_updates = true;
                }
                Item::Joined(join_id) => {
                    drop(state);
                    self.add_cursor(plane, join_id);
                    state = lock(&self.state);
                }
                Item::Closed | Item::Stopped if !state.is_closed => {
                    state.is_stopped = matches!(item, Item::Stopped);
                    (state.is_closed, has_updates) = (true, true);
                    let slots = state.slots.iter();
                    let followers: Vec<_> =
                        slots.map(|(_, slot)| (slot.follower.clone(), slot.join_id)).collect();
                    let feed = state.feed.filter(|_| !state.present.is_empty());
                    lost = Some((followers, feed.map(|feed| (feed, state.list()))));
                }
                Item::Closed | Item::Stopped => {}
            }
        }
        let wakers = if has_updates { state.take_wakers() } else { Vec::new() };
        let is_stopped = state.is_stopped;
        drop(state);
        if let Some((followers, previous_presence)) = lost {
            let followers = followers
                .iter()
                .filter_map(|(follower, join_id)| Some((follower.upgrade()?, *join_id)));
            if is_stopped {
                followers.for_each(|(follower, join_id)| follower.stop(join_id));
            } else {
                Feeds::of(plane).calls.repeat(plane, followers, previous_presence);
            }
        }
        wakers.into_iter().for_each(Waker::wake);
    }

    fn add_cursor(self: &Arc<Self>, plane: &DataPlane, join_id: u64) {
        let Some((follower, to)) = Feeds::of(plane).joins.take(join_id) else {
            return self.ended_followers.add(self.subscription, join_id);
        };
        let mut state = lock(&self.state);
        state.ring.at_end += 1;
        let slot = state.slots.insert(Slot { follower, join_id, waker: None });
        let cursor = Cursor { replica: self.clone(), slot, position: state.ring.end(), join_id };
        let present = state.list();
        drop(state);
        let _ = to.send((cursor, present));
    }
}

impl State {
    fn push(&mut self, record: Record) {
        if let Content::Presence(change) = record.content() {
            change.left.iter().for_each(|name| _ = self.present.remove(name));
            self.present.extend(change.joined.clone());
            self.list = None;
        }
        self.ring.push(record);
    }

    fn list(&mut self) -> Record {
        self.list.get_or_insert_with(|| Record::list(self.present.clone())).clone()
    }

    fn take_wakers(&mut self) -> Vec<Waker> {
        let waker_count = std::mem::take(&mut self.waker_count);
        let mut wakers = Vec::with_capacity(waker_count);
        wakers.extend(
            self.slots.iter_mut().filter_map(|(_, slot)| slot.waker.take()).take(waker_count),
        );
        wakers
    }
}

/// A follower's position in a replica. Dropping it tells the bird's nest that the follower has
/// ended.
pub(super) struct Cursor {
    replica: Arc<Replica>,
    slot: usize,
    position: u64,
    pub(super) join_id: u64,
}

/// Why a cursor has no further record.
#[derive(PartialEq, Eq)]
pub(super) enum CursorEnd {
    Closed,
    Lagged,
}

impl Cursor {
    /// Its subscription and its join id.
    pub(super) fn id(&self) -> (u64, u64) {
        (self.replica.subscription, self.join_id)
    }

    /// `None` if the bird is on this nest.
    #[cfg(feature = "ws")]
    pub(super) fn session(&self) -> Option<Session> {
        self.replica.session
    }

    /// How many records of its subscription lie before it.
    #[cfg(feature = "ws")]
    pub(super) const fn position(&self) -> u64 {
        self.position
    }

    pub(super) fn is_closed(&self) -> bool {
        lock(&self.replica.state).is_closed
    }

    pub(super) fn is_stopped(&self) -> bool {
        lock(&self.replica.state).is_stopped
    }

    /// Returns what `take` makes of the next record. `take` runs under the replica's lock.
    #[inline]
    pub(super) fn poll<T>(
        &mut self,
        waker: &Waker,
        take: impl FnOnce(&Record) -> T,
    ) -> Poll<Result<T, CursorEnd>> {
        let state = &mut *lock(&self.replica.state);
        let ring = &mut state.ring;
        let Some(at) = self.position.checked_sub(ring.first) else {
            return Poll::Ready(Err(CursorEnd::Lagged));
        };
        if let Some((record, readers)) = ring.records.get_mut(at as usize) {
            let taken = take(record);
            *readers -= 1;
            self.position += 1;
            ring.readers(self.position).into_iter().for_each(|readers| *readers += 1);
            if at == 0 {
                ring.trim();
            }
            return Poll::Ready(Ok(taken));
        }
        if state.is_closed {
            return Poll::Ready(Err(CursorEnd::Closed));
        }
        match &mut state.slots[self.slot].waker {
            Some(known) => known.clone_from(waker),
            none => (*none, state.waker_count) = (Some(waker.clone()), state.waker_count + 1),
        }
        Poll::Pending
    }
}

impl Drop for Cursor {
    fn drop(&mut self) {
        let mut state = lock(&self.replica.state);
        let slot = state.slots.remove(self.slot);
        state.waker_count -= usize::from(slot.waker.is_some());
        state.ring.readers(self.position).into_iter().for_each(|readers| *readers -= 1);
        state.ring.trim();
        let is_open = !state.is_closed;
        drop(state);
        if is_open {
            self.replica.ended_followers.add(self.replica.subscription, self.join_id);
        }
    }
}

/// The subscriptions and join ids of ended followers, until their birds' nest is told.
#[derive(Default)]
pub(super) struct EndedFollowers {
    list: Mutex<Vec<(u64, u64)>>,
    pub(super) notify: Notify,
}

impl EndedFollowers {
    fn add(&self, subscription: u64, join_id: u64) {
        lock(&self.list).push((subscription, join_id));
        self.notify.notify_one();
    }

    pub(super) fn take(&self) -> Vec<(u64, u64)> {
        std::mem::take(&mut lock(&self.list))
    }
}
