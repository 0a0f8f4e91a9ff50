//! Starts a bird when the nest chosen by the hash ring (the *ring owner*) can't run it. The ring
//! owner writes the record and delegates the request to a nest that can (the *runner*). The runner
//! hatches the bird and answers.

use crate::rules::Rule;
use crate::state::{Birth, Claim, Frame, Id, Outcome, Served, Stage};
use crate::step::Step;

impl Step<'_> {
    /// Delegates a start request to `runner`, which will hatch the bird. The record is already
    /// written.
    pub(crate) fn delegate(&mut self, me: Id, request: usize, runner: Id, birth: Birth) {
        let Some(served) = self.nest_mut(me).served[request].take() else { return };
        self.void_claims(me, request);
        let claimed = served.claim != Claim::Unneeded || self.asker(request) == me;
        if self.follows(Rule::RememberDelegations) {
            self.nest_mut(me).delegated[request] = Some(birth);
        }
        if self.follows(Rule::DelegateStarts) {
            self.send(me, runner, Frame::Delegated { request: request as u8, birth, claimed });
        }
    }

    pub(crate) fn on_delegated(&mut self, me: Id, request: usize, birth: Birth, claimed: bool) {
        let stage = Stage::Hatching(birth, birth);
        self.nest_mut(me).served[request] =
            Some(Served { hops: 0, again: false, claim: Claim::Due, stage, delegated: claimed });
    }

    /// Whether this nest was asked to hatch a bird but still waits for the bird's registry record.
    pub(crate) fn awaits_record(&self, me: Id, birth: Birth) -> bool {
        let nest = self.nest(me);
        nest.known >> birth & 1 == 0
            && nest.view.has(self.world.register.op(birth).origin.into())
            && self.follows(Rule::AwaitDelegatedRecords)
    }

    /// Whether the requesting nest accepts an answer from the nest to which its request was
    /// delegated.
    pub(crate) const fn accepts_runner(&self, request: usize) -> bool {
        self.follows(Rule::RunnersAnswer)
            && (self.world.asks[request].grants == 1
                || !self.follows(Rule::RunnersAnswerFirstClaim))
    }

    /// Answers a start request if its bird won't hatch here: either the bird is gone, or no nest
    /// can run it.
    pub(crate) fn answer_unhatched(&mut self, me: Id, request: usize, birth: Birth) -> bool {
        let name = self.name_of(request);
        if !self.may_decide(me, name) {
            return false;
        }
        let winner = self.registration(me, name);
        if winner == Some(birth) && !self.eligible(birth).has(me) {
            return self.answer_held(me, request, birth, Outcome::Started);
        }
        let outcome = if winner.is_some() { Outcome::AlreadyExists } else { Outcome::HatchFailed };
        !self.is_alive(me, name, birth) && self.respond(me, request, outcome, None)
    }
}
