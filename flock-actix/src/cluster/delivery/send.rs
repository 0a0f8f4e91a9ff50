//! Routes a call or cast: into a bird's mailbox on this nest, or over a link to the nest that runs
//! the bird.
//!
//! A message to a local bird isn't encoded. Any other goes to the first nest on the ring that can
//! run its species, and stays encoded until the bird handles it.
//!
//! - If that nest's table lacks the bird, the call waits while the core is asked. An unknown name
//!   goes on to its ring owner, because only that nest knows for certain that the name is free.
//! - If no nest can take the call, it is routed again every 20 ms, until its deadline. Later messages to
//!   the same bird wait behind it: see `order`.
//! - If the link breaks, a call is routed again only if none of its bytes were sent. All others end
//!   as `OutcomeUnknown`, because the bird may have handled them.
//!
//! Up to 16,384 calls can wait for a route, and as many names for the core. A further call fails
//! with `Overloaded`.

use std::borrow::Cow;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use flock_proto::Callee;
use flock_proto::{
    BirdName, CallHead, CallId, CallKind, DataFrame, Fingerprint, Local, MessageId, NestId,
    NestState, SpeciesId, Step, Time, hash64, route,
};

use crate::base::codec::{Encoded, Value};
use crate::base::error::CallError;
use crate::base::runtime::threads::Lane;
use crate::base::spans::Parent;
use crate::cluster::delivery::bird_entry::{BirdEntry, BirdPhase};
use crate::cluster::delivery::call_info::{CallInfo, TRY_HOLD};
use crate::cluster::delivery::envelope::Envelope;
use crate::cluster::delivery::order::cast_tag::CastTag;
use crate::cluster::delivery::order::retries::{Position, Retry};
use crate::cluster::delivery::{DataPlane, MAX_WAITING, hold_state};
use crate::cluster::transport::interface::{DataLink, LinkError, LinkId};

/// What is known about a message that is to be routed.
#[derive(Clone, Copy)]
pub(super) enum Routing {
    New,
    /// Its bird is on this other nest, unless the bird table knows better.
    To(NestId),
    /// It comes from the queue of retries, and its sender has this lane.
    Retry(Lane),
}

/// A message that was rejected because a queue is full.
pub(crate) struct NoRoom {
    pub(crate) envelope: Envelope,
    pub(crate) full: Full,
}

/// What became of a message that this nest has tried to send.
pub(crate) enum Sent {
    /// A mailbox, a link or a queue has taken it.
    Accepted,
    NoRoom(NoRoom),
    /// It can't be encoded or, in a test, decoded again.
    Failed(CallError),
}

/// Which queue was full. The message can be retried once that queue has room.
pub(crate) enum Full {
    Inbox(Arc<BirdEntry>),
    /// The link's send buffer.
    Link(Arc<dyn DataLink>),
    /// The queue of messages waiting for a bird lookup, or the queue of messages waiting for a
    /// retry.
    Queues,
}

pub(crate) struct RemoteRoute {
    dest: NestId,
    link: Arc<dyn DataLink>,
    fingerprint: Fingerprint,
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
    /// The sender keeps the message until its transaction has committed.
    AfterCommit,
}

impl DeliveryPath<'_> {
    #[inline]
    pub(crate) fn link(&self) -> Option<LinkId> {
        if let Self::Link(route) = self { Some(route.link.id()) } else { None }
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
            Self::Here(entry) if !entry.is_gone() && !plane.retries.is_active() => {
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
    ) -> Result<(), NoRoom> {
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
        match self.table.find(name.as_str(), hash) {
            Some(_) if self.retries.is_active() => DeliveryPath::Unknown,
            Some(entry) => DeliveryPath::Inbox(Cow::Owned(entry)),
            None => {
                self.remote_route(hash, species).map_or(DeliveryPath::Unknown, DeliveryPath::Link)
            }
        }
    }

    /// The fast path for a bird without a local entry. Returns a route if another nest owns the
    /// name and the link to that nest has room.
    #[inline]
    fn remote_route(&self, hash: u64, species: SpeciesId) -> Option<RemoteRoute> {
        if self.is_closed() {
            return None;
        }
        let view = self.members.load();
        let callee = Callee { hash, species, received: false };
        let Step::Forward { dest, link } = route(&view, Local::Unknown, callee, 0) else {
            return None;
        };
        let next = link;
        let link = self.link(link, (link == dest).then_some(hash))?;
        if self.retries.is_active()
            && self.retries.holds_back((hash, species), false, &[dest, next])
        {
            return None;
        }
        let fingerprint = view.fingerprint();
        (!link.is_over_high_water()).then_some(RemoteRoute { dest, link, fingerprint })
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
        let head = self.head(info, name.as_str(), route.dest, route.fingerprint, remaining);
        let append = |head: &[u8], body: &[u8]| {
            route.link.append_with_hint(info.calls_in_flight, head, body)
        };
        let sent = DataFrame::Call(head, body).write(append).is_ok();
        if !sent && info.is_call {
            self.pending.sent_over(info.id, None);
        }
        sent
    }

    /// Notes in a new cast which link it takes.
    #[inline(always)]
    pub(crate) fn add_path(&self, info: &mut CallInfo, route: &RemoteRoute) {
        let path = Some(self.sent_paths.path(self.lane(), route.dest, &*route.link));
        info.id = CastTag { moves: 0, path }.encode();
    }

    pub(super) fn head<'a>(
        &self,
        info: &CallInfo,
        name: &'a str,
        dest: NestId,
        fingerprint: Fingerprint,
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
            redirected: false,
            hop: info.hop,
            fingerprint,
            hlc: info.made,
            id: info.id,
            origin: info.origin,
            dest,
            remaining,
            species: info.species,
            message: info.message,
            name,
        }
    }

    /// Routes a message, or fails it if the target queue is full.
    #[inline(always)]
    pub(crate) fn dispatch_or_fail(self: &Arc<Self>, name: &str, envelope: Envelope) {
        if let Err(no_room) = self.dispatch(name, hash64(name), envelope) {
            self.losses.lose(name, no_room.envelope);
        }
    }

    /// Routes a message, or returns it if the target queue is full. `name` may be invalid, because
    /// it can come from another nest.
    pub(crate) fn dispatch(
        self: &Arc<Self>,
        name: &str,
        hash: u64,
        envelope: Envelope,
    ) -> Result<(), NoRoom> {
        self.dispatch_by(name, hash, Routing::New, envelope)
    }

    /// Like [`DataPlane::dispatch`], for a message of which more is known.
    pub(super) fn dispatch_by(
        self: &Arc<Self>,
        name: &str,
        hash: u64,
        routing: Routing,
        mut envelope: Envelope,
    ) -> Result<(), NoRoom> {
        if self.is_closed() {
            self.losses.fail(name, envelope, CallError::Leaving);
            return Ok(());
        }
        if envelope.is_cancelled() {
            self.losses.fail(name, envelope, CallError::TimedOut);
            return Ok(());
        }
        if self.must_wait(hash, &envelope, routing, &[]) {
            return self.retry_later(name, routing, envelope);
        }
        loop {
            let mut local =
                if let Routing::To(nest) = routing { Local::Moved(nest) } else { Local::Unknown };
            if let Some(entry) = self.table.find(name, hash) {
                let Err((back, phase)) = entry.receive(envelope) else { return Ok(()) };
                envelope = back;
                let view = self.members.load();
                match phase {
                    BirdPhase::Grounded(why) => {
                        self.losses.fail(name, envelope, CallError::Grounded { reason: why.0 });
                        return Ok(());
                    }
                    BirdPhase::Moved(to) if to.0 != view.me() && view.member(to.0).is_some() => {
                        local = Local::Moved(to.0);
                    }
                    // The entry is outdated, or the nest that the bird moved to is gone.
                    BirdPhase::Moved(_) | BirdPhase::Gone => {
                        self.table.enter(&entry, BirdPhase::Gone, |state| state.instance.is_none());
                        continue;
                    }
                    _ => return Err(NoRoom { envelope, full: Full::Inbox(entry) }),
                }
            }
            // Validate the name only now: names found in the bird table are known to be valid.
            let Ok(name) = BirdName::new(name) else {
                self.losses.count_bad_frame();
                self.losses.fail(name, envelope, CallError::NoSuchBird);
                return Ok(());
            };
            let &CallInfo { species, origin, hop, .. } = envelope.info();
            let callee = Callee { hash, species, received: origin != self.me() };
            match route(&self.members.load(), local, callee, hop) {
                Step::Want if envelope.info().message == TRY_HOLD => {
                    self.losses.fail(name.as_str(), envelope, hold_state::REFUSED);
                    return Ok(());
                }
                Step::Want if self.shutdown.has_left() && (callee.received || hop > 0) => {
                    return self.return_to_sender(name.as_str(), routing, envelope);
                }
                Step::Want if self.waiting.load(Ordering::Relaxed) >= MAX_WAITING => {
                    return Err(NoRoom { envelope, full: Full::Queues });
                }
                Step::Want => match self.ask_core(name, envelope) {
                    Ok(()) => return Ok(()),
                    // The mailbox is full, or the bird's entry has changed since the lookup above.
                    Err(back) => envelope = back,
                },
                Step::Forward { dest, link } => {
                    return self.forward(&name, hash, routing, envelope, dest, link);
                }
                Step::Deliver | Step::Wait => {
                    return self.retry_later(name.as_str(), routing, envelope);
                }
                Step::Retry => return self.return_to_sender(name.as_str(), routing, envelope),
            }
        }
    }

    /// Whether the message could overtake an older one that waits for a route.
    #[inline(always)]
    fn must_wait(&self, hash: u64, envelope: &Envelope, routing: Routing, over: &[NestId]) -> bool {
        self.retries.is_active() && {
            let is_retry = matches!(routing, Routing::Retry(_));
            self.retries.holds_back((hash, envelope.info().species), is_retry, over)
        }
    }

    /// Queues a message until the nest's core says where its bird is.
    fn ask_core(self: &Arc<Self>, name: BirdName, envelope: Envelope) -> Result<(), Envelope> {
        let (entry, is_new) =
            self.table.find_or_insert(self, &name, BirdPhase::Waiting(self.now()));
        let info = *envelope.info();
        let pushed = entry.push(envelope);
        if self.is_closed() {
            // `close` may have emptied the table already. The entry would then keep this nest alive.
            entry
                .fail_all(self.table.enter(&entry, BirdPhase::Gone, |_| true), &CallError::Leaving);
        } else if is_new {
            self.waiting.fetch_add(1, Ordering::Relaxed);
            self.track_inactive(&entry);
            self.request_bird(&entry, &info);
        }
        pushed.map_err(|(envelope, _)| envelope)
    }

    /// Sends a message over a link to another nest.
    fn forward(
        self: &Arc<Self>,
        name: &BirdName,
        hash: u64,
        routing: Routing,
        envelope: Envelope,
        dest: NestId,
        link: NestId,
    ) -> Result<(), NoRoom> {
        let lane = if let Routing::Retry(lane) = routing { lane } else { self.lane() };
        let bird = (link == dest).then_some(hash);
        let over = [dest, link];
        let link = self.links.get().and_then(|links| links.data_in(lane, link, bird));
        let Some(link) = link.filter(|_| !self.must_wait(hash, &envelope, routing, &over)) else {
            return self.retry_later(name.as_str(), routing, envelope);
        };
        let info = *envelope.info();
        let own = self.members.is_me(info.origin);
        if own && link.is_over_high_water() {
            return Err(NoRoom { envelope, full: Full::Link(link) });
        }
        let fingerprint = self.members.load().fingerprint();
        let mut head = self.head(&info, name.as_str(), dest, fingerprint, self.remaining(&info));
        // Later calls may take a direct route and overtake this one, so mark it as possibly out of
        // order.
        head.redirected = true;
        if !info.is_call {
            let path = own.then(|| self.sent_paths.path(lane, dest, &*link));
            head.id = CastTag { path, ..CastTag::without_path(info.id) }.encode();
        } else if own {
            // The link is recorded before the frame is sent, because the link may break at once.
            self.pending.sent_over(info.id, Some(link.id()));
        }
        if !own {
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
            Ok(Ok(())) => {
                if !own && info.is_call {
                    self.record_forward(link.id(), envelope.came_over(), &head);
                }
                envelope.disarm();
            }
            Ok(Err(refused)) => {
                if own && info.is_call {
                    self.pending.sent_over(info.id, None);
                }
                return match refused {
                    LinkError::Full => Err(NoRoom { envelope, full: Full::Link(link) }),
                    LinkError::Closed => self.retry_later(name.as_str(), routing, envelope),
                };
            }
            Err(error) => self.losses.fail(name.as_str(), envelope, error),
        }
        Ok(())
    }

    fn remaining(&self, info: &CallInfo) -> Duration {
        let now = self.now();
        if info.is_call && info.deadline == Time::NEVER {
            return self.pending.remaining(info.id, now);
        }
        info.deadline.since(now)
    }

    /// Queues a message that can't be delivered yet. The next sweep routes it again.
    pub(super) fn retry_later(
        &self,
        name: &str,
        routing: Routing,
        envelope: Envelope,
    ) -> Result<(), NoRoom> {
        let (lane, at) = match routing {
            Routing::Retry(lane) => (lane, Position::AsBefore),
            Routing::New | Routing::To(_) => (self.lane(), Position::Back),
        };
        self.queue(Retry { name: name.into(), lane, envelope }, at)
    }

    pub(super) fn queue(&self, retry: Retry, at: Position) -> Result<(), NoRoom> {
        let view = self.members.load();
        // True if this nest is leaving and no other nest can take over the birds.
        let is_last = view.ring().is_empty() && view.my_state() == Some(NestState::Leaving);
        let Retry { name, envelope, .. } = if is_last
            && self.members.is_me(retry.envelope.info().origin)
        {
            retry
        } else {
            match self.retries.add(self, retry, at) {
                Ok(()) => return Ok(()),
                Err(retry) if self.is_closed() => retry,
                Err(retry) => return Err(NoRoom { envelope: retry.envelope, full: Full::Queues }),
            }
        };
        self.losses.fail(&name, envelope, CallError::Leaving);
        Ok(())
    }

    /// Returns a message to its origin nest, because it has exceeded the hop limit or this nest has
    /// left. If this nest is the origin, queues the message for a retry.
    fn return_to_sender(
        self: &Arc<Self>,
        name: &str,
        routing: Routing,
        mut envelope: Envelope,
    ) -> Result<(), NoRoom> {
        if let Envelope::Encoded(call) = &mut envelope
            && self.members.is_me(call.info.origin)
        {
            call.info.hop = 0;
            return self.retry_later(name, routing, envelope);
        }
        let info = envelope.info();
        let fingerprint = self.members.load().fingerprint();
        let head = self.head(info, name, info.origin, fingerprint, self.remaining(info));
        let sent =
            envelope.with_body(self, &mut |body| self.send_back(envelope.came_over(), &head, body));
        if sent != Ok(Ok(())) {
            return Err(NoRoom { envelope, full: Full::Queues });
        }
        envelope.disarm();
        Ok(())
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
        if let Step::Forward { dest, link } =
            route(&view, local, Callee { hash, species, received: false }, 0)
            && let Some(link) = self.link(link, (link == dest).then_some(hash))
            && !link.is_over_high_water()
        {
            let info = CallInfo::new(self.me(), species, MessageId(0));
            let fingerprint = view.fingerprint();
            let info = CallInfo { id, is_call: true, ..info };
            let head = self.head(&info, name.as_str(), dest, fingerprint, Duration::ZERO);
            let _ = DataFrame::Cancelled(head).write(|head, body| link.append(head, body));
        }
    }
}
