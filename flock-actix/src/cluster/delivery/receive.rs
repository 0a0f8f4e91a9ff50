//! Handles the frames that arrive over data links.

use std::sync::{Arc, Weak};

use flock_proto::Callee;
use flock_proto::wire::{HeadError, TraceContext};
use flock_proto::{
    CallHead, CallId, CallKind, DataFrame, Local, NestId, ReplyHead, Step, hash64, pass_on, route,
};

use crate::base::error::CallError;
use crate::base::runtime::threads::Lane;
use crate::base::spans::Parent;
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::bird_entry::BirdPhase;
use crate::cluster::delivery::boxed_call::BoxedCall;
use crate::cluster::delivery::call_info::{CallInfo, counts_if_lost};
use crate::cluster::delivery::envelope::{EncodedCall, Envelope, Payload};
use crate::cluster::delivery::inbox::Inbox;
use crate::cluster::delivery::order::cast_tag::{CastTag, Path};
use crate::cluster::delivery::order::retries::{Position, Retry};
use crate::cluster::delivery::reply::ReplyTo;
use crate::cluster::delivery::service::SERVICE;
use crate::cluster::transport::interface::{DataLink, DataSink};

/// The memory limit for all queued messages from other nests, as a multiple of one mailbox's byte
/// limit.
pub(super) const FULL_INBOXES: usize = 16;

/// The links' handle to the data plane. Weak to avoid a cycle: the data plane owns the links.
pub(crate) struct FrameReceiver(pub(crate) Weak<DataPlane>);

impl DataSink for FrameReceiver {
    fn hold(&self, batch: &mut dyn FnMut(Option<&dyn DataSink>)) {
        batch(self.0.upgrade().as_ref().map(|plane| plane as &dyn DataSink));
    }

    /// Drops the frame. This is only called once the data plane is gone. Until then, links deliver
    /// their frames to the sink that `hold` lends.
    fn on_frame(&self, _: &Arc<dyn DataLink>, _: &[u8]) {}

    fn while_closing(&self, peer: Option<NestId>, close: &mut dyn FnMut()) {
        match self.0.upgrade() {
            Some(plane) => plane.while_closing(peer, close),
            None => close(),
        }
    }

    fn on_closed(&self, link: &Arc<dyn DataLink>, unwritten: &[u8]) {
        if let Some(plane) = self.0.upgrade() {
            plane.on_closed(link, unwritten);
        }
    }

    fn on_peer_left(&self, link: &Arc<dyn DataLink>) {
        if let Some(plane) = self.0.upgrade() {
            plane.on_peer_left(link);
        }
    }
}

impl DataSink for Arc<DataPlane> {
    fn on_frame(&self, link: &Arc<dyn DataLink>, frame: &[u8]) {
        if let Some((head, body)) = ReplyHead::read(frame) {
            self.on_reply(&head, body);
        } else if let Some((head, body)) = CallHead::read(frame) {
            self.on_call(Some(link), &head, body, None);
        } else {
            match DataFrame::read(frame) {
                Ok(frame) => self.handle(Some(link), &frame),
                Err(HeadError::Kind(_)) => self.losses.count_unknown_frame(),
                Err(_) => self.losses.count_bad_frame(),
            }
        }
    }

    fn on_traced(&self, link: &Arc<dyn DataLink>, context: &TraceContext, frame: &[u8]) {
        let Ok(DataFrame::Call(head, body)) = DataFrame::read(frame) else {
            return self.on_frame(link, frame);
        };
        self.on_call(Some(link), &head, body, Some(context));
    }

    fn while_closing(&self, peer: Option<NestId>, close: &mut dyn FnMut()) {
        peer.into_iter().for_each(|peer| self.sent_paths.note_break(peer, &self.members.load()));
        self.retries.while_closing(peer, close);
    }

    fn on_closed(&self, link: &Arc<dyn DataLink>, unwritten: &[u8]) {
        let mut again: Vec<DataFrame<'_>> = Vec::new();
        let mut rest = unwritten;
        while let Some((frame, after)) = split_frame(rest) {
            again.extend(DataFrame::read(frame));
            rest = after;
        }
        let call = |frame: &DataFrame<'_>| match frame {
            DataFrame::Call(head, _) if head.kind == CallKind::Call => Some((head.origin, head.id)),
            _ => None,
        };
        let kept: Vec<(NestId, CallId)> = again.iter().filter_map(call).collect();
        if self.forwarded.has_peer_left(link.id()) {
            // The peer has left the flock gracefully, so it has answered or forwarded every call
            // that it received. Don't fail the calls that were sent over this link.
            self.forwarded.take(link.id());
        } else {
            self.pending.fail_sent_over(link.id(), |id| {
                kept.iter().any(|&(origin, kept)| kept == id && self.members.is_me(origin))
            });
            self.report_lost_calls(link.id(), &kept);
        }
        // Each goes to the front of its bird's queue, so begin with the last.
        for frame in again.iter().rev() {
            if let Some((head, body)) = outgoing_message(frame) {
                self.on_undelivered(head, body, Position::Front);
            }
        }
        let others = again.iter().filter(|frame| outgoing_message(frame).is_none());
        others.for_each(|frame| self.handle(None, frame));
    }

    fn on_peer_left(&self, link: &Arc<dyn DataLink>) {
        self.forwarded.note_peer_left(link.id(), self.now());
        // The nest at the other end has left the flock. It still answers or forwards all calls that
        // it received, so this nest needn't track them any longer.
        self.forwarded.take(link.id());
    }
}

impl DataPlane {
    /// Handles a frame that arrived over `link`. `link` is `None` for an outgoing frame that a
    /// closed link returned unsent.
    #[inline(never)]
    fn handle(self: &Arc<Self>, link: Option<&Arc<dyn DataLink>>, frame: &DataFrame<'_>) {
        match frame {
            DataFrame::Call(head, body) => self.on_call(link, head, body, None),
            DataFrame::Reply(head, body) => self.on_reply(head, body),
            DataFrame::Passed(head, to) => self.on_passed(head, *to),
            DataFrame::Cancelled(head) => self.on_cancelled(head),
        }
    }

    #[inline(always)]
    fn on_call(
        self: &Arc<Self>,
        link: Option<&Arc<dyn DataLink>>,
        head: &CallHead<'_>,
        body: &[u8],
        context: Option<&TraceContext>,
    ) {
        self.timestamps.observe(head.hlc);
        if !self.members.is_me(head.dest) {
            self.relay_call(link, head, body, context);
        } else if let CallKind::Retry { .. } = head.kind {
            self.on_undelivered(head, body, Position::Back);
        } else if link.is_some_and(|link| self.unproven.sends_back(&**link, head, body)) {
            // The call was sent back to the nest that made it.
        } else if head.species == SERVICE {
            self.on_service_call(link, head, body);
        } else if head.kind == CallKind::Cast
            && self.received_paths.must_check(head.id.generation)
            && self.is_overtaken(link, head)
        {
            let why = "a connection has broken, and a later cast of its sender has arrived first";
            self.losses.lose_cast(head.name, &why);
        } else if let Some(mut envelope) = self.envelope(link, head, body) {
            if let Some(context) = context {
                envelope = envelope.traced(Parent::Detached(context.clone()));
            }
            self.dispatch_or_fail(head.name, envelope);
        }
    }

    #[cold]
    fn is_overtaken(&self, link: Option<&Arc<dyn DataLink>>, head: &CallHead<'_>) -> bool {
        let path = CastTag::of(head).path;
        let (Some(link), Some(Path { lane, number })) = (link, path) else { return false };
        let workers = self.workers.get().map_or(0, Vec::len) as u64;
        let worker = hash64(head.name).checked_rem(workers).unwrap_or(0);
        self.received_paths.is_overtaken((head.origin, lane, worker), number, link.id(), self.now())
    }

    /// Schedules a retry for a call or cast that certainly wasn't delivered. The message is routed
    /// again after a short wait.
    pub(super) fn on_undelivered(self: &Arc<Self>, head: &CallHead<'_>, body: &[u8], at: Position) {
        if head.species == SERVICE {
            // Such a call is for one nest, and has no other route. Its caller repeats it.
            if self.members.is_me(head.origin) {
                self.settle(head.id, Err(CallError::Interrupted));
            }
            return;
        }
        let tag = CastTag::of(head);
        let mut lane = Lane::Shared;
        let is_call = matches!(head.kind, CallKind::Call | CallKind::Retry { call: true });
        let mut head =
            CallHead { kind: if is_call { CallKind::Call } else { CallKind::Cast }, ..*head };
        if self.members.is_me(head.origin) {
            if is_call && !self.pending.sent_over(head.id, None) {
                return;
            }
            head.hop = 0;
            lane = tag.path.map_or(lane, |path| path.lane);
        } else if tag.follows_break() {
            return self.lose_relayed_cast(&head);
        }
        if let Some(envelope) = self.envelope(None, &head, body)
            && let Err(no_room) = self.queue(Retry { name: head.name.into(), lane, envelope }, at)
        {
            self.losses.lose(head.name, no_room.envelope);
        }
    }

    #[inline(always)]
    fn on_reply(self: &Arc<Self>, head: &ReplyHead, body: &[u8]) {
        self.timestamps.observe(head.hlc);
        if !self.members.is_me(head.dest) {
            let onward = ReplyHead { hop: head.hop.saturating_add(1), ..*head };
            return self.send_reply(None, 0, onward, body);
        }
        let outcome = match head.code {
            0 => Ok(body),
            code => Err(CallError::from_code(code, &String::from_utf8_lossy(body))),
        };
        self.settle(head.id, outcome);
    }

    /// Removes a cancelled call from its mailbox. If the call went to another nest, forwards the
    /// cancel frame there.
    fn on_cancelled(&self, head: &CallHead<'_>) {
        let hash = hash64(head.name);
        let view = self.members.load();
        let step = if self.members.is_me(head.dest) {
            let mut local = Local::Unknown;
            if let Some(entry) = self.table.find(head.name, hash) {
                let take = |inbox: &mut Inbox| inbox.take_call(head.origin, head.id);
                if let Some(call) = entry.with(|state| state.withdraw(take)) {
                    return call.disarm();
                }
                // The call isn't in the mailbox. If the bird has moved, forward the cancellation.
                // Otherwise the call can't be cancelled: it is either already running or hasn't
                // arrived yet.
                let BirdPhase::Moved(moved) = entry.phase() else { return };
                local = Local::Moved(moved.0);
            }
            route(&view, local, Callee { hash, species: head.species, received: true }, head.hop)
        } else {
            pass_on(&view, head.dest, head.hop)
        };
        if let Step::Forward { dest, link } = step
            && let Some(link) = self.link(link, (link == dest).then_some(hash))
        {
            let hop = head.hop.saturating_add(1);
            let onward = CallHead { hop, hlc: self.hlc(), dest, ..*head };
            let _ = DataFrame::Cancelled(onward).write(|head, body| link.append(head, body));
        }
    }

    /// Creates the message for a received frame. Returns `None` if the queued messages from other
    /// nests already take too much memory. A call then fails with `Overloaded`, and a cast is
    /// counted as lost.
    pub(super) fn envelope(
        self: &Arc<Self>,
        link: Option<&Arc<dyn DataLink>>,
        head: &CallHead<'_>,
        body: &[u8],
    ) -> Option<Envelope> {
        let is_call = head.kind == CallKind::Call;
        let now = link.and_then(|link| link.frame_received_at()).unwrap_or_else(|| self.now());
        let limit = self.settings.inbox.bytes.saturating_mul(FULL_INBOXES);
        let has_room = self.waiting_bytes.has_room(body.len(), limit);
        let mut call = BoxedCall::new(
            #[inline(always)]
            || EncodedCall {
                info: CallInfo {
                    id: head.id,
                    deadline: now + head.remaining,
                    species: head.species,
                    message: head.message,
                    made: head.hlc,
                    origin: head.origin,
                    is_call,
                    hop: head.hop,
                    calls_in_flight: 0,
                    weight: 0,
                },
                body: Payload::new(),
                held: None,
                parent: None,
                reply: ReplyTo {
                    plane: self.clone(),
                    link: link.cloned(),
                    origin: head.origin,
                    id: head.id,
                    redirected: head.redirected,
                    alone: link.is_some_and(|link| link.came_alone()),
                    armed: is_call,
                    counts_if_lost: counts_if_lost(is_call, head.message),
                },
            },
        );
        if !has_room {
            self.losses.lose(head.name, Envelope::Encoded(call));
            return None;
        }
        // Box the call first and then copy the body in, to avoid moving the payload a second time.
        call.body.insert_from_slice(0, body);
        call.held = self.waiting_bytes.hold(body.len());
        Some(Envelope::Encoded(call))
    }
}

/// A call or cast that is on its way to its bird, and not back to its sender.
fn outgoing_message<'a>(frame: &'a DataFrame<'a>) -> Option<(&'a CallHead<'a>, &'a [u8])> {
    match frame {
        DataFrame::Call(head, body) if !matches!(head.kind, CallKind::Retry { .. }) => {
            Some((head, body))
        }
        _ => None,
    }
}

fn split_frame(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, rest) = bytes.split_first_chunk()?;
    rest.split_at_checked(u32::from_le_bytes(*length) as usize)
}
