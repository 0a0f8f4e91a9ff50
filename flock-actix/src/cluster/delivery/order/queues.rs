//! The messages that can't be routed now, in one queue for each bird. The data thread routes them again.
//!
//! A queue has two parts. *Passing* messages have come from another nest, or have left a mailbox here. They all take
//! one link, that of the bird's thread. The nest's *own* new messages take the links of their senders. These are the
//! younger ones, so they wait until the others have arrived.

mod routing;

use std::collections::{HashMap, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use flock_proto::{Course, Hlc, NestId, SpeciesId, Time, View, hash64};
use tokio::sync::Notify;

use crate::base::error::CallError;
use crate::base::runtime::lock;
use crate::cluster::delivery::bird_entry::BirdEntry;
use crate::cluster::delivery::envelope::Envelope;
use crate::cluster::delivery::order::switch::Switch;
use crate::cluster::delivery::send::Source;
use crate::cluster::memory::messages::{MessageBudget, QueueCharge};
use crate::cluster::transport::interface::DataLink;

/// Messages that have found no nest for this long fail.
pub(crate) const ROUTE_WITHIN: Duration = Duration::from_secs(60);

/// How many queues without a route are tried again in one sweep.
const QUEUES_AT_ONCE: usize = 2048;

/// All queues together may always hold this much, however full the nest's mailboxes are.
const RESERVED: usize = 1 << 20;

/// What becomes of the messages that have left a mailbox.
#[derive(Clone)]
pub(crate) enum Fate {
    Reroute,
    /// They go to this nest together.
    GoTo(NestId, Course),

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

    /// Whether messages to this bird go to another nest than `me`, whoever owns the name now.
    pub(super) fn has_batch_for_other(&self, name: &str, me: NestId) -> bool {
        let is_for_other =
            |next: &Queued| matches!(next.source, Source::BatchFor(to, _) if to != me);
        lock(&self.state)
            .queues
            .get(name)
            .is_some_and(|queue| queue.passing.iter().any(is_for_other))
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

    /// Without room for a lookup, most queues would only be put back.
    pub(crate) fn sweep(&self, has_room_for_look_up: bool) {
        if self.is_active() {
            self.try_again(if has_room_for_look_up { QUEUES_AT_ONCE } else { QUEUES_AT_ONCE / 16 });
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
