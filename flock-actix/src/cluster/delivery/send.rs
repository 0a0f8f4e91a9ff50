//! Routes a call or cast: into a bird's mailbox on this nest, or over a link to the nest that runs
//! the bird.
//!
//! A message to a local bird isn't encoded. Any other goes to the first nest on the ring that can
//! run its species, and stays encoded until the bird handles it.
//!
//! - If that nest's table lacks the bird, the call waits while the core is asked. An unknown name
//!   goes on to its ring owner, because only that nest knows for certain that the name is free.
//! - If no nest can take the message, it waits in a queue. Later messages to the same bird wait behind it: see `order`.
//! - If its link ends, it is routed again only if it wasn't sent. Any other call ends as `OutcomeUnknown`, and any other
//!   cast is counted as lost, although the bird may have handled it.

use std::borrow::Cow;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use arc_swap::Guard;
use flock_proto::Callee;
use flock_proto::{
    BirdName, CallHead, CallId, CallKind, Course, DataFrame, Local, MAX_CALL_HOPS, MessageId,
    Needs, NestId, NestState, SpeciesId, Step, Time, hash64, pass_on, route,
};

use crate::base::codec::{Encoded, Value};
use crate::base::error::CallError;
use crate::base::runtime::threads::Lane;
use crate::base::spans::Parent;
use crate::cluster::delivery::bird_entry::{BirdEntry, BirdPhase};
use crate::cluster::delivery::call_info::{CallInfo, TRY_HOLD};
use crate::cluster::delivery::envelope::Envelope;
use crate::cluster::delivery::order::probe::PROBE;
use crate::cluster::delivery::order::switch::RoutingView;
use crate::cluster::delivery::{DataPlane, MAX_WAITING, hold_state, last_words};
use crate::cluster::transport::interface::{DataLink, LinkError};

/// From where a message comes to be routed.
#[derive(Clone, Copy)]
pub(crate) enum Source {
    /// A sender on this nest has just sent it.
    Sender,
    /// It has just arrived over a link.
    Peer,
    /// It has waited since a sender with this lane sent it.
    OwnQueue(Lane),
    /// It has waited since it arrived, or left a mailbox. If a nest is given, it goes to that owner of the name, unless the
    /// bird table knows better.
    PassingQueue(Option<NestId>),
    /// It goes to this nest together with the messages around it: a mailbox, or misrouted messages.
    BatchFor(NestId, Course),
}

impl Source {
    pub(super) const fn is_own(self) -> bool {
        matches!(self, Self::Sender | Self::OwnQueue(_))
    }
}

/// The result of one attempt to route a message.
pub(super) enum Routed {
    /// A mailbox or this link has taken it, or it has failed.
    Taken(Option<Arc<dyn DataLink>>),
    /// Older messages must go first.
    Behind(Envelope),
    /// It has come here although another nest owns the name.
    Misrouted(Envelope),
    NoRoute(Envelope),
    NoRoom(Envelope),
}

/// What became of a message that this nest has tried to send.
pub(crate) enum Sent {
    /// A mailbox, a link or a queue has taken it.
    Accepted,
    /// The budget for messages is used up.
    NoRoom(Envelope),
    /// It can't be encoded or, in a test, decoded again.
    Failed(CallError),
}

pub(crate) struct RemoteRoute {
    link: Arc<dyn DataLink>,
    dest: NestId,
    /// The entry's [`BirdPhase::Moved`], if the message follows its bird. The gate waits until this is dropped.
    moved: Option<Arc<(NestId, Time)>>,
    _routing: Guard<Arc<RoutingView>>,
}

/// The bird to which a message goes.
#[derive(Clone)]
pub(crate) enum Target {
    /// The bird was in this nest's bird table when the `Target` was created. Calls use the entry
    /// directly.
    Here(Arc<BirdEntry>),
    Named(Arc<NamedBird>),
}

/// The target of a `BirdRef` that was created while its bird had no entry on this nest. Shared by
/// all clones of the `BirdRef`.
pub(crate) struct NamedBird {
    name: BirdName,
    hash: u64,
    home: Option<Arc<DataPlane>>,
}

/// How a message that is made on this nest reaches its bird.
pub(crate) enum DeliveryPath<'a> {
    Inbox(Cow<'a, Arc<BirdEntry>>),
    /// The bird is on another nest, and the link to that nest has room.
    Link(RemoteRoute),
    /// The path isn't known yet. [`DataPlane::dispatch`] must route the message.
    Unknown,
}

impl DeliveryPath<'_> {
    #[inline]
    pub(crate) fn link(&self) -> Option<&dyn DataLink> {
        if let Self::Link(route) = self { Some(&*route.link) } else { None }
    }
}

impl Target {
    pub(crate) fn new(name: BirdName, home: Option<Arc<DataPlane>>) -> Self {
        let hash = name.hash64();
        match home.as_ref().and_then(|home| home.table.find(name.as_str(), hash)) {
            Some(entry) => Self::Here(entry),
            None => Self::Named(Arc::new(NamedBird { name, hash, home })),
        }
    }

    #[inline]
    pub(crate) fn name(&self) -> &BirdName {
        match self {
            Self::Here(entry) => &entry.name,
            Self::Named(bird) => &bird.name,
        }
    }

    #[inline]
    pub(crate) fn hash(&self) -> u64 {
        match self {
            Self::Here(entry) => entry.hash,
            Self::Named(bird) => bird.hash,
        }
    }

    #[inline]
    pub(crate) fn home(&self) -> Option<&Arc<DataPlane>> {
        match self {
            Self::Here(entry) => Some(&entry.home),
            Self::Named(bird) => bird.home.as_ref(),
        }
    }

    /// Encodes a message that a call to a durable bird wraps.
    pub(crate) fn encode(&self, species: &str, message: &dyn Value) -> Result<Encoded, CallError> {
        self.home().ok_or(CallError::Unbound)?.encode(species, message)
    }

    #[inline(always)]
    pub(crate) fn delivery_path(&self, plane: &DataPlane, species: SpeciesId) -> DeliveryPath<'_> {
        match self {
            Self::Here(entry) if !entry.is_away() && !plane.queues.is_active() => {
                DeliveryPath::Inbox(Cow::Borrowed(entry))
            }
            _ => plane.find_path(self.name(), self.hash(), species),
        }
    }

    /// Pushes the message into the mailbox if `path` leads to one, and otherwise routes it.
    #[inline(always)]
    pub(crate) fn dispatch(
        &self,
        plane: &Arc<DataPlane>,
        path: &DeliveryPath<'_>,
        mut envelope: Envelope,
    ) -> Result<(), Envelope> {
        if let DeliveryPath::Inbox(entry) = path {
            match entry.push(envelope) {
                Ok(()) => return Ok(()),
                Err((back, _)) => envelope = back,
            }
        }
        plane.dispatch(self.name().as_str(), self.hash(), envelope)
    }
}

impl DataPlane {
    fn find_path(&self, name: &BirdName, hash: u64, species: SpeciesId) -> DeliveryPath<'static> {
        let moved = match self.table.find(name.as_str(), hash) {
            None => None,
            Some(_) if self.queues.is_active() => return DeliveryPath::Unknown,
            Some(entry) if !entry.is_away() => return DeliveryPath::Inbox(Cow::Owned(entry)),
            Some(entry) => match entry.phase() {
                BirdPhase::Moved(moved) if self.is_other_member(moved.0) => Some(moved),
                _ => return DeliveryPath::Unknown,
            },
        };
        let route = self.remote_route(name, hash, species, moved);
        route.map_or(DeliveryPath::Unknown, DeliveryPath::Link)
    }

    /// The fast path for a bird on another nest. Returns a route if the link has room, and leads to the nest to which
    /// the bird has `moved`, or else to the owner of the name.
    #[inline]
    fn remote_route(
        &self,
        name: &BirdName,
        hash: u64,
        species: SpeciesId,
        moved: Option<Arc<(NestId, Time)>>,
    ) -> Option<RemoteRoute> {
        if self.is_closed() {
            return None;
        }
        let routing = self.routes.load();
        let callee = Callee { hash, species, received: false };
        let local = moved.as_ref().map_or(Local::Unknown, |moved| Local::Moved(moved.0));
        let Step::Forward { dest, .. } = route(&routing.view, local, callee, 0) else {
            return None;
        };
        if moved.as_ref().is_some_and(|moved| moved.0 != dest)
            || self.queues.holds_back(name.as_str(), species, Source::Sender, &routing.view)
        {
            return None;
        }
        let link = self.link(dest, Some(hash)).filter(|link| !link.is_over_high_water())?;
        Some(RemoteRoute { link, dest, moved, _routing: routing })
    }

    /// Appends a message that originates on this nest to a link. Returns `false` if the link rejects
    /// it. The caller must then use [`Target::dispatch`].
    #[inline(always)]
    pub(crate) fn append_call(
        &self,
        route: &RemoteRoute,
        name: &BirdName,
        info: &CallInfo,
        remaining: Duration,
        body: &[u8],
    ) -> bool {
        let course = if route.moved.is_some() { Course::ToBird } else { Course::ToOwner };
        let head = CallHead { course, ..self.head(info, name.as_str(), route.dest, remaining) };
        let append = |head: &[u8], body: &[u8]| {
            route.link.append_with_hint(info.calls_in_flight, head, body)
        };
        let sent = DataFrame::Call(head, body).write(append).is_ok();
        if !sent && info.is_call {
            self.pending.sent_over(info.id, None);
        }
        sent
    }

    pub(super) fn head<'a>(
        &self,
        info: &CallInfo,
        name: &'a str,
        dest: NestId,
        remaining: Duration,
    ) -> CallHead<'a> {
        #[cfg(feature = "testing")]
        if !info.is_call
            && let Some(time) = &self.settings.system_clock.test
        {
            time.note_cast();
        }
        CallHead {
            kind: if info.is_call { CallKind::Call } else { CallKind::Cast },
            course: Course::ToOwner,
            hop: info.hop,
            hlc: info.made,
            number: info.number,
            id: info.id,
            origin: info.origin,
            dest,
            remaining,
            species: info.species,
            message: info.message,
            name,
        }
    }

    /// Routes a message, or fails it if there is no room.
    #[inline(always)]
    pub(crate) fn dispatch_or_fail(self: &Arc<Self>, name: &str, envelope: Envelope) {
        if let Err(envelope) = self.dispatch(name, hash64(name), envelope) {
            self.losses.lose(name, envelope);
        }
    }

    /// Routes or queues a message, or returns it if there is no room. `name` may be invalid, because it can come from
    /// another nest.
    #[inline]
    pub(crate) fn dispatch(
        self: &Arc<Self>,
        name: &str,
        hash: u64,
        envelope: Envelope,
    ) -> Result<(), Envelope> {
        let source = if envelope.came_over().is_some() { Source::Peer } else { Source::Sender };
        match self.route_message(name, hash, source, envelope) {
            Routed::Taken(_) => Ok(()),
            Routed::NoRoom(envelope) => Err(envelope),
            Routed::Behind(envelope) | Routed::Misrouted(envelope) => {
                self.queue(name, source, envelope, true)
            }
            Routed::NoRoute(envelope) => self.queue(name, source, envelope, false),
        }
    }

    #[cold]
    fn queue(
        self: &Arc<Self>,
        name: &str,
        source: Source,
        envelope: Envelope,
        has_route: bool,
    ) -> Result<(), Envelope> {
        let source = if source.is_own() {
            self.dial_ahead(Some(self.lane()), hash64(name), envelope.info().species);
            Source::OwnQueue(self.lane())
        } else {
            Source::PassingQueue(None)
        };
        let size = envelope.size() + envelope.content(self);
        match self.queues.add(name, (envelope, size), source, has_route) {
            Err(envelope) if self.is_closed() => {
                self.losses.fail(name, envelope, CallError::Leaving)
            }
            added => return added,
        }
        Ok(())
    }

    /// Dials the link that waiting messages to a bird will take, so that they needn't wait for its handshake, too.
    /// Without a lane, it is the link of passing messages.
    pub(super) fn dial_ahead(&self, lane: Option<Lane>, hash: u64, species: SpeciesId) {
        let owner = self.members.load().owner_for(hash, Needs::of(species));
        if let Some((links, owner)) = self.links.get().zip(owner) {
            links.data_in(lane.unwrap_or_else(|| links.lane_of(hash)), owner, Some(hash));
        }
    }

    fn fail(&self, name: &str, envelope: Envelope, error: CallError) -> Routed {
        self.losses.fail(name, envelope, error);
        Routed::Taken(None)
    }

    /// Makes one attempt to put a message into a mailbox or a link.
    pub(super) fn route_message(
        self: &Arc<Self>,
        name: &str,
        hash: u64,
        source: Source,
        mut envelope: Envelope,
    ) -> Routed {
        if self.is_closed() {
            return self.fail(name, envelope, CallError::Leaving);
        }
        if envelope.is_cancelled() {
            return self.fail(name, envelope, CallError::TimedOut);
        }
        if let Source::BatchFor(nest, course) = source
            && self.is_other_member(nest)
        {
            return self.forward(name, hash, source, envelope, (nest, course));
        }
        loop {
            let Some(entry) = self.table.find(name, hash) else {
                let local = if let Source::PassingQueue(Some(nest)) = source {
                    Local::Moved(nest)
                } else {
                    Local::Unknown
                };
                match self.route_elsewhere(name, hash, source, local, envelope) {
                    Ok(routed) => return routed,
                    Err(back) => envelope = back,
                }
                continue;
            };
            if self.queues.is_active() && self.must_wait(name, source, &envelope) {
                return Routed::Behind(envelope);
            }
            if let Some(sender) =
                self.waits_for_return(&envelope).filter(|_| entry.returns(&envelope))
            {
                return self.forward(name, hash, source, envelope, (sender, Course::Back));
            }
            let Err((back, phase)) = entry.receive(envelope) else { return Routed::Taken(None) };
            envelope = back;
            match phase {
                BirdPhase::Grounded(why) if !envelope.counts_if_lost() => {
                    return self.fail(name, envelope, CallError::Grounded { reason: why.0 });
                }
                BirdPhase::Moved(to) => {
                    let has_bounced = envelope.info().course == Course::Back
                        || (matches!(source, Source::Peer)
                            && envelope.info().hop > 0
                            && envelope.came_over().is_some_and(|link| link.peer() == to.0));
                    if !has_bounced && self.is_other_member(to.0) {
                        match self.route_elsewhere(name, hash, source, Local::Moved(to.0), envelope)
                        {
                            Ok(routed) => return routed,
                            Err(back) => envelope = back,
                        }
                    }
                    // That nest is gone, or no longer has the bird.
                    entry.close_gate(None);
                }
                BirdPhase::Gone => {}
                _ if envelope.came_over().is_none() && entry.with(|state| state.is_for_peers()) => {
                    match self.route_elsewhere(name, hash, source, Local::Unknown, envelope) {
                        Ok(routed) => return routed,
                        Err(back) => envelope = back,
                    }
                }
                _ => return Routed::NoRoom(envelope),
            }
        }
    }

    /// The nest that has sent a message here because it takes this nest for the bird's.
    #[inline(always)]
    pub(super) fn waits_for_return(&self, envelope: &Envelope) -> Option<NestId> {
        let link = envelope.came_over().filter(|_| envelope.info().course == Course::ToBird)?;
        Some(link.peer()).filter(|nest| self.is_other_member(*nest))
    }

    #[cold]
    fn must_wait(&self, name: &str, source: Source, envelope: &Envelope) -> bool {
        self.queues.holds_back(name, envelope.info().species, source, &self.routes.load().view)
    }

    pub(super) fn is_other_member(&self, nest: NestId) -> bool {
        let view = self.members.load();
        nest != view.me() && view.member(nest).is_some()
    }

    /// Routes a message whose bird has no mailbox here. Returns it if the bird table has changed meanwhile.
    #[inline(never)]
    fn route_elsewhere(
        self: &Arc<Self>,
        name: &str,
        hash: u64,
        source: Source,
        local: Local,
        envelope: Envelope,
    ) -> Result<Routed, Envelope> {
        // Validate the name only now: names found in the bird table are known to be valid.
        let Ok(valid_name) = BirdName::new(name) else {
            self.losses.count_bad_frame();
            return Ok(self.fail(name, envelope, CallError::NoSuchBird));
        };
        let routing = self.routes.load();
        let (view, &CallInfo { species, origin, hop, message, .. }) =
            (&*routing.view, envelope.info());
        if self.queues.holds_back(name, species, source, view) {
            return Ok(Routed::Behind(envelope));
        }
        // Nests with different views could pass a message back and forth, so it pauses after every few hops.
        let pauses = matches!(source, Source::Peer) && hop > 0 && hop % MAX_CALL_HOPS == 0;
        let hop = if pauses { MAX_CALL_HOPS } else { hop.min(1) };
        let mut step =
            route(view, local, Callee { hash, species, received: origin != self.me() }, hop);
        if step == Step::Want && self.shutdown.has_left() {
            let owner = view.owner_for(hash, Needs::of(species));
            step = owner.map_or(Step::Wait, |owner| pass_on(view, owner, hop));
        }
        let is_outsider = || matches!(source, Source::Sender) && !last_words::is_sent_by_bird();
        Ok(match step {
            Step::Forward { dest, .. } if local == Local::Moved(dest) => {
                let course = match source {
                    _ if self.waits_for_return(&envelope) == Some(dest) => Course::Back,
                    Source::PassingQueue(Some(owner)) if owner == dest => Course::ToOwner,
                    _ => Course::ToBird,
                };
                self.forward(name, hash, source, envelope, (dest, course))
            }
            Step::Forward { .. } if let Some(sender) = self.waits_for_return(&envelope) => {
                self.forward(name, hash, source, envelope, (sender, Course::Back))
            }
            // Nothing waits behind a probe.
            Step::Forward { .. } if !source.is_own() && message != PROBE => {
                Routed::Misrouted(envelope)
            }
            Step::Forward { dest, .. } => {
                self.forward(name, hash, source, envelope, (dest, Course::ToOwner))
            }
            Step::Want if message == TRY_HOLD => self.fail(name, envelope, hold_state::REFUSED),
            Step::Want if self.shutdown.is_ending_birds() && is_outsider() => {
                self.fail(name, envelope, CallError::Leaving)
            }
            Step::Want if self.has_room_for_look_up() => {
                return self.ask_core(&valid_name, source, envelope);
            }
            // This nest is leaving, and no other can take over the birds.
            _ if view.ring().is_empty() && view.my_state() == Some(NestState::Leaving) => {
                self.fail(name, envelope, CallError::Leaving)
            }
            Step::Want | Step::Deliver | Step::Wait => Routed::NoRoute(envelope),
        })
    }

    pub(super) fn has_room_for_look_up(&self) -> bool {
        self.waiting.load(Ordering::Relaxed) < MAX_WAITING
    }

    /// Queues a message until the nest's core says where its bird is.
    fn ask_core(
        self: &Arc<Self>,
        name: &BirdName,
        source: Source,
        envelope: Envelope,
    ) -> Result<Routed, Envelope> {
        let (entry, is_new) = self.waiting_entry(name);
        let info = *envelope.info();
        let first_hop = self.members.load().owner_for(entry.hash, Needs::of(info.species));
        let is_detour = envelope.came_over().is_some() && first_hop != Some(self.me());
        entry.with(|state| {
            if state.instance.is_none() && (state.is_for_peers() || (is_new && is_detour)) {
                state.rare().is_for_peers = is_detour;
            }
        });
        let routed = if self.queues.is_active() && self.must_wait(name.as_str(), source, &envelope)
        {
            Ok(Routed::Behind(envelope))
        } else {
            entry.receive(envelope).map(|()| Routed::Taken(None)).map_err(|(envelope, _)| envelope)
        };
        if is_new && !entry.is_gone() {
            self.request_bird(&entry, &info);
        }
        routed
    }

    /// Returns the entry of a name, and whether it is new. A new entry waits for the core.
    pub(super) fn waiting_entry(self: &Arc<Self>, name: &BirdName) -> (Arc<BirdEntry>, bool) {
        let (entry, is_new) = self.table.find_or_insert(self, name, BirdPhase::Waiting(self.now()));
        if self.is_closed() {
            // `close` may have emptied the table already. The entry would then keep this nest alive.
            self.table.remove(&entry, |_| true);
        } else if is_new {
            self.waiting.fetch_add(1, Ordering::Relaxed);
            self.track_inactive(&entry);
        }
        (entry, is_new)
    }

    /// Sends a message over a link to another nest.
    pub(super) fn forward(
        self: &Arc<Self>,
        name: &str,
        hash: u64,
        source: Source,
        envelope: Envelope,
        (dest, course): (NestId, Course),
    ) -> Routed {
        let link = self.links.get().and_then(|links| {
            let lane = match source {
                Source::Sender => links.lane(),
                Source::OwnQueue(lane) => lane,
                Source::Peer | Source::PassingQueue(_) | Source::BatchFor(..) => {
                    links.lane_of(hash)
                }
            };
            links.data_in(lane, dest, Some(hash))
        });
        let Some(link) = link else { return Routed::NoRoute(envelope) };
        let info = *envelope.info();
        // A message that this nest has already accepted waits for room.
        let no_room =
            if matches!(source, Source::Sender) { Routed::NoRoom } else { Routed::NoRoute };
        if !info.is_call && link.is_over_high_water() {
            return no_room(envelope);
        }
        let mut head = CallHead { course, ..self.head(&info, name, dest, self.remaining(&info)) };
        let is_own_call = info.is_call && self.members.is_me(info.origin);
        if is_own_call {
            // The link is recorded before the frame is sent, because the link may end at once.
            self.pending.sent_over(info.id, Some(link.id()));
        }
        if !source.is_own() {
            head.hop = head.hop.saturating_add(1);
        }
        let context = envelope.parent().and_then(Parent::context);
        let sent = envelope.with_body(self, &mut |body| {
            let append = |head: &[u8], body: &[u8]| {
                link.append_traced(context.as_ref(), info.calls_in_flight, head, body)
            };
            DataFrame::Call(head, body).write(append)
        });
        match sent {
            Ok(Ok(())) => {}
            Ok(Err(refused)) => {
                if is_own_call {
                    self.pending.sent_over(info.id, None);
                }
                return if refused == LinkError::Full {
                    no_room(envelope)
                } else {
                    Routed::NoRoute(envelope)
                };
            }
            Err(error) => return self.fail(name, envelope, error),
        }
        if !source.is_own() {
            self.flushes.note_forward(dest, self.now());
        }
        if info.is_call && !is_own_call {
            self.record_forward(link.id(), envelope.came_over(), &head);
        }
        envelope.disarm();
        Routed::Taken(Some(link))
    }

    fn remaining(&self, info: &CallInfo) -> Duration {
        let now = self.now();
        if info.is_call && info.deadline == Time::NEVER {
            return self.pending.remaining(info.id, now);
        }
        info.deadline.since(now)
    }

    /// Removes a pending call whose caller stopped waiting. If the call was sent to another nest,
    /// asks that nest not to handle it.
    pub(crate) fn give_up(&self, id: CallId, name: &BirdName, hash: u64, species: SpeciesId) {
        if !self.pending.remove(id) {
            return;
        }
        let view = self.members.load();
        let local = match self.table.find(name.as_str(), hash).map(|entry| entry.phase()) {
            Some(BirdPhase::Moved(moved)) => Local::Moved(moved.0),
            _ => Local::Unknown,
        };
        if let Step::Forward { dest, .. } =
            route(&view, local, Callee { hash, species, received: false }, 0)
            && let Some(link) = self.link(dest, Some(hash))
            && !link.is_over_high_water()
        {
            let info = CallInfo::new(self.me(), species, MessageId(0));
            let info = CallInfo { id, is_call: true, ..info };
            let head = self.head(&info, name.as_str(), dest, Duration::ZERO);
            let _ = DataFrame::Cancelled(head).write(|head, body| link.append(head, body));
        }
    }
}
