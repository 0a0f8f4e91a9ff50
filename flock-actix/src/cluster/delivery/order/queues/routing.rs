//! The data thread's work on the queues: it routes their messages, one queue at a time.

use std::sync::Arc;

use flock_proto::{Course, Needs, NestId, View, hash64};
use tokio::time::timeout;

use crate::base::collections::SortedSet;
use crate::base::error::CallError;
use crate::base::runtime::lock;
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::bird_entry::BirdEntry;
use crate::cluster::delivery::envelope::Envelope;
use crate::cluster::delivery::order::PATIENCE;
use crate::cluster::delivery::order::probe::{self, PROBE};
use crate::cluster::delivery::order::queues::{
    Fate, Next, Queue, Queued, ROUTE_WITHIN, Returned, Turn,
};
use crate::cluster::delivery::send::{Routed, Source};

/// How many messages are routed before the data thread does other work.
const MESSAGES_AT_ONCE: usize = 256;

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
                let mut last_cast = None;
                let kept = messages.into_iter().filter_map(|mut envelope| {
                    let Some((entry, fate)) = &from else {
                        return Some((envelope, Source::PassingQueue(None)));
                    };
                    last_cast.inspect(|species| probe::follow(&mut envelope, *species));
                    let (envelope, source) = self.apply_fate(entry, fate, envelope)?;
                    if envelope.counts_if_lost() {
                        last_cast = Some(envelope.info().species);
                    }
                    Some((envelope, source))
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
                        let _ = timeout(PATIENCE, plane.join_flush(nest)).await;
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
            Fate::GoTo(nest, course) => return Some((envelope, Source::BatchFor(*nest, *course))),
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
                // A message that waits for its turn to be looked up may well find a nest.
                if now < since + ROUTE_WITHIN || !self.has_room_for_look_up() {
                    self.put_back(name, vec![Queued { envelope, source, size }]);
                    return Turn::Later;
                }
                self.losses.fail(name, envelope, CallError::TimedOut);
            }
        }
        Turn::Now
    }

    /// Pauses a bird's queue whose first message has reached the wrong nest. When the senders' nests have delivered the
    /// rest, all these messages go to the name's owner together: see `misrouted`.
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
            let hash = hash64(&name);
            let view = plane.view_shared_with(&Vec::from_iter(nests.iter().copied())).await;
            // The batch may have messages of this nest, whose earlier ones have taken other links.
            if let Some(owner) = view.owner(hash).filter(|_| has_own) {
                plane.confirm(plane.links_to(owner, Some(hash)), PATIENCE).await;
            }
            let entry = plane.table.find(&name, hash);
            let is_here = entry.is_some_and(|entry| entry.with(|state| state.instance.is_some()));
            plane.queues.change(|state| {
                let Some(queue) = state.queues.get_mut(&name) else { return };
                // After a further change of the view, they must be gathered again.
                let is_current = view.fingerprint() == plane.view().fingerprint();
                for (at, queued) in queue.passing.iter_mut().enumerate().filter(|_| is_current) {
                    let sender = queued.envelope.came_over().map(|link| link.peer());
                    if at < count || sender.is_some_and(|nest| nests.contains(&nest)) {
                        plane.add_to_batch(queued, &view, hash, is_here.then(|| view.me()));
                    }
                }
                queue.is_gathering = false;
                state.schedule(&name, Turn::Now);
            });
        });
    }

    /// Addresses a misrouted message to the name's owner in `view`, unless it already has a destination. `here` is this
    /// nest's id if the bird now runs here, and takes the owner's place.
    fn add_to_batch(&self, queued: &mut Queued, view: &View, hash: u64, here: Option<NestId>) {
        let info = queued.envelope.info();
        let has_way = self.waits_for_return(&queued.envelope).is_some()
            || matches!(queued.source, Source::BatchFor(nest, _) if self.is_other_member(nest));
        if !has_way && let Some(owner) = view.owner_for(hash, Needs::of(info.species)) {
            queued.source = Source::BatchFor(here.unwrap_or(owner), Course::ToOwner);
        }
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
