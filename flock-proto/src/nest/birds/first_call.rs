//! Starts a bird on demand, when a call waits for it.

use crate::nest::birds::Birds;
use crate::nest::io::Io;
use crate::registry::StartedBy;
use crate::wire::Frame;
use crate::{BirdName, FirstCall, Route};

impl Birds {
    /// Handles the local driver's request to start a bird on demand for a waiting call.
    pub(crate) fn on_first_call(&mut self, io: &Io, call: FirstCall) {
        // Drop the request if too many are pending. The call keeps waiting, and the driver retries.
        if self.demand.first_calls.len() < io.config.wanted_cap {
            self.on_wanted(io, call.name.clone());
            self.demand.note_first_call(io, &mut self.dirty, call);
        }
    }

    /// Starts a bird on demand if a call waits for it. If another nest owns the name, leaves the
    /// start to that nest.
    pub(super) fn serve_first_call(&mut self, io: &mut Io, name: &BirdName, hash: u64) {
        let Some((call, _)) = self.demand.first_calls.get(name) else { return };
        let is_free = self.registry.registration(name).is_none();
        let Some(owner) = self.owner_at(io, name, hash) else { return };
        let (call, is_mine) = (call.clone(), owner == io.id());
        let has_callers = self.callers.contains_key(name);
        if !is_mine && (!is_free || !has_callers || io.view().is_uniform()) {
            // Nothing to start here: any waiting calls are forwarded to the name's owner.
            self.demand.first_calls.remove(name);
        } else if !is_free {
            if !has_callers || self.instances.bird(name).is_some() || self.runs_on(name).is_some() {
                self.demand.first_calls.remove(name);
            }
        } else if !is_mine {
            // Ask the name's owner to start the bird. Don't forward the calls yet, because the
            // owner may not know the bird's species.
            match self.demand.refusal_of(io.view(), &self.quorum, &self.requests, &call) {
                Some(route) => self.refuse_first_call(io, name, route),
                None => {
                    self.replication.flush_owner_changes(io, &self.registry);
                    io.send(owner, &Frame::FirstCall(call));
                }
            }
        } else if self.may_decide(name, hash) {
            if let Some(route) =
                self.demand.refusal_of(io.view(), &self.quorum, &self.requests, &call)
            {
                return self.refuse_first_call(io, name, route);
            }
            let stamp = io.stamp().yielding();
            let args = Self::args_for_record(io, call.species, call.args);
            let change = self.registry.start_at(
                hash,
                name,
                call.species,
                args.borrowed(),
                StartedBy::Call,
                stamp,
            );
            self.replication.note_wake_or_sleep(io, call.species);
            self.on_own_change(io, [change]);
        }
    }

    fn refuse_first_call(&mut self, io: &mut Io, name: &BirdName, route: Route) {
        self.demand.first_calls.remove(name);
        self.answer_callers(io, name, route);
    }
}
