//! Sends requests and answers to other nests in batches. Messages that are created together for one
//! nest share a frame, up to a maximum size. The total size of unanswered requests to one nest is
//! limited too.

use std::collections::VecDeque;

use crate::collections::nest_map::NestMap;
use crate::nest::io::Io;
use crate::nest::requests::requester::OutgoingRequest;
use crate::nest::requests::{Context, Requests};
use crate::registry::Registry;
use crate::wire::{Frame, Request, Response, Responses};
use crate::{NestId, ReqId, wire};

/// Maximum bytes of unanswered requests to one other nest; further requests wait. This is much less
/// than a link's send buffer holds, because a link is closed when its buffer is full.
const ROOM: usize = 1 << 20;

/// Maximum bytes of requests or answers in one frame. A long frame would delay the heartbeats that
/// are queued behind it.
const FRAME: usize = 256 << 10;

/// The requests that this nest sends to one other nest.
#[derive(Debug, Default)]
pub(crate) struct Lane {
    /// Bytes of requests that were sent and haven't been answered.
    unanswered: usize,
    /// Requests to send. Retries are at the front, because they already count towards the limit of
    /// unanswered bytes.
    queue: VecDeque<ReqId>,
}

impl OutgoingRequest {
    /// Adds this request to the queue of nest `to`, unless it is queued already.
    pub(super) fn enqueue(&mut self, req: ReqId, to: NestId, lanes: &mut NestMap<Lane>) {
        let queue = &mut lanes.entry(to).or_default().queue;
        if self.has_room {
            queue.push_front(req);
        } else if self.to != Some(to) {
            self.to = Some(to);
            queue.push_back(req);
        }
    }

    /// Stops counting this request towards its destination's limit on unanswered bytes. Called when
    /// the request is answered, times out or gets another destination.
    pub(super) fn free_room(&mut self, lanes: &mut NestMap<Lane>) {
        if std::mem::take(&mut self.has_room)
            && let Some(lane) = self.to.and_then(|to| lanes.get_mut(&to))
        {
            lane.unanswered = lane.unanswered.saturating_sub(self.size());
        }
    }
}

impl Requests {
    /// Sends the requests and answers that were gathered for other nests.
    #[inline]
    pub(crate) fn flush_batches(&mut self, cx: &mut Context<'_>) {
        let mut lanes = std::mem::take(&mut self.lanes);
        for (&to, lane) in &mut lanes {
            let requests = self.next_requests(cx.io, to, lane);
            self.send_requests(cx.io, cx.registry, to, requests);
        }
        lanes.retain(|_, lane| lane.unanswered > 0 || !lane.queue.is_empty());
        self.lanes = lanes;
        for (to, responses) in std::mem::take(&mut self.responses) {
            Self::send_responses(cx, to, responses);
        }
    }

    /// Returns the requests to send to a nest: all that must be repeated, and as many new ones as
    /// the limit on unanswered bytes allows.
    fn next_requests(&mut self, io: &Io, to: NestId, lane: &mut Lane) -> Vec<Request> {
        let mut reqs = Vec::new();
        while let Some(&req) = lane.queue.front() {
            if let Some(outgoing) =
                self.outgoing.get_mut(req.0).filter(|outgoing| outgoing.to == Some(to))
            {
                if !outgoing.has_room {
                    // A request that is larger than the whole limit is sent alone.
                    if lane.unanswered > 0 && lane.unanswered + outgoing.size() > ROOM {
                        break;
                    }
                    lane.unanswered += outgoing.size();
                    outgoing.has_room = true;
                }
                reqs.push(req);
            }
            lane.queue.pop_front();
        }
        reqs.sort_unstable();
        reqs.into_iter().filter_map(|req| self.request(io, req)).collect()
    }

    fn send_requests(&self, io: &mut Io, registry: &Registry, to: NestId, requests: Vec<Request>) {
        let known = registry.vector().seq(to);
        let oldest = self.outgoing.first().unwrap_or(0);
        for requests in in_frames(requests, Request::size) {
            let requests = wire::Requests { origin: io.id(), hops: 0, known, oldest, requests };
            io.send(to, &Frame::Requests(requests));
        }
    }

    fn send_responses(cx: &mut Context<'_>, to: NestId, responses: Vec<Response>) {
        let mine = responses.iter().filter_map(|r| r.op).filter(|op| op.origin == cx.io.id());
        let last = mine.map(|op| op.seq).max().unwrap_or(0);
        let known = cx.replication.sent_to(to);
        let mut delta = if last > known { cx.registry.delta_of_mine(known) } else { None };
        if let Some(delta) = &delta {
            cx.replication.note_sent(to, delta.upto(cx.io.id()));
        }
        for responses in in_frames(responses, Response::size) {
            // Send the registry operations in the first frame, because the answers depend on them.
            let responses = Responses { responses, delta: delta.take() };
            cx.io.send(to, &Frame::Responses(responses));
        }
    }
}

/// Splits a list into parts that each fit into a frame.
fn in_frames<T>(all: Vec<T>, size: impl Fn(&T) -> usize) -> Vec<Vec<T>> {
    let mut parts = Vec::new();
    let mut bytes = 0;
    for one in all {
        bytes += size(&one);
        match parts.last_mut() {
            Some(part) if bytes <= FRAME => Vec::push(part, one),
            _ => {
                bytes = size(&one);
                parts.push(vec![one]);
            }
        }
    }
    parts
}

#[cfg(test)]
mod tests {
    use crate::nest::requests::batching::*;

    #[test]
    fn a_list_is_split_into_frames_in_order_and_a_large_item_gets_its_own() {
        let sizes = vec![FRAME / 2, FRAME / 2, 1, FRAME * 3, FRAME, 7, 8];
        let parts = in_frames(sizes.clone(), |size| *size);
        let half = FRAME / 2;
        let expected = [&[half, half][..], &[1], &[FRAME * 3], &[FRAME], &[7, 8]];
        assert_eq!(parts, expected);
        assert_eq!(parts.concat(), sizes);
        assert_eq!(in_frames(Vec::<usize>::new(), |size| *size), Vec::<Vec<usize>>::new());
    }
}
