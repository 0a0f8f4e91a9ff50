//! Delegates a start request to another nest when the name's owner lacks the bird's species or
//! labels.
//!
//! The owner writes the bird's record, and forwards the request to the *runner*: the nest that will
//! run the bird. The runner answers after the hatch. If the forwarded request is lost, the
//! requester's retry reaches the runner. The runner recognizes the retry by the idempotency key in
//! the record.

use bytes::Bytes;

use crate::nest::Nest;
use crate::nest::requests::owner::{Key, LATE_FOR, Stage};
use crate::wire::{Delegated, Frame, Outcome, Wish};
use crate::{BirdName, Dot, Needs, NestId};

impl Nest {
    /// Chooses the nest that will run a new bird, preferring this nest. If no nest can run the
    /// bird, `Err` contains the answer to the start request.
    pub(super) fn find_runner(&self, hash: u64, needs: Needs<'_>) -> Result<NestId, Outcome> {
        if needs.has_labels() && !self.io.view().has_profiles() {
            return Err(Outcome::OldNests);
        }
        if self.can_run(needs) {
            return Ok(self.io.id());
        }
        let is_unknown = !needs.has_labels() && !self.io.me.species.contains(&needs.species);
        let runner = self.io.view().runner(hash, needs).filter(|&runner| runner != self.io.id());
        runner.ok_or(if is_unknown { Outcome::UnknownSpecies } else { Outcome::NoEligibleNest })
    }

    /// Forwards a start request to `runner`, the nest that will hatch the bird.
    ///
    /// Call this after writing the bird's record but before replicating it. If the record arrived
    /// first, `runner` would hatch the bird without knowing that this is its first hatch.
    pub(super) fn delegate(&mut self, name: &BirdName, key: Key, runner: NestId, birth: Dot) {
        let Some(served) = self.requests.remove(name, key) else { return };
        let (mut request, claimed) = (served.request, served.needs_claim || key.0 == self.io.id());
        let asker = self.requests.askers.entry(key.0).or_default();
        asker.delegated.insert(key.1, (served.deadline + LATE_FOR, birth));
        request.remaining = served.deadline.since(self.io.now());
        if let Wish::Start { args, .. } = &mut request.wish {
            *args = Bytes::new();
        }
        self.io
            .send(runner, &Frame::Delegated(Delegated { origin: key.0, request, birth, claimed }));
    }

    pub(crate) fn on_delegated(&mut self, start: Delegated) {
        let Delegated { origin, request, birth, claimed } = start;
        self.requests.remove(&request.name, (origin, request.id));
        if let Some(served) = self.enqueue_request(origin, request) {
            (served.stage, served.delegated) = (Stage::Hatching(birth, birth), claimed);
        }
    }

    /// Retries the buffered answers to start requests. These answers arrived before the new bird's
    /// registry record, which comes from a different nest.
    pub(crate) fn retry_early_responses(&mut self) {
        for (from, response) in std::mem::take(&mut self.requests.early) {
            self.on_response(from, response);
        }
    }
}
