//! Birds on demand: the first call to an unused name starts a bird.
//!
//! The hash ring assigns the name to one nest, and only that nest writes the bird's record. So
//! concurrent first calls start only one bird.
//!
//! After a bird is stopped, a call that was made earlier must not restart it. So calls and stop
//! requests carry timestamps: see `requests/two_step_stop.rs`.

use std::time::Duration;

use crate::nest::Nest;
use crate::registry::Record;
use crate::wire::Frame;
use crate::{BirdName, FirstCall, Hlc, Needs, Origin, Route};

/// The idempotency key shared by all on-demand starts. If two nests start the same name on demand,
/// the equal keys make this count as one start instead of a conflict.
pub(crate) const ON_DEMAND: u64 = u64::from_le_bytes(*b"ondemand");

/// How long a request to start a bird on demand is kept. The driver resends the request every
/// second while calls wait for the bird.
const KEPT_FOR: Duration = Duration::from_secs(3);

pub(crate) fn origin(record: &Record) -> Origin {
    let labels = record.needs().labels().map(String::from).collect();
    Origin { request: Some(record.token).filter(|token| *token != ON_DEMAND), labels }
}

impl Nest {
    /// Handles the local driver's request to start a bird on demand for a waiting call.
    pub(crate) fn on_first_call(&mut self, call: FirstCall) {
        // Drop the request if too many are pending. The call keeps waiting, and the driver retries.
        if self.demand.first_calls.len() < self.io.config.wanted_cap {
            self.on_wanted(call.name.clone());
            self.note_first_call(call);
        }
    }

    /// Queues a request to start a bird on demand, from this nest or from a peer.
    pub(crate) fn note_first_call(&mut self, call: FirstCall) {
        let calls = &mut self.demand.first_calls;
        if calls.len() < self.io.config.wanted_cap && self.io.view().has_profiles() {
            let made = calls.get(&call.name).map_or(call.made, |(it, _)| it.made.max(call.made));
            self.dirty.insert(call.name.clone());
            calls.insert(call.name.clone(), (FirstCall { made, ..call }, self.io.now() + KEPT_FOR));
        }
    }

    pub(crate) fn note_stopped(&mut self, name: &BirdName, at: Hlc) {
        self.demand.stopped.insert(name.clone(), (at, self.io.now() + self.io.config.aftermath));
    }

    /// The timestamp of this bird's recent stop, if any. Only calls with a later timestamp may
    /// restart the bird.
    fn stopped_at(&self, name: &BirdName) -> Option<Hlc> {
        // No call may restart the bird until the stop request has been answered.
        //
        // This rule is off if nests have different species or labels. In such a flock the name may
        // have a new owner by now, which may already have answered a retry of the stop request.
        if self.requests.is_stop_unanswered(name) && self.io.view().is_uniform() {
            return Some(Hlc(u64::MAX));
        }
        self.demand.stopped.get(name).map(|(at, _)| *at)
    }

    /// The error for a call that can't start its bird on demand. `None` if the call may proceed.
    fn refusal_of(&self, call: &FirstCall) -> Option<Route> {
        let needs = Needs::new(call.species, &call.args);
        match self.stopped_at(&call.name) {
            Some(at) if call.made <= at => Some(Route::Stopped { at }),
            _ if self.quorum.lacks_quorum() => Some(Route::NoQuorum),
            _ if self.io.view().ring().is_empty() => None,
            _ => self
                .io
                .view()
                .runner(call.name.hash64(), needs)
                .is_none()
                .then_some(Route::NoEligibleNest),
        }
    }

    /// Starts a bird on demand if a call waits for it. If another nest owns the name, leaves the
    /// start to that nest.
    pub(crate) fn serve_first_call(&mut self, name: &BirdName, hash: u64) {
        let Some((call, _)) = self.demand.first_calls.get(name) else { return };
        let is_free = self.registry.winner_birth(name).is_none();
        let Some(owner) = self.owner_at(name, hash) else { return };
        let (call, is_mine) = (call.clone(), owner == self.io.id());
        let has_callers = self.ownership.has_callers(name);
        if !is_mine && (!is_free || !has_callers || self.io.view().is_uniform()) {
            // Nothing to start here: any waiting calls are forwarded to the name's owner.
            self.demand.first_calls.remove(name);
        } else if !is_free {
            if !has_callers || self.instances.bird(name).is_some() || self.runs_on(name).is_some() {
                self.demand.first_calls.remove(name);
            }
        } else if !is_mine {
            // Ask the name's owner to start the bird. Don't forward the calls yet, because the
            // owner may not know the bird's species.
            match self.refusal_of(&call) {
                Some(route) => self.refuse_first_call(name, route),
                None => {
                    self.replication.flush_owner_changes(&mut self.io, &self.registry);
                    self.io.send(owner, &Frame::FirstCall(call));
                }
            }
        } else if self.may_decide(name, hash) {
            if let Some(route) = self.refusal_of(&call) {
                return self.refuse_first_call(name, route);
            }
            let stamp = self.io.stamp().yielding();
            let args = self.args_for_record(call.species, call.args);
            let change = self.registry.start_at(hash, name, call.species, &args, ON_DEMAND, stamp);
            self.on_own_change([change]);
        }
    }

    fn refuse_first_call(&mut self, name: &BirdName, route: Route) {
        self.demand.first_calls.remove(name);
        self.answer_callers(name, route);
    }

    /// Whether a call has asked to start this bird on demand, and the bird isn't in the registry
    /// yet.
    pub(crate) fn awaits_first_hatch(&self, name: &BirdName) -> bool {
        self.demand.first_calls.contains_key(name) && self.registry.winner_birth(name).is_none()
    }

    /// Whether this bird was just started on demand, for a call that is pending on this nest.
    pub(crate) fn is_demanded(&self, record: &Record) -> bool {
        record.token == ON_DEMAND
            && self.demand.first_calls.contains_key(&record.name)
            && !self.demand.asleep.contains_key(&record.name)
            && !self.reminders.has_reminders(&record.name)
            && self.io.view().owner(record.name.hash64()) == Some(record.birth.origin)
            && self.io.wall_time().since(record.hlc.before_yielding().time()) < KEPT_FOR
    }

    /// Called when a bird hatches here. Forgets that the bird was asleep, and drops any pending
    /// request to start it on demand.
    pub(crate) fn note_awake(&mut self, name: &BirdName) {
        self.demand.first_calls.remove(name);
        self.demand.asleep.remove(name);
    }

    /// Whether a call could restart this bird after it was stopped: it starts on demand, or wakes
    /// from a store.
    pub(crate) fn is_on_demand(&self, record: &Record) -> bool {
        let rules = self.io.me.hosting.rules(record.species);
        record.token == ON_DEMAND || rules.on_demand || rules.durable
    }
}
