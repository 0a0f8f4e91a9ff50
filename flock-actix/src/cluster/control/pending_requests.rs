//! The requests that the nest's core hasn't answered yet.

use flock_proto::{Answer, ReqId};
use tokio::sync::mpsc;

use crate::base::collections::SortedMap;
use crate::cluster::control::core_handle::Answered;

/// Requests awaiting an answer from the nest's core. Requests that were sent together share one
/// entry, and get their answers in batches. Batching pays off when a program starts a hundred
/// thousand birds with one call.
///
/// The entries need no timeout, because the core answers each request exactly once, no later than
/// its deadline.
#[derive(Debug, Default)]
pub(crate) struct PendingRequests {
    last: u64,
    /// The pending batches, keyed by the id of their first request.
    batches: SortedMap<ReqId, Batch>,
    /// The keys of those `batches` that have answers to send.
    answered: Vec<ReqId>,
}

#[derive(Debug)]
struct Batch {
    answers: mpsc::UnboundedSender<Answered>,
    /// The offset of this batch in the caller's full list of requests.
    first_index: usize,
    unanswered: usize,
    unsent: Answered,
}

impl PendingRequests {
    /// Adds `count` requests, and returns the id of the first. The ids are consecutive.
    pub(crate) fn add(
        &mut self,
        count: usize,
        answers: mpsc::UnboundedSender<Answered>,
        first_index: usize,
    ) -> ReqId {
        let first = ReqId(self.last + 1);
        self.last += count as u64;
        self.batches
            .insert(first, Batch { answers, first_index, unanswered: count, unsent: Vec::new() });
        first
    }

    /// Buffers the core's answer to one request. [`send_answers`](Self::send_answers) sends it
    /// later.
    pub(crate) fn answer(&mut self, req: ReqId, answer: Answer) {
        let Some((&first, _)) = self.batches.last_up_to(&req) else { return };
        let Some(batch) = self.batches.get_mut(&first) else { return };
        if batch.unsent.is_empty() {
            self.answered.push(first);
        }
        batch.unsent.push((batch.first_index + (req.0 - first.0) as usize, req, answer));
    }

    pub(crate) fn send_answers(&mut self) {
        for first in self.answered.drain(..) {
            let Some(batch) = self.batches.get_mut(&first) else { continue };
            batch.unanswered = batch.unanswered.saturating_sub(batch.unsent.len());
            // The send fails if the requester has gone.
            let _ = batch.answers.send(std::mem::take(&mut batch.unsent));
            if batch.unanswered == 0 {
                self.batches.remove(&first);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::cluster::control::pending_requests::*;

    #[test]
    fn requests_that_were_sent_together_get_their_answers_in_batches() {
        let mut requests = PendingRequests::default();
        let (answers, mut answered) = mpsc::unbounded_channel();
        assert_eq!(requests.add(3, answers, 20), ReqId(1));
        let (one, mut only) = mpsc::unbounded_channel();
        assert_eq!(requests.add(1, one, 0), ReqId(4));

        requests.answer(ReqId(2), Answer::Stopped);
        requests.answer(ReqId(4), Answer::NoOwner);
        requests.answer(ReqId(3), Answer::Revived);
        assert!(answered.try_recv().is_err(), "nothing is sent before `send_answers`");
        requests.send_answers();
        let both = vec![(21, ReqId(2), Answer::Stopped), (22, ReqId(3), Answer::Revived)];
        assert_eq!(answered.try_recv(), Ok(both));
        assert_eq!(only.try_recv(), Ok(vec![(0, ReqId(4), Answer::NoOwner)]));

        requests.answer(ReqId(1), Answer::TimedOut);
        requests.send_answers();
        assert_eq!(answered.try_recv(), Ok(vec![(20, ReqId(1), Answer::TimedOut)]));
        assert!(requests.batches.is_empty() && answered.is_closed());
    }
}
