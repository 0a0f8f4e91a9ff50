//! Stops a bird in two steps. First, the owner marks the bird's record as stopping. Once no
//! instance is left, the owner removes the record. Removing the record earlier would be unsafe:
//! without a record, the hash ring alone decides who owns the name. The new owner may not know
//! where the bird ran.

use crate::register::OpKind;
use crate::rules::Rule;
use crate::state::{Birth, Id, Name, Outcome, Stage};
use crate::step::Step;

impl Step<'_> {
    /// Whether the winning record of a name is marked as being stopped.
    pub(crate) fn is_stopping(&self, me: Id, name: Name) -> bool {
        let register = &self.world.register;
        let is_mark = |op| register.op(op).kind == OpKind::Mark;
        register.winner(self.nest(me).known, name).is_some_and(is_mark)
    }

    /// Executes a stop request: removes the bird's records, or marks them as stopping. `birth`
    /// identifies the bird.
    pub(crate) fn begin_stop(&mut self, me: Id, request: usize, birth: Birth) -> bool {
        let (name, by) = (self.name_of(request), Some(request as u8));
        let records = self.world.register.records(self.nest(me).known, name);
        let stage = if self.needs_mark(me, name) {
            self.issue(me, OpKind::Mark, name, Some(birth), records, by);
            Stage::Stopping(birth)
        } else {
            Stage::Ending(Some(self.issue(me, OpKind::Stop, name, None, records, by)))
        };
        self.set_stage(me, request, stage);
        while self.consider(me, name) {}
        true
    }

    fn needs_mark(&self, me: Id, name: Name) -> bool {
        let here = self.here(me, name);
        let passes_name = self.nest(me).view.ring_owner(name) != Some(me);
        let is_new = self.nest(me).since.iter().any(|view| view.ring_owner(name) != Some(me));
        let moves = here.listed.iter().any(Option::is_some) || here.snap.is_some();
        (passes_name && self.follows(Rule::RunnersMark))
            || (is_new && self.follows(Rule::NewRingOwnersMark))
            || (moves && self.follows(Rule::MarkMovingBirds))
    }

    /// Executes a stop request again if a concurrent operation has overwritten the record's
    /// "stopping" mark.
    pub(crate) fn check_stop(&mut self, me: Id, request: usize, birth: Birth) -> bool {
        let name = self.name_of(request);
        if !self.may_decide(me, name) || self.is_stopping(me, name) {
            false
        } else if self.registration(me, name) == Some(birth) {
            self.begin_stop(me, request, birth)
        } else {
            self.set_stage(me, request, Stage::Ending(None))
        }
    }

    /// Finishes stopping a bird: removes its record after its last instance has ended.
    pub(crate) fn finish_stop(&mut self, me: Id, name: Name, birth: Birth) {
        let register = &self.world.register;
        let records = register.each(register.records(self.nest(me).known, name));
        let covers =
            records.filter(|(_, op)| op.birth == birth).fold(0, |all, (at, _)| all | 1 << at);
        let op = self.issue(me, OpKind::Stop, name, None, covers, None);
        for request in 0..self.config.requests.len() {
            match self.nest(me).served[request].map(|served| served.stage) {
                Some(Stage::Stopping(stopped)) if stopped == birth => {
                    self.answer_held(me, request, op, Outcome::Stopped);
                }
                Some(Stage::Hatching(_, started)) if started == birth => {
                    self.respond(me, request, Outcome::HatchFailed, None);
                }
                _ => {}
            }
        }
    }
}
