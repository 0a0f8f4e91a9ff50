//! The data plane: hosts route calls and casts over data links. Each host uses its own bird table
//! and its own view of the flock.

use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};

use crate::sim::check::OpenCall;
use crate::sim::host::{CallEnd, Envelope, Later, State, Waiting};
use crate::sim::net::{LinkId, LinkKind};
use crate::sim::world::{SPECIES, World};
use crate::{
    BirdName, CallHead, CallId, CallKind, Course, DataFrame, Fence, Hlc, Input, Local,
    MAX_CALL_HOPS, MessageId, NestId, ReplyHead, Step, View, pass_on, route,
};

pub(super) const DEADLINE: Duration = Duration::from_secs(5);

/// How long a message without a route waits before it is routed again.
const PARK: Duration = Duration::from_millis(20);

impl World {
    /// Calls a bird from `host`. Returns the number of the call.
    pub fn call(&mut self, host: usize, name: &BirdName) -> u64 {
        let number = self.number();
        let deadline = self.now + DEADLINE;
        let changes = self.facts.changes_if_running(name);
        let made = OpenCall { host, name: name.clone(), deadline, changes };
        self.checks.on_call(number, made);
        let pending = &mut self.hosts[host].process.pending;
        let id = pending.insert(DEADLINE, Waiting { number, link: None });
        // The timeout of a new call starts only at the next `sweep`. Sweep right away, because the
        // checks expect the exact deadline.
        self.sweep(host);
        self.later(DEADLINE, host, Later::Sweep);
        self.send_out(host, number, CallKind::Call, id, name);
        number
    }

    /// Sends a cast, which is a one-way message, from `host` to a bird.
    pub fn cast(&mut self, host: usize, name: &BirdName) {
        let number = self.number();
        self.send_out(host, number, CallKind::Cast, CallId::default(), name);
    }

    const fn number(&mut self) -> u64 {
        self.next_number += 1;
        self.next_number
    }

    fn send_out(&mut self, host: usize, number: u64, kind: CallKind, id: CallId, name: &BirdName) {
        let Some(origin) = self.hosts[host].id() else { return };
        let envelope = Envelope {
            number,
            kind,
            redirected: false,
            hop: 0,
            id,
            origin,
            name: name.clone(),
            made: self.nest(host).map_or(Hlc(0), crate::Nest::last_stamp),
            deadline: self.now + DEADLINE,
            back: None,
        };
        self.dispatch(host, envelope);
    }

    pub(super) fn end_call(&mut self, number: u64, end: CallEnd) {
        if let Some(made) = self.checks.on_call_end(number) {
            self.check_call_end(&made, end);
            self.ended.insert(number, end);
        }
    }

    /// Ends the calls whose deadlines have passed.
    pub(super) fn sweep(&mut self, host: usize) {
        let now = self.local(host);
        for waiting in self.hosts[host].process.pending.expired(now) {
            self.end_call(waiting.number, CallEnd::TimedOut);
        }
    }

    pub(super) fn is_me(&self, host: usize, id: NestId) -> bool {
        let former = self.hosts[host].process.former.contains(&id) && !self.by_id.contains_key(&id);
        self.hosts[host].id() == Some(id) || former
    }

    /// Reroutes a queued message after the bird's instance has ended.
    pub(super) fn redispatch(&mut self, host: usize, mut envelope: Envelope) {
        envelope.redirected = true;
        self.dispatch(host, envelope);
    }

    /// Passes a message to a bird on this host, to a waiting list or to another host.
    pub(super) fn dispatch(&mut self, host: usize, envelope: Envelope) {
        self.dispatch_by(host, Local::Unknown, envelope);
    }

    /// Like [`World::dispatch`], but uses `local` as the bird's status if the host's bird table has
    /// no entry for the name.
    pub(super) fn dispatch_by(&mut self, host: usize, mut local: Local, mut envelope: Envelope) {
        self.note(host, "call", &envelope);
        if self.hosts[host].nest.is_none() || envelope.deadline < self.now {
            return;
        }

        let Some(view) = self.hosts[host].process.view.clone() else {
            return self.park(host, envelope);
        };
        if let Some(entry) = self.hosts[host].process.table.get_mut(&envelope.name) {
            match entry.state {
                State::Running => {
                    let fence = entry.fence;
                    return self.handle_call(host, &envelope, fence);
                }
                State::Moved(to) if view.member(to).is_some() => {
                    envelope.redirected = true;
                    local = Local::Moved(to);
                }
                State::Moved(_) => {
                    self.hosts[host].process.table.remove(&envelope.name);
                }
                _ => return entry.queue.push_back(envelope),
            }
        }
        let received = !self.is_me(host, envelope.origin);
        let callee = crate::Callee { hash: envelope.name.hash64(), species: SPECIES, received };
        match route(&view, local, callee, envelope.hop) {
            Step::Deliver | Step::Wait => {
                self.park(host, Envelope { hop: envelope.hop % MAX_CALL_HOPS, ..envelope })
            }
            Step::Want => self.want(host, envelope),
            Step::Forward { dest, link } => self.forward(host, envelope, dest, link, &view),
        }
    }

    fn want(&mut self, host: usize, envelope: Envelope) {
        let first = self.first_call(host, &envelope, Hlc(0));
        let name = envelope.name.clone();
        let table = &mut self.hosts[host].process.table;
        let entry = table.entry(name.clone()).or_default();
        entry.state = State::Waiting;
        entry.queue.push_back(envelope);
        self.feed(host, first.map_or(Input::Wanted { name }, Input::FirstCall));
    }

    pub(super) fn park(&mut self, host: usize, mut envelope: Envelope) {
        // Later messages may overtake this one while it is parked, so exempt it from the ordering
        // check.
        envelope.redirected = true;
        self.later(PARK, host, Later::Resolve(envelope));
    }

    fn handle_call(&mut self, host: usize, envelope: &Envelope, fence: Fence) {
        let origin = self.by_id.get(&envelope.origin).copied();
        // Later messages may also overtake a message that another nest forwards.
        let redirected = envelope.redirected || envelope.hop > 0;
        self.checks.on_handled(host, envelope.number, origin, &envelope.name, redirected);
        if let Some(entry) = self.hosts[host].process.table.get_mut(&envelope.name) {
            entry.memory.note(envelope.number);
            let birth = entry.birth;
            birth.into_iter().for_each(|b| self.checks.remembered.note(host, b, envelope.number));
        }
        let first =
            self.hosts[host].process.table.get(&envelope.name).map(|entry| entry.first_fence);
        first.into_iter().for_each(|first| self.perhaps_checkpoint(host, &envelope.name, first));
        self.reply(host, envelope, CallEnd::Answered(fence));
    }

    pub(super) fn reply(&mut self, host: usize, envelope: &Envelope, end: CallEnd) {
        if envelope.kind != CallKind::Call {
            return;
        }
        if self.is_me(host, envelope.origin) {
            return self.settle(host, envelope.id, envelope.number, end);
        }
        let (code, fence) = code_of(end);
        let head = ReplyHead { hop: 0, code, hlc: Hlc(0), id: envelope.id, dest: envelope.origin };
        let mut frame = BytesMut::with_capacity(48);
        head.write(&mut frame);
        frame.put_u64_le(envelope.number);
        frame.put_u64_le(fence.0);
        self.send_toward(host, envelope.back, envelope.origin, 0, frame.freeze());
    }

    fn settle(&mut self, host: usize, id: CallId, number: u64, end: CallEnd) {
        if let Some(waiting) = self.hosts[host].process.pending.take(id) {
            self.checks.on_reply(host, waiting.number, number);
            self.end_call(waiting.number, end);
        }
    }

    fn forward(
        &mut self,
        host: usize,
        mut envelope: Envelope,
        dest: NestId,
        link: NestId,
        view: &View,
    ) {
        let own = self.is_me(host, envelope.origin);
        let Some(link) = self.data_link(host, link, view) else {
            return self.park(host, envelope);
        };
        if own {
            if let Some(waiting) = self.hosts[host].process.pending.call_mut(envelope.id) {
                waiting.link = Some(link);
            }
        } else {
            envelope.hop += 1;
        }
        self.checks.on_hop(envelope.hop, "a call");
        let frame = self.frame_of(&envelope, dest);
        self.send_on(host, link, frame);
    }

    fn frame_of(&self, envelope: &Envelope, dest: NestId) -> Bytes {
        let head = CallHead {
            kind: envelope.kind,
            course: if envelope.redirected { Course::Back } else { Course::ToOwner },
            hop: envelope.hop,
            hlc: envelope.made,
            number: 0,
            id: envelope.id,
            origin: envelope.origin,
            dest,
            remaining: envelope.deadline.since(self.now),
            species: SPECIES,
            message: MessageId(0),
            name: envelope.name.as_str(),
        };
        let mut frame = BytesMut::with_capacity(96);
        head.write(&mut frame);
        frame.put_u64_le(envelope.number);
        frame.freeze()
    }

    /// Sends a frame to `dest`. Uses `back`, the link on which the call arrived, if that link leads
    /// to `dest`. Without a route, the frame is lost and the call times out.
    fn send_toward(
        &mut self,
        host: usize,
        back: Option<LinkId>,
        dest: NestId,
        hop: u8,
        frame: Bytes,
    ) {
        if let Some(link) = back
            && let Some(open) = self.net.link(link)
            && let Some(side) = open.side_of(host)
            && open.open[side]
            && open.ends[1 - side].1 == dest
        {
            return self.send_on(host, link, frame);
        }
        let Some(view) = self.hosts[host].process.view.clone() else { return };
        if let Step::Forward { link, .. } = pass_on(&view, dest, hop)
            && let Some(link) = self.data_link(host, link, &view)
        {
            self.send_on(host, link, frame);
        }
    }

    /// Returns the data link to a neighbour, and dials the neighbour on first use.
    fn data_link(&mut self, host: usize, to: NestId, view: &View) -> Option<LinkId> {
        if let Some(&link) = self.hosts[host].process.data.get(&to) {
            return Some(link);
        }
        let member = view.member(to)?;
        let target = self.host_at(&member.address)?;
        let me = self.hosts[host].id()?;
        let open = self.now + self.latency();
        let link = self.net.add(LinkKind::Data, [(host, me), (target, to)], open);
        if let Some(link) = self.net.link_mut(link) {
            link.open = [true, false];
        }
        self.hosts[host].process.data.insert(to, link);
        self.later(open.since(self.now), host, Later::DialData(link, 0));
        Some(link)
    }

    pub(super) fn on_data(&mut self, host: usize, link: LinkId, frame: &Bytes) {
        match DataFrame::read(frame) {
            Ok(DataFrame::Call(head, body)) => self.on_call(host, link, &head, body, frame),
            Ok(DataFrame::Reply(head, body)) => self.on_reply(host, &head, body),
            Ok(DataFrame::Passed(..) | DataFrame::Cancelled(_)) => {}
            Err(e) => self.checks.fail("I4", format!("a data frame is invalid: {e}")),
        }
    }

    fn on_call(
        &mut self,
        host: usize,
        link: LinkId,
        head: &CallHead<'_>,
        body: &[u8],
        frame: &Bytes,
    ) {
        let Some(mut envelope) = Envelope::read(head, body, self.now) else { return };
        envelope.back = Some(link);
        // A link that its sender has lost still delivers what was on its way. Messages on the sender's
        // next link may have overtaken that, as the guarantees allow.
        envelope.redirected |= self
            .net
            .link(link)
            .is_some_and(|link| link.side_of(host).is_some_and(|side| !link.open[1 - side]));
        if !self.is_me(host, head.dest) {
            return self.on_transit(host, head, envelope, frame);
        }
        self.dispatch(host, envelope);
    }

    /// Relays a frame whose destination is another nest.
    fn on_transit(&mut self, host: usize, head: &CallHead<'_>, envelope: Envelope, frame: &Bytes) {
        let Some(view) = self.hosts[host].process.view.clone() else { return };
        if let Step::Forward { link, .. } = pass_on(&view, head.dest, head.hop)
            && let Some(link) = self.data_link(host, link, &view)
        {
            let onward = CallHead { hop: head.hop + 1, ..*head };
            self.checks.on_hop(onward.hop, "a relayed call");
            let mut copy = BytesMut::with_capacity(frame.len());
            onward.write(&mut copy);
            copy.put_u64_le(envelope.number);
            return self.send_on(host, link, copy.freeze());
        }
        self.park(host, Envelope { hop: 0, ..envelope });
    }

    fn on_reply(&mut self, host: usize, head: &ReplyHead, mut body: &[u8]) {
        let number = bytes::Buf::try_get_u64_le(&mut body).unwrap_or_default();
        let fence = Fence(bytes::Buf::try_get_u64_le(&mut body).unwrap_or_default());
        if self.is_me(host, head.dest) {
            return self.settle(host, head.id, number, end_of(head.code, fence));
        }
        let onward = ReplyHead { hop: head.hop.saturating_add(1), ..*head };
        let mut frame = BytesMut::with_capacity(48);
        onward.write(&mut frame);
        frame.put_u64_le(number);
        frame.put_u64_le(fence.0);
        self.send_toward(host, None, head.dest, head.hop, frame.freeze());
    }

    /// Handles the loss of a data link that this host dialled. Calls sent over the link may have
    /// been handled, so their outcome is unknown.
    pub(super) fn on_data_closed(&mut self, host: usize, link: LinkId) {
        let process = &mut self.hosts[host].process;
        process.data.retain(|_, of| *of != link);
        let lost = process.pending.take_where(|_, waiting| waiting.link == Some(link));
        for (_, waiting) in lost {
            self.end_call(waiting.number, CallEnd::OutcomeUnknown);
        }
    }

    /// Handles a data link that couldn't be dialled. The frames that waited for the link weren't
    /// delivered, so their calls can safely be routed again.
    pub(super) fn on_no_data(&mut self, host: usize, link: LinkId, frames: Vec<Bytes>) {
        self.hosts[host].process.data.retain(|_, of| *of != link);
        for frame in frames {
            let Ok(DataFrame::Call(head, body)) = DataFrame::read(&frame) else { continue };
            let Some(envelope) = Envelope::read(&head, body, self.now) else { continue };

            if let Some(waiting) = self.hosts[host].process.pending.call_mut(head.id)
                && waiting.link == Some(link)
            {
                waiting.link = None;
            }
            let hop = if self.is_me(host, head.origin) { 0 } else { head.hop };
            self.park(host, Envelope { redirected: true, hop, ..envelope });
        }
    }
}

/// Encodes an outcome as a code and the fencing token of the instance that answered.
const fn code_of(end: CallEnd) -> (u8, Fence) {
    match end {
        CallEnd::Answered(fence) => (0, fence),
        CallEnd::NoSuchBird => (1, Fence(0)),
        CallEnd::Grounded => (5, Fence(0)),
        CallEnd::NoQuorum => (6, Fence(0)),
        CallEnd::NoEligibleNest => (7, Fence(0)),
        _ => (4, Fence(0)),
    }
}

const fn end_of(code: u8, fence: Fence) -> CallEnd {
    match code {
        0 => CallEnd::Answered(fence),
        1 => CallEnd::NoSuchBird,
        5 => CallEnd::Grounded,
        6 => CallEnd::NoQuorum,
        7 => CallEnd::NoEligibleNest,
        _ => CallEnd::Crashed,
    }
}
