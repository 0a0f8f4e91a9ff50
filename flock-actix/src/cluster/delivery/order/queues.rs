//! The messages that can't be routed now, in one queue for each bird. The data thread routes them again.
//!
//! A queue has two parts. *Passing* messages have come from another nest, or have left a mailbox here. They all take
//! one link, that of the bird's thread. The nest's *own* new messages take the links of their senders. These are the
//! younger ones, so they wait until the others have arrived.

use std::collections::{HashMap, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use flock_proto::Needs;
use flock_proto::{Course, Hlc, NestId, SpeciesId, Time, View, hash64};
use tokio::sync::Notify;
use tokio::time::timeout;

use crate::base::collections::SortedSet;
use crate::base::error::CallError;
use crate::base::runtime::lock;
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::bird_entry::BirdEntry;
use crate::cluster::delivery::envelope::Envelope;
use crate::cluster::delivery::order::PATIENCE;
use crate::cluster::delivery::order::probe::PROBE;
use crate::cluster::delivery::order::switch::Switch;
use crate::cluster::delivery::send::{Routed, Source};
use crate::cluster::memory::messages::{MessageBudget, QueueCharge};
use crate::cluster::transport::interface::DataLink;

/// The messages of a queue that has found no route for this long fail.
const ROUTE_WITHIN: Duration = Duration::from_secs(60);

/// How many messages are routed before the data thread does other work.
const MESSAGES_AT_ONCE: usize = 256;

/// How many queues without a route are tried again in one sweep.
const QUEUES_AT_ONCE: usize = 2048;

/// All queues together may always hold this much, however full the nest's mailboxes are.
const RESERVED: usize = 1 << 20;

/// What becomes of the messages that have left a mailbox.
#[derive(Clone)]
pub(crate) enum Fate {
    Reroute,
    /// They follow their bird to this nest.
    Follow(NestId),

    Fail(CallError),
    /// The bird doesn't exist. Only messages that were made after this time may start it.
    StartOrFail(Hlc),
    /// Messages that can't start the bird go to this nest, the name's owner on the ring.
    StartOrForward(NestId),
}

pub(crate) struct RouteQueues {
    /// Whether a queue or a switch exists. Each message checks this first, to avoid the lock.
    is_active: AtomicBool,
    state: Mutex<State>,
    has_work: Notify,
}

struct State {
    queues: HashMap<Arc<str>, Queue>,
    /// The queues to route at once, and those to try again at the next sweep.
    ready: VecDeque<Arc<str>>,
    later: VecDeque<Arc<str>>,
    switches: Vec<Arc<Switch>>,
    bytes: usize,
    charge: QueueCharge,
    is_closed: bool,
}

#[derive(Default)]
struct Queue {
    /// Messages that go before all others, once the data thread has applied their fate.
    returned: VecDeque<Returned>,
    passing: VecDeque<Queued>,
    own: VecDeque<Queued>,
    /// Whether the data thread is just routing a passing message.
    is_passing_one: bool,
    bytes: usize,
    /// The link that passing messages of this nest's own senders have taken.
    unconfirmed: Option<Arc<dyn DataLink>>,
    is_confirming: bool,
    /// Set while misrouted messages wait for their senders' nests.
    is_gathering: bool,
    turn: Turn,
    stuck_since: Option<Time>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Turn {
    #[default]
    None,
    Now,
    Later,
}

struct Returned {
    /// `None` for the unsent messages of a link.
    from: Option<(Arc<BirdEntry>, Fate)>,
    messages: Vec<Envelope>,
}

struct Queued {
    envelope: Envelope,
    source: Source,
    size: usize,
}

/// What the data thread does next for a queue.
enum Next {
    Sort(Returned),
    Route(Queued),
    Confirm(Arc<dyn DataLink>),
    Nothing,
}

impl Queue {
    fn has_passing(&self) -> bool {
        self.is_passing_one || !self.returned.is_empty() || !self.passing.is_empty()
    }

    fn part_for(&mut self, source: Source) -> &mut VecDeque<Queued> {
        if source.is_own() { &mut self.own } else { &mut self.passing }
    }

    fn messages(&self) -> impl Iterator<Item = &Envelope> {
        let returned = self.returned.iter().flat_map(|returned| &returned.messages);
        returned.chain(self.passing.iter().chain(&self.own).map(|queued| &queued.envelope))
    }
}

impl State {
    fn schedule(&mut self, name: &Arc<str>, turn: Turn) {
        if let Some(queue) = self.queues.get_mut(name)
            && ![Turn::Now, turn].contains(&queue.turn)
        {
            queue.turn = turn;
            if turn == Turn::Now { &mut self.ready } else { &mut self.later }
                .push_back(name.clone());
        }
    }

    fn put_front(&mut self, name: &str, queued: Queued) {
        let Some(queue) = self.queues.get_mut(name) else { return };
        (queue.bytes, self.bytes) = (queue.bytes + queued.size, self.bytes + queued.size);
        queue.part_for(queued.source).push_front(queued);
    }

    fn next(&mut self, name: &str) -> Next {
        let Some(queue) = self.queues.get_mut(name) else { return Next::Nothing };
        queue.is_passing_one = !queue.returned.is_empty() || !queue.passing.is_empty();
        if queue.is_gathering {
            return Next::Nothing;
        }
        if let Some(returned) = queue.returned.pop_front() {
            return Next::Sort(returned);
        }
        if !queue.is_passing_one && queue.is_confirming {
            return Next::Nothing;
        }
        if let Some(link) = queue.unconfirmed.take_if(|_| !queue.is_passing_one) {
            queue.is_confirming = true;
            return Next::Confirm(link);
        }
        let Some(queued) = queue.passing.pop_front().or_else(|| queue.own.pop_front()) else {
            self.queues.remove(name);
            return Next::Nothing;
        };
        (queue.bytes, self.bytes) = (queue.bytes - queued.size, self.bytes - queued.size);
        Next::Route(queued)
    }
}

impl RouteQueues {
    pub(crate) fn new(budget: &Arc<MessageBudget>) -> Self {
        let state = State {
            queues: HashMap::new(),
            ready: VecDeque::new(),
            later: VecDeque::new(),
            switches: Vec::new(),
            bytes: 0,
            charge: QueueCharge::new(budget),
            is_closed: false,
        };
        Self {
            is_active: AtomicBool::new(false),
            state: Mutex::new(state),
            has_work: Notify::new(),
        }
    }

    #[inline(always)]
    pub(crate) fn is_active(&self) -> bool {
        self.is_active.load(Ordering::SeqCst)
    }

    /// Whether a message must wait, because it could overtake an older one. Ask after the bird's entry was looked up,
    /// because its messages may come here at any moment.
    #[inline(always)]
    pub(crate) fn holds_back(
        &self,
        name: &str,
        species: SpeciesId,
        source: Source,
        view: &View,
    ) -> bool {
        self.is_active() && self.has_older(name, species, source, view)
    }

    #[cold]
    fn has_older(&self, name: &str, species: SpeciesId, source: Source, view: &View) -> bool {
        let state = lock(&self.state);
        let is_older = |queue: &Queue| match source {
            Source::Sender => true,
            Source::Peer => queue.has_passing(),
            Source::OwnQueue(_) | Source::PassingQueue(_) | Source::BatchFor(..) => {
                !queue.returned.is_empty()
            }
        };
        let is_switching = |switch: &Arc<Switch>| switch.holds(hash64(name), species, view);
        state.queues.get(name).is_some_and(is_older)
            || (source.is_own() && state.switches.iter().any(is_switching))
    }

    /// Queues a message of `size` bytes. `has_route` says that only older messages are in its way. Returns the message
    /// if there is no room, or if the nest is closed.
    pub(crate) fn add(
        &self,
        name: &str,
        (envelope, size): (Envelope, usize),
        source: Source,
        has_route: bool,
    ) -> Result<(), Envelope> {
        self.change(|state| {
            let (held, budget) =
                (state.queues.get(name).map_or(0, |it| it.bytes), &state.charge.budget);
            let has_room = (held == 0 || held + size <= budget.mailbox)
                && (state.bytes < RESERVED || budget.has_room(!envelope.info().is_call));
            if state.is_closed || !has_room {
                return Err(envelope);
            }
            state.bytes += size;
            let known = state.queues.get_key_value(name).map(|(name, _)| name.clone());
            let name = known.unwrap_or_else(|| name.into());
            let queue = state.queues.entry(name.clone()).or_default();
            queue.bytes += size;
            queue.part_for(source).push_back(Queued { envelope, source, size });
            if queue.turn == Turn::None {
                state.schedule(&name, if has_route { Turn::Now } else { Turn::Later });
            }
            Ok(())
        })
    }

    /// Puts older messages before all that wait: those that have left the mailbox of an entry, or those that a link has
    /// left unsent. Returns them if the nest is closed.
    pub(crate) fn add_older(
        &self,
        name: &str,
        from: Option<(Arc<BirdEntry>, Fate)>,
        messages: Vec<Envelope>,
    ) -> Vec<Envelope> {
        if messages.is_empty() {
            return messages;
        }
        self.change(|state| {
            if state.is_closed {
                return messages;
            }
            let name = Arc::from(name);
            state
                .queues
                .entry(Arc::clone(&name))
                .or_default()
                .returned
                .push_back(Returned { from, messages });
            state.schedule(&name, Turn::Now);
            Vec::new()
        })
    }

    pub(super) fn begin_switch(&self, switch: Arc<Switch>) {
        self.change(|state| state.switches.push(switch));
    }

    /// Call this whenever a switch holds fewer names.
    pub(super) fn on_switched(&self) {
        self.change(|state| state.switches.retain(|switch| !switch.is_over()));
        self.try_again(usize::MAX);
    }

    /// Whether this nest holds messages back because earlier ones may still be on their way to `nest`.
    pub(super) fn is_switching_from(&self, nest: NestId) -> bool {
        lock(&self.state).switches.iter().any(|switch| switch.awaits(nest))
    }

    /// Whether a batch of misrouted messages is on its way to `nest`.
    pub(super) fn is_passing_to(&self, nest: NestId) -> bool {
        let is_for_nest =
            |next: &Queued| matches!(next.source, Source::BatchFor(to, _) if to == nest);
        lock(&self.state)
            .queues
            .values()
            .any(|queue| queue.passing.front().is_some_and(is_for_nest))
    }

    pub(super) fn is_switching(&self) -> bool {
        !lock(&self.state).switches.is_empty()
    }

    pub(super) fn names(&self) -> Vec<Arc<str>> {
        lock(&self.state).queues.keys().cloned().collect()
    }

    pub(super) fn has(&self, name: &str) -> bool {
        lock(&self.state).queues.contains_key(name)
    }

    pub(crate) fn sweep(&self) {
        if self.is_active() {
            self.try_again(QUEUES_AT_ONCE);
        }
    }

    fn try_again(&self, most: usize) {
        self.change(|state| {
            for _ in 0..most.min(state.later.len()) {
                let Some(name) = state.later.pop_front() else { break };
                state.schedule(&name, Turn::Now);
            }
        });
    }

    /// The names with passing messages, each with the species that one of these is for.
    pub(super) fn passing(&self) -> Vec<(Arc<str>, SpeciesId)> {
        let state = lock(&self.state);
        let passing = state.queues.iter().filter(|(_, queue)| queue.has_passing());
        let with_species = |(name, queue): (&Arc<str>, &Queue)| {
            Some((name.clone(), queue.messages().next()?.info().species))
        };
        passing.filter_map(with_species).collect()
    }

    pub(super) fn has_passing(&self, name: &str) -> bool {
        lock(&self.state).queues.get(name).is_some_and(Queue::has_passing)
    }

    pub(crate) fn is_empty(&self) -> bool {
        lock(&self.state).queues.is_empty()
    }

    #[cfg(any(feature = "metrics", feature = "testing"))]
    pub(crate) fn len(&self) -> usize {
        let returned =
            |queue: &Queue| queue.returned.iter().map(|it| it.messages.len()).sum::<usize>();
        let length = |queue: &Queue| returned(queue) + queue.passing.len() + queue.own.len();
        lock(&self.state).queues.values().map(length).sum()
    }

    /// Removes all messages, and takes no further ones.
    pub(crate) fn close(&self) -> Vec<(Arc<str>, Vec<Envelope>)> {
        let queues = self.change(|state| {
            (state.is_closed, state.bytes) = (true, 0);
            state.switches.clear();
            std::mem::take(&mut state.queues)
        });
        let messages = |Queue { returned, passing, own, .. }| {
            let returned = returned.into_iter().flat_map(|returned| returned.messages);
            returned.chain(passing.into_iter().chain(own).map(|queued| queued.envelope)).collect()
        };
        let mut all: Vec<_> =
            queues.into_iter().map(|(name, queue)| (name, messages(queue))).collect();
        // A simulation must fail them in the same order in each run.
        all.sort_by(|(one, _), (other, _)| one.cmp(other));
        all
    }

    /// Resolves when a queue is ready to be routed.
    pub(crate) async fn ready(&self) {
        self.has_work.notified().await;
    }

    fn change<R>(&self, change: impl FnOnce(&mut State) -> R) -> R {
        let mut state = lock(&self.state);
        let was_idle = state.ready.is_empty();
        let result = change(&mut state);
        let bytes = state.bytes;
        state.charge.set(bytes);
        self.is_active
            .store(!state.queues.is_empty() || !state.switches.is_empty(), Ordering::SeqCst);
        if was_idle && !state.ready.is_empty() {
            self.has_work.notify_one();
        }
        result
    }
}

impl DataPlane {
    /// Routes some of the queued messages. Only one task may call this.
    pub(crate) fn route_queued(self: &Arc<Self>) {
        let mut steps = MESSAGES_AT_ONCE;
        while steps > 0 {
            let Some(name) = lock(&self.queues.state).ready.pop_front() else { return };
            let turn = loop {
                steps -= 1;
                match self.advance_queue(&name) {
                    Turn::Now if steps > 0 => {}
                    turn => break turn,
                }
            };
            self.queues.change(|state| {
                let Some(queue) = state.queues.get_mut(&name) else { return };
                (queue.turn, queue.is_passing_one) = (Turn::None, false);
                // Messages may have arrived, or the confirmation, since the queue had nothing to do.
                let has_news = !queue.is_gathering && (queue.has_passing() || !queue.is_confirming);
                match turn {
                    Turn::None if !has_news => {}
                    Turn::Later if queue.returned.is_empty() => state.schedule(&name, Turn::Later),
                    _ => state.schedule(&name, Turn::Now),
                }
            });
        }
        self.queues.has_work.notify_one();
    }

    /// Takes one step for a queue, and returns when it needs the next.
    fn advance_queue(self: &Arc<Self>, name: &Arc<str>) -> Turn {
        match self.queues.change(|state| state.next(name)) {
            Next::Nothing => return Turn::None,
            Next::Route(queued) => return self.route_first(name, queued),
            Next::Sort(Returned { from, messages }) => {
                let kept = messages.into_iter().filter_map(|envelope| match &from {
                    Some((entry, fate)) => self.apply_fate(entry, fate, envelope),
                    None => Some((envelope, Source::PassingQueue(None))),
                });
                let queued = |(envelope, source): (Envelope, _)| Queued {
                    size: envelope.size(),
                    envelope,
                    source,
                };
                self.put_back(name, kept.map(queued).collect());
            }
            Next::Confirm(link) => {
                let (plane, name) = (self.clone(), name.clone());
                self.spawn(async move {
                    let (nest, ring) = (link.peer(), plane.view().owner(hash64(&name)));
                    plane.ping(link, PATIENCE).await;
                    if ring != Some(nest) {
                        // The nest's own messages will take another way.
                        let _ = timeout(PATIENCE, plane.flush_in_own_view(nest)).await;
                    }
                    plane.queues.change(|state| {
                        state
                            .queues
                            .get_mut(&name)
                            .into_iter()
                            .for_each(|queue| queue.is_confirming = false);
                        state.schedule(&name, Turn::Now);
                    });
                });
            }
        }
        Turn::Now
    }

    /// Returns the message if it is to be routed, with what is known about its way.
    fn apply_fate(
        &self,
        entry: &BirdEntry,
        fate: &Fate,
        envelope: Envelope,
    ) -> Option<(Envelope, Source)> {
        let route = match fate {
            Fate::Reroute => Ok(None),
            Fate::Follow(nest) => return Some((envelope, Source::BatchFor(*nest, Course::Back))),
            Fate::Fail(error) => Err(error.clone()),
            Fate::StartOrFail(stopped) => {
                self.check_start(entry, envelope.info(), *stopped).map(|()| None)
            }
            Fate::StartOrForward(owner) => {
                Ok((!self.may_start(entry, envelope.info())).then_some(*owner))
            }
        };
        match route {
            Ok(to) => return Some((envelope, Source::PassingQueue(to))),
            Err(error) => self.losses.fail(entry.name.as_str(), envelope, error),
        }
        None
    }

    fn route_first(
        self: &Arc<Self>,
        name: &Arc<str>,
        Queued { envelope, source, size }: Queued,
    ) -> Turn {
        let now = self.now();
        if envelope.is_over(now) {
            self.losses.fail(name, envelope, CallError::TimedOut);
            return Turn::Now;
        }
        let needs_confirmation = !source.is_own() && self.members.is_me(envelope.info().origin);
        let update = |update: &mut dyn FnMut(&mut Queue)| {
            lock(&self.queues.state).queues.get_mut(name).into_iter().for_each(update);
        };
        match self.route_message(name, hash64(name), source, envelope) {
            Routed::Taken(link) => update(&mut |queue| {
                queue.stuck_since = None;
                if needs_confirmation && link.is_some() {
                    queue.unconfirmed.clone_from(&link);
                }
            }),
            Routed::NoRoom(envelope) => self.losses.lose(name, envelope),
            Routed::Misrouted(envelope) => {
                self.put_back(name, vec![Queued { envelope, source, size }]);
                self.gather(name);
                return Turn::None;
            }
            Routed::Behind(envelope) | Routed::NoRoute(envelope) => {
                let mut since = now;
                update(&mut |queue| since = *queue.stuck_since.get_or_insert(now));
                if now < since + ROUTE_WITHIN {
                    self.put_back(name, vec![Queued { envelope, source, size }]);
                    return Turn::Later;
                }
                self.losses.fail(name, envelope, CallError::TimedOut);
            }
        }
        Turn::Now
    }

    /// Stops a queue until it has all its misrouted messages, and then chooses their next nest.
    fn gather(self: &Arc<Self>, name: &Arc<str>) {
        let (mut nests, mut has_own) = (SortedSet::new(), false);
        let count = lock(&self.queues.state).queues.get_mut(name).map_or(0, |queue| {
            queue.is_gathering = true;
            let messages = queue
                .passing
                .iter()
                .map(|queued| &queued.envelope)
                .filter(|it| it.info().message != PROBE);
            for message in messages {
                match message.came_over() {
                    Some(link) => _ = nests.insert(link.peer()),
                    None => has_own = true,
                }
            }
            queue.passing.len()
        });
        let (plane, name) = (self.clone(), name.clone());
        self.spawn(async move {
            let view = plane.view_shared_with(&Vec::from_iter(nests.iter().copied())).await;
            // The batch may have messages of this nest, whose earlier ones have taken other links.
            if let Some(owner) = view.owner(hash64(&name)).filter(|_| has_own) {
                plane.confirm(plane.links_to(owner, Some(hash64(&name))), PATIENCE).await;
            }
            let hash = hash64(&name);
            let is_here = plane.table.find(&name, hash).is_some_and(|entry| entry.with(|state| state.instance.is_some()));
            plane.queues.change(|state| {
                let Some(queue) = state.queues.get_mut(&name) else { return };
                for (at, Queued { envelope, source, .. }) in queue.passing.iter_mut().enumerate() {
                    let is_gathered = at < count || envelope.came_over().is_some_and(|link| nests.contains(&link.peer()));
                    let has_way = plane.waits_for_return(envelope).is_some() || matches!(*source, Source::BatchFor(nest, _) if plane.is_other_member(nest));
                    if is_gathered && !has_way && let Some(owner) = view.owner_for(hash, Needs::of(envelope.info().species)) {
                        // If the bird has come here meanwhile, they stay.
                        let course = if envelope.info().course == Course::Back { Course::Back } else { Course::ToOwner };
                        *source = Source::BatchFor(if is_here { view.me() } else { owner }, course);
                    }
                }
                queue.is_gathering = false;
                state.schedule(&name, Turn::Now);
            });
        });
    }

    fn put_back(&self, name: &str, mut messages: Vec<Queued>) {
        self.queues.change(|state| {
            while let Some(queued) = messages.pop_if(|_| !state.is_closed) {
                state.put_front(name, queued);
            }
        });
        self.losses.fail_all(
            name,
            messages.into_iter().map(|queued| queued.envelope),
            &CallError::Leaving,
        );
    }
}
