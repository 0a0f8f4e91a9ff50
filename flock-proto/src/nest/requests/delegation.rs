//! Delegates a start request to another nest when the name's owner lacks the bird's species or
//! labels.
//!
//! The owner writes the bird's record, and forwards the request to the *runner*: the nest that will
//! run the bird. The runner answers after the hatch. If the forwarded request is lost, the
//! requester's retry reaches the runner. The runner recognizes the retry by the idempotency key in
//! the record.

use crate::collections::name_sets::NameList;
use crate::nest::io::Io;
use crate::nest::requests::owner::{Key, LATE_FOR, Stage};
use crate::nest::requests::{Context, Requests};
use crate::wire::{Action, Delegated, Executed, Frame};
use crate::{Arguments, BirdName, Dot, NestId, Time};

impl Requests {
    /// Forwards a start request to `runner`, the nest that will hatch the bird.
    ///
    /// Call this after writing the bird's record but before replicating it. If the record arrived
    /// first, `runner` would hatch the bird without knowing that this is its first hatch.
    pub(crate) fn delegate(
        &mut self,
        io: &mut Io,
        name: &BirdName,
        key: Key,
        runner: NestId,
        birth: Dot,
    ) {
        let Some(incoming) = self.remove(name, key) else { return };
        let (mut request, claimed) = (incoming.request, incoming.needs_claim || key.0 == io.id());
        let (origin, id) = key;
        let start = Executed { origin, id, name: name.clone(), birth: Some(birth), hatched: false };
        self.executed.insert(start, incoming.deadline + LATE_FOR);
        request.remaining = incoming.deadline.since(io.now());
        if let Action::Start { args, .. } = &mut request.action {
            *args = Arguments::default();
        }
        io.send(runner, &Frame::Delegated(Delegated { origin, request, birth, claimed }));
    }

    pub(crate) fn on_delegated(&mut self, now: Time, dirty: &mut NameList, start: Delegated) {
        let Delegated { origin, request, birth, claimed } = start;
        self.remove(&request.name, (origin, request.id));
        if let Some(incoming) = self.enqueue_request(now, dirty, origin, request) {
            (incoming.stage, incoming.delegated) = (Stage::Hatching(birth, birth), claimed);
        }
    }

    /// Retries the buffered answers to start requests. These answers arrived before the new bird's
    /// registry record, which comes from a different nest.
    #[inline]
    pub(crate) fn retry_early_responses(&mut self, cx: &mut Context<'_>) {
        if self.early.is_empty() {
            return;
        }
        for (from, response) in std::mem::take(&mut self.early) {
            self.on_response(cx, from, response);
        }
    }
}
