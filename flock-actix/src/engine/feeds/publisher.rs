//! The feed of one instance of a bird: puts its events, the joins of its followers and its changes of presence into
//! one order, and passes them to a *subscription* for each nest that has followers.
//!
//! - `subscription`: the followers of one nest, and the records that they get.
//! - `held`: the steps that wait for a commit. `table`: all feeds of a nest.
//! - `watcher`: tells a bird that expects users which of them are connected.
//!
//! The path of an event:
//!
//! 1. `Feed::publish` encodes it into a *record*.
//! 2. For a durable bird, the record waits until its turn is committed, and so does everything
//!    after it. If the turn is undone, the record is skipped.
//! 3. Each subscription queues it in its pull server, or passes it to this nest's replica.
//! 4. The follower's nest pulls a batch, and hands it to its replicas, which wake their followers.
//!
//! Only the publisher opens and closes subscriptions, so two nests can't disagree about one. It closes one whose
//! queue is full. It closes all if an event is refused, or if the bird ends, merges a state or rechecks its
//! followers. The follower's nest then repeats its followers' calls.
//!
//! A private record goes only to the subscriptions that have had a follower with a user. The follower's nest
//! skips the records for other users before anything decodes them.

pub(crate) mod held;
mod subscription;
pub(super) mod table;
pub(crate) mod watcher;

use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use flock_proto::{BirdName, NestId, Time};
use tokio::sync::oneshot;

use crate::base::error::CallError;
use crate::base::runtime::{lock, tasks};
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::bird_entry::BirdEntry;
use crate::engine::feeds::Feeds;
use crate::engine::feeds::presence::{Connection, LeaveReason, PresenceList};
use crate::engine::feeds::publisher::held::{HeldSteps, Precondition};
use crate::engine::feeds::publisher::subscription::{Sink, Subscription};
use crate::engine::feeds::publisher::watcher::Watcher;
use crate::engine::feeds::pull_server::PullServer;
use crate::engine::feeds::record::{Change, Content, Record, Signal};
use crate::engine::feeds::replica::Replica;
use crate::engine::feeds::wire::{
    ExtraRecords, FeedId, Item, Presence, PreviousPresence, Refusal, Session, check_presence_size,
};

/// A presence list that a returning follower brings within this time comes from the bird's previous instance. One
/// that comes later is from a rival, so the bird is told of its names as joins.
const HANDOVER_WINDOW: Duration = Duration::from_secs(10);

/// Tells the bird about a change of presence.
pub(crate) type Listener = Arc<dyn Fn(&Change) + Send + Sync>;

/// What a species allows its followers.
pub(crate) struct Limits {
    pub(crate) max_followers: usize,
    /// Decodes the value of a presence.
    pub(crate) check_value: fn(&Arc<DataPlane>, &[u8]) -> Result<(), CallError>,
}

pub(crate) struct Publisher {
    entry: Arc<BirdEntry>,
    has_handle: AtomicBool,
    /// The events since the last report for the live page.
    pub(crate) recent_events: AtomicU32,
    id: FeedId,
    limits: Limits,
    opened: Time,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    subscriptions: Vec<Subscription>,
    presence: PresenceList,
    /// While there are any, a task runs `release_held`.
    held: HeldSteps,
    listener: Option<Listener>,
    /// Keeps the listener's actor running.
    listener_address: Option<Box<dyn Send>>,
    watcher: Watcher,
    /// Keeps the bird awake while it has followers.
    awake: Option<Arc<AtomicBool>>,
    /// Set once the commit of a turn has failed. From then on, only `Step::Close` is applied.
    is_undone: bool,
    is_closed: bool,
}

/// An operation on a feed. Steps are applied in the order in which they were submitted.
pub(crate) enum Step {
    Publish(Record),
    Join(Box<Join>),
    /// Gives all followers a new snapshot.
    Restart,
    /// Like `Restart`, but nobody is present until that snapshot has admitted them.
    Recheck,
    /// Reports how many records a subscription has been sent.
    Locate {
        subscription: u64,
        to: oneshot::Sender<u64>,
    },
    /// Closes all subscriptions, because the instance has ended.
    Close {
        is_stopped: bool,
    },
}

/// A follower whose snapshot has been taken. It is present only once it is [admitted](Publisher::admit).
pub(crate) struct Join {
    /// `None` for this nest.
    pub(super) nest: Option<NestId>,
    pub(super) join_id: u64,
    pub(super) replaces: Option<u64>,
    pub(super) presence: Option<Presence>,
    pub(super) previous_presence: Option<PreviousPresence>,
    pub(super) extra_records: Option<ExtraRecords>,
    pub(super) joined: oneshot::Sender<Result<Joined, Refusal>>,
}

pub(super) struct Joined {
    pub(super) subscription: u64,
    pub(super) session: Option<Session>,
    /// Set if the follower will become present when it is admitted.
    pending_presence: Option<PendingPresence>,
}

/// A follower that has a subscription, and is about to become present.
struct PendingPresence {
    join_id: u64,
    presence: Presence,
    is_return: bool,
    /// Whether the follower still has its old entry in the subscription, as it does after it has lagged. The limits
    /// don't apply to it then.
    has_slot: bool,
}

impl Publisher {
    /// Makes the feed of the instance that is hatching. `None` if it has one already.
    pub(crate) fn open(entry: &Arc<BirdEntry>, limits: Limits) -> Option<Arc<Self>> {
        let plane = &entry.home;
        let mut by_name = lock(&Feeds::of(plane).publishers.by_name);
        if let Some(publisher) = by_name.get(&entry.name) {
            // A `restore` that has failed leaves its feed to `hatch`.
            return (!publisher.has_handle.swap(true, Ordering::Relaxed))
                .then(|| publisher.clone());
        }
        let (id, opened) = ((plane.me(), Feeds::of(plane).fresh_number()), plane.now());
        let (has_handle, state) = (AtomicBool::new(true), Mutex::default());
        let publisher = Arc::new(Self {
            entry: entry.clone(),
            has_handle,
            recent_events: AtomicU32::new(0),
            id,
            limits,
            opened,
            state,
        });
        if !plane.is_closed() {
            by_name.insert(entry.name.clone(), publisher.clone());
        }
        Some(publisher)
    }

    /// Notes that the bird has dropped its handle.
    pub(crate) fn release(&self) {
        self.has_handle.store(false, Ordering::Relaxed);
    }

    pub(crate) fn plane(&self) -> &Arc<DataPlane> {
        &self.entry.home
    }

    pub(crate) fn name(&self) -> &BirdName {
        &self.entry.name
    }

    pub(crate) fn followers(&self) -> usize {
        lock(&self.state).followers()
    }

    /// Everybody who is present.
    pub(crate) fn present(&self) -> Record {
        lock(&self.state).presence.list()
    }

    /// Returns why nobody can be present with this name and value.
    pub(super) fn check_presence(&self, name: &str, value: &[u8]) -> Result<(), String> {
        check_presence_size(name, value)?;
        (self.limits.check_value)(self.plane(), value).map_err(|error| error.to_string())
    }

    pub(crate) fn listen(&self, listener: Listener, address: Box<dyn Send>) {
        let mut state = lock(&self.state);
        state.listener = Some(listener);
        state.listener_address = Some(address);
    }

    /// Call this when the instance begins to end. The address is usually its own, and a move would wait for it.
    pub(crate) fn release_listener_address(&self) {
        lock(&self.state).listener_address = None;
    }

    /// Applies a step after all earlier ones. If `precondition` returns one, the step also waits for that.
    pub(crate) fn take(
        self: &Arc<Self>,
        step: Step,
        precondition: impl FnOnce() -> Option<Precondition>,
    ) {
        let mut state = lock(&self.state);
        let has_no_receiver = matches!(&step, Step::Publish(record) if !state.is_wanted(record));
        let is_void = state.is_undone && !matches!(step, Step::Close { .. });
        if state.is_closed || is_void || (has_no_receiver && state.held.is_empty()) {
            return;
        }
        let precondition = precondition();
        let is_first = state.held.is_empty();
        if precondition.is_none() && is_first {
            return self.apply(&mut state, step);
        }
        state.held.push(step, precondition);
        drop(state);
        if is_first && let Ok(runtime) = tokio::runtime::Handle::try_current() {
            runtime.spawn(tasks::erased(self.clone().release_held()));
        }
    }

    /// Sends a record to the followers of this moment, ahead of the steps that wait. Drops it if one of them is a
    /// recheck, because a follower that is about to be refused must not get it.
    pub(crate) fn publish_at_once(self: &Arc<Self>, record: &Record) {
        let state = &mut *lock(&self.state);
        if !state.held.has_recheck() {
            self.broadcast(state, record);
        }
    }

    /// Publishes a signal at once, if its sender is a follower on this nest (`None`) or another one.
    pub(super) fn forward_signal(self: &Arc<Self>, nest: Option<NestId>, signal: Signal) {
        let state = &mut *lock(&self.state);
        let (subscription, join_id) = signal.from;
        let own = state
            .subscriptions
            .iter()
            .find(|candidate| (candidate.id, candidate.nest()) == (subscription, nest));
        if own.is_some_and(|own| own.followers.contains_key(&join_id)) {
            self.broadcast(state, &Record::new(Content::Signal(signal)));
        }
    }

    async fn release_held(self: Arc<Self>) {
        loop {
            let should_apply = lock(&self.state).held.take_first_condition();
            let should_apply = match should_apply {
                Some(should_apply) => should_apply.await,
                None => Ok(true),
            };
            let mut state = lock(&self.state);
            let Some(step) = state.held.pop() else { return };
            // A failed commit ends the instance. Later events are dropped, too, so that followers see no gap.
            state.is_undone |= should_apply.is_err();
            if (!state.is_undone && should_apply == Ok(true)) || matches!(step, Step::Close { .. })
            {
                self.apply(&mut state, step);
            }
            if state.held.is_empty() {
                return;
            }
        }
    }

    fn apply(self: &Arc<Self>, state: &mut State, step: Step) {
        match step {
            Step::Publish(record) => self.broadcast(state, &record),
            Step::Join(join) => self.join(state, *join),
            Step::Restart => self.close_subscriptions(state, LeaveReason::Returns, |_| true),
            Step::Recheck => {
                self.close_subscriptions(state, LeaveReason::Returns, |_| true);
                state.presence.hide_all(self.plane().now());
                self.note_changes(state);
            }
            Step::Locate { subscription, to } => {
                if let Some(own) =
                    state.subscriptions.iter().find(|candidate| candidate.id == subscription)
                {
                    let _ = to.send(own.records());
                }
            }
            Step::Close { is_stopped } => {
                for subscription in &state.subscriptions {
                    lock(&Feeds::of(self.plane()).publishers.by_subscription)
                        .remove(&subscription.id);
                    subscription
                        .send(self.plane(), if is_stopped { Item::Stopped } else { Item::Closed });
                }
                *state = State { is_closed: true, ..State::default() };
            }
        }
    }

    fn broadcast(self: &Arc<Self>, state: &mut State, record: &Record) {
        let plane = self.plane();
        let subscriptions = state.subscriptions.iter_mut();
        let behind: Vec<_> = subscriptions
            .filter_map(|subscription| {
                (!subscription.offer(plane, record)).then_some(subscription.id)
            })
            .collect();
        if !behind.is_empty() {
            Feeds::of(plane).counts.lags.fetch_add(behind.len() as u64, Ordering::Relaxed);
            self.close_subscriptions(state, LeaveReason::Returns, |subscription| {
                behind.contains(&subscription.id)
            });
        }
    }

    fn join(self: &Arc<Self>, state: &mut State, join: Join) {
        let Join { nest, join_id, replaces, presence, previous_presence, extra_records, joined } =
            join;
        if joined.is_closed() {
            return;
        }
        let (plane, now) = (self.plane(), self.plane().now());
        self.close_subscriptions(state, LeaveReason::Returns, |subscription| {
            subscription.server().is_some_and(PullServer::is_closed)
        });
        if let Some((_, list)) = previous_presence.filter(|(feed, _)| *feed != self.id) {
            let is_valid = |name: &str, value: &[u8]| self.check_presence(name, value).is_ok();
            if let Some(change) = state.presence.inherit(&list, is_valid, now) {
                if now.since(self.opened) > HANDOVER_WINDOW {
                    state.listener.iter().for_each(|tell| tell(&change));
                }
                self.broadcast(state, &Record::new(Content::Presence(change)));
            }
        }
        let at = state.subscriptions.iter().position(|subscription| subscription.nest() == nest);
        let has_slot = at
            .zip(replaces)
            .is_some_and(|(at, old)| state.subscriptions[at].followers.contains_key(&old));
        let refusal = match &presence {
            _ if has_slot => None,
            _ if state.followers() >= self.limits.max_followers => {
                Some(Refusal::TooManyFollowers(self.limits.max_followers))
            }
            Some(presence) if !state.presence.has_room(&presence.name, &presence.value) => {
                Some(Refusal::TooManyPresent)
            }
            _ => None,
        };
        let outcome = refusal.map_or(Ok(()), Err).map(|()| {
            let at = at.unwrap_or_else(|| self.open_subscription(state, nest));
            let subscription = &mut state.subscriptions[at];
            extra_records.into_iter().for_each(|extra_records| subscription.grant(extra_records));
            let is_return = replaces.is_some();
            let pending_presence =
                presence.map(|presence| PendingPresence { join_id, presence, is_return, has_slot });
            subscription.followers.insert(join_id, None);
            subscription.send(plane, Item::Joined(join_id));
            Joined {
                subscription: subscription.id,
                session: subscription.server().map(|server| server.session),
                pending_presence,
            }
        });
        self.note_changes(state);
        let _ = joined.send(outcome);
    }

    /// Makes a provisional follower present after its snapshot has accepted it, unless it has lost its subscription
    /// since.
    pub(super) fn admit(self: &Arc<Self>, joined: &mut Joined) -> Result<(), Refusal> {
        let Some(pending_presence) = joined.pending_presence.take() else { return Ok(()) };
        let state = &mut *lock(&self.state);
        let subscription =
            state.subscriptions.iter_mut().find(|candidate| candidate.id == joined.subscription);
        let Some(slot) = subscription
            .and_then(|subscription| subscription.followers.get_mut(&pending_presence.join_id))
        else {
            return Ok(());
        };
        let Presence { name, value, .. } = &pending_presence.presence;
        if !pending_presence.has_slot && !state.presence.has_room(name, value) {
            return Err(Refusal::TooManyPresent);
        }
        *slot = Some(pending_presence.connect(
            joined.subscription,
            &mut state.presence,
            self.plane().now(),
        ));
        self.note_changes(state);
        Ok(())
    }

    /// Stops keeping a name for a returning follower that was refused.
    pub(super) fn stop_waiting_for(&self, name: &str) {
        lock(&self.state).presence.stop_waiting_for(name);
    }

    /// Returns the position of the new subscription.
    fn open_subscription(self: &Arc<Self>, state: &mut State, nest: Option<NestId>) -> usize {
        let plane = self.plane();
        let feeds = Feeds::of(plane);
        let id = feeds.fresh_number();
        lock(&feeds.publishers.by_subscription).insert(id, self.clone());
        let sink = match nest {
            Some(nest) => Sink::Remote(feeds.servers.open_subscription(plane, nest, id)),
            None => Sink::Local(Replica::new(plane, id, None, feeds.clients.ended_here.clone())),
        };
        let subscription = Subscription::new(id, sink);
        subscription.send(plane, Item::Opened(self.id, state.presence.list()));
        state.subscriptions.push(subscription);
        state.awake = self.entry.awake().upgrade();
        state.subscriptions.len() - 1
    }

    /// Removes a follower that has ended.
    pub(super) fn leave(self: &Arc<Self>, nest: Option<NestId>, subscription: u64, join_id: u64) {
        let state = &mut *lock(&self.state);
        let Some(subscription) = state
            .subscriptions
            .iter_mut()
            .find(|candidate| (candidate.id, candidate.nest()) == (subscription, nest))
        else {
            return;
        };
        if let Some(connection) = subscription.followers.remove(&join_id).flatten() {
            state.presence.leave(&connection, LeaveReason::Gone, self.plane().now());
        }
        self.close_subscriptions(state, LeaveReason::Gone, |subscription| {
            subscription.followers.is_empty()
        });
    }

    fn close_subscriptions(
        self: &Arc<Self>,
        state: &mut State,
        reason: LeaveReason,
        which: impl Fn(&Subscription) -> bool,
    ) {
        let plane = self.plane();
        for subscription in state.subscriptions.extract_if(.., |subscription| which(subscription)) {
            let now = plane.now();
            for connection in subscription.followers.values().flatten() {
                state.presence.leave(connection, reason, now);
            }
            lock(&Feeds::of(plane).publishers.by_subscription).remove(&subscription.id);
            subscription.send(plane, Item::Closed);
        }
        self.note_changes(state);
    }

    /// Schedules the next batch of presence, or lets a bird without followers become idle.
    fn note_changes(self: &Arc<Self>, state: &mut State) {
        if !state.presence.is_flushed() && !self.plane().is_closed() {
            let mut unflushed = lock(&Feeds::of(self.plane()).publishers.unflushed);
            unflushed.entry(self.id.1).or_insert_with(|| self.clone());
        } else if state.subscriptions.is_empty() {
            state.awake = None;
        }
    }

    fn flush_presence(self: &Arc<Self>, now: Time) {
        let state = &mut *lock(&self.state);
        let change = state.presence.flush(now);
        state.watcher.wake();
        if let Some(for_bird) = state.presence.change_for_bird(change.as_ref(), now) {
            state.listener.iter().for_each(|tell| tell(&for_bird));
        }
        if let Some(change) = change {
            self.broadcast(state, &Record::new(Content::Presence(change)));
        }
        self.note_changes(state);
    }
}

impl PendingPresence {
    fn connect(self, subscription: u64, list: &mut PresenceList, now: Time) -> Box<Connection> {
        let Presence { name, value, since } = self.presence;
        let follower = (subscription, self.join_id);
        let connection = Connection { name: name.into(), since, follower };
        list.join(connection.clone(), value, self.is_return, now);
        Box::new(connection)
    }
}

impl State {
    fn is_wanted(&self, record: &Record) -> bool {
        self.subscriptions.iter().any(|subscription| subscription.wants(record))
    }

    fn followers(&self) -> usize {
        self.subscriptions.iter().map(|subscription| subscription.followers.len()).sum()
    }
}
