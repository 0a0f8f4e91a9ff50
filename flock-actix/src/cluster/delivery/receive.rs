//! Handles the frames that arrive over data links.

use std::sync::{Arc, Weak};

use flock_proto::wire::{HeadError, TraceContext};
use flock_proto::{
    CallHead, CallId, CallKind, Callee, DataFrame, Local, NestId, ReplyHead, Step, hash64, route,
};

use crate::base::collections::SortedMap;
use crate::base::error::CallError;
use crate::base::spans::Parent;
use crate::base::spare_buffers::{self, LARGE};
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::bird_entry::BirdPhase;
use crate::cluster::delivery::boxed_call::BoxedCall;
use crate::cluster::delivery::call_info::{CallInfo, counts_if_lost};
use crate::cluster::delivery::envelope::{EncodedCall, Envelope, Payload};
use crate::cluster::delivery::inbox::Inbox;
use crate::cluster::delivery::reply::ReplyTo;
use crate::cluster::delivery::service::SERVICE;
use crate::cluster::transport::frame::frames;
use crate::cluster::transport::interface::{DataLink, DataSink, Undelivered};

/// The links' handle to the data plane. Weak to avoid a cycle: the data plane owns the links.
pub(crate) struct FrameReceiver(pub(crate) Weak<DataPlane>);

impl DataSink for FrameReceiver {
    fn hold(&self, batch: &mut dyn FnMut(Option<&dyn DataSink>)) {
        batch(self.0.upgrade().as_ref().map(|plane| plane as &dyn DataSink));
    }

    /// Drops the frame. This is only called once the data plane is gone. Until then, links deliver
    /// their frames to the sink that `hold` lends.
    fn on_frame(&self, _: &Arc<dyn DataLink>, _: &[u8]) {}

    fn on_closed(&self, link: &Arc<dyn DataLink>, undelivered: &Undelivered) {
        if let Some(plane) = self.0.upgrade() {
            plane.on_closed(link, undelivered);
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
            self.on_call(link, &head, body, None);
        } else {
            match DataFrame::read(frame) {
                Ok(DataFrame::Passed(head, to)) => self.on_passed(&head, to),
                Ok(DataFrame::Cancelled(head)) => self.on_cancelled(&head),
                Ok(_) | Err(HeadError::Kind(_)) => self.losses.count_unknown_frame(),
                Err(_) => self.losses.count_bad_frame(),
            }
        }
    }

    fn on_traced(&self, link: &Arc<dyn DataLink>, context: &TraceContext, frame: &[u8]) {
        let Some((head, body)) = CallHead::read(frame) else {
            return self.on_frame(link, frame);
        };
        self.on_call(link, &head, body, Some(context));
    }

    fn on_closed(&self, link: &Arc<dyn DataLink>, undelivered: &Undelivered) {
        self.count_unconfirmed_casts(&**link, undelivered);
        let rerouted = self.reroute(undelivered);
        if self.forwarded.has_peer_left(link.id()) {
            // The peer has left the flock gracefully, so it has answered or forwarded every call
            // that it received. Don't fail the calls that were sent over this link.
            self.forwarded.take(link.id());
        } else {
            self.pending.fail_sent_over(link.id());
            self.report_lost_calls(link.id(), &rerouted);
        }
    }

    fn on_peer_left(&self, link: &Arc<dyn DataLink>) {
        self.forwarded.note_peer_left(link.id(), self.now());
        // The nest at the other end has left the flock. It still answers or forwards all calls that
        // it received, so this nest needn't track them any longer.
        self.forwarded.take(link.id());
    }
}

impl DataPlane {
    #[inline(always)]
    fn on_call(
        self: &Arc<Self>,
        link: &Arc<dyn DataLink>,
        head: &CallHead<'_>,
        body: &[u8],
        context: Option<&TraceContext>,
    ) {
        self.timestamps.observe(head.hlc);
        if head.species == SERVICE {
            return self.on_service_call(Some(link), head, body);
        }
        let mut envelope = self.envelope(Some(link), head, body);
        if let Some(context) = context {
            envelope = envelope.traced(Parent::Detached(context.clone()));
        }
        self.dispatch_or_fail(head.name, envelope);
    }

    /// Counts the casts that the peer of an ended link may not have handled.
    fn count_unconfirmed_casts(&self, link: &dyn DataLink, undelivered: &Undelivered) {
        let is_cast = |(head, _): &(CallHead<'_>, _)| {
            counts_if_lost(head.kind == CallKind::Call, head.message)
        };
        let sent =
            frames(&undelivered.unacknowledged).filter_map(CallHead::read).filter(is_cast).count();
        // A nest that outlives this one still handles what it has.
        let is_peer_gone = !self.is_closed() && !self.forwarded.has_peer_left(link.id());
        let count = sent + if is_peer_gone { undelivered.unhandled_casts as usize } else { 0 };
        if count > 0 {
            let nest = self
                .view()
                .member(link.peer())
                .map_or("another nest".into(), |it| it.name.to_string());
            let why = "the link to that nest has ended before it had handled them";
            self.losses.lose_casts(
                count,
                format!("up to {count} casts to birds on {nest} are lost: {why}"),
            );
        }
    }

    /// Routes the frames again that an ended link has never sent. Returns the calls of other nests among them.
    fn reroute(self: &Arc<Self>, undelivered: &Undelivered) -> Vec<(NestId, CallId)> {
        let mut by_bird: SortedMap<&str, Vec<Envelope>> = SortedMap::new();
        let (mut calls, mut others) = (Vec::new(), Vec::new());
        let now = self.now();
        for (frame, appended_at) in undelivered.unsent_frames() {
            let Ok(frame) = DataFrame::read(frame) else { continue };
            let DataFrame::Call(mut head, body) = frame else {
                others.push(frame);
                continue;
            };
            if head.kind == CallKind::Call && !self.members.is_me(head.origin) {
                calls.push((head.origin, head.id));
            } else if head.kind == CallKind::Call && !self.pending.sent_over(head.id, None) {
                continue;
            }
            if head.species == SERVICE {
                others.push(frame);
            } else {
                head.remaining =
                    head.remaining.saturating_sub(now.since(appended_at.unwrap_or(now)));
                by_bird.entry(head.name).or_default().push(self.envelope(None, &head, body));
            }
        }
        for (bird, messages) in by_bird {
            self.losses.fail_all(
                bird,
                self.queues.add_older(bird, None, messages),
                &CallError::Leaving,
            );
        }
        for frame in others {
            match frame {
                // Such a call is for one nest, and has no other route. Its caller repeats it.
                DataFrame::Call(head, _) => self.settle(head.id, Err(CallError::Interrupted)),
                DataFrame::Reply(head, body) => self.on_reply(&head, body),
                DataFrame::Passed(..) | DataFrame::Cancelled(_) => {}
            }
        }
        calls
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
        let callee = Callee { hash, species: head.species, received: true };
        if let Step::Forward { dest, .. } = route(&view, local, callee, head.hop)
            && let Some(link) = self.link(dest, Some(hash))
        {
            let hop = head.hop.saturating_add(1);
            let onward = CallHead { hop, hlc: self.hlc(), dest, ..*head };
            let _ = DataFrame::Cancelled(onward).write(|head, body| link.append(head, body));
        }
    }

    /// Creates the message for a frame.
    pub(super) fn envelope(
        self: &Arc<Self>,
        link: Option<&Arc<dyn DataLink>>,
        head: &CallHead<'_>,
        body: &[u8],
    ) -> Envelope {
        let is_call = head.kind == CallKind::Call;
        let counts_if_lost = counts_if_lost(is_call, head.message);
        let sent_at = link.and_then(|link| link.frame_sent_at()).unwrap_or_else(|| self.now());
        let mut call = BoxedCall::new(
            #[inline(always)]
            || EncodedCall {
                info: CallInfo {
                    id: head.id,
                    deadline: sent_at + head.remaining,
                    species: head.species,
                    message: head.message,
                    made: head.hlc,
                    number: head.number,
                    origin: head.origin,
                    is_call,
                    hop: head.hop,
                    course: head.course,
                    calls_in_flight: 0,
                    weight: 0,
                },
                body: Payload::new(),
                unhandled: link.filter(|_| counts_if_lost).and_then(|link| link.note_cast()),
                parent: None,
                reply: ReplyTo {
                    plane: self.clone(),
                    link: link.cloned(),
                    origin: head.origin,
                    id: head.id,
                    alone: link.is_some_and(|link| link.came_alone()),
                    armed: is_call,
                    counts_if_lost,
                },
            },
        );
        // Box the call first and then copy the body in, to avoid moving the payload a second time.
        if body.len() > LARGE {
            call.body = spare_buffers::take_for(body.len()).into();
        }
        call.body.extend_from_slice_copy(body);
        Envelope::Encoded(call)
    }
}
