//! Birds on demand: the first call to an unused name starts a bird.
//!
//! The hash ring assigns the name to one nest, and only that nest writes the bird's record. So
//! concurrent first calls start only one bird.
//!
//! After a bird is stopped, a call that was made earlier must not restart it. So calls and stop
//! requests carry timestamps: see `birds/two_step_stop.rs`.
//!
//! A nest keeps the timestamp of a stop for a minute. Older calls fail with `NoSuchBird`.

use std::time::Duration;

use crate::collections::name_sets::NameList;
use crate::nest::agreement::quorum::Quorum;
use crate::nest::demand::Demand;
use crate::nest::io::Io;
use crate::nest::reminders::Reminders;
use crate::nest::requests::Requests;
use crate::registry::{Record, Registry, StartedBy};
use crate::{BirdName, Config, FirstCall, Hlc, Me, Origin, Route, Time, View};

/// How long a request to start a bird on demand is kept. The driver resends the request every
/// second while calls wait for the bird.
const KEPT_FOR: Duration = Duration::from_secs(3);

impl Demand {
    pub(crate) fn origin(&self, record: &Record) -> Origin {
        let labels = record.needs().labels().map(String::from).collect();
        let request = match record.started_by {
            StartedBy::Request(key) => Some(key),
            StartedBy::Call => None,
        };
        let last_stop = self.stopped.get(&record.name).copied();
        Origin { request, labels, last_stop, is_diverted: record.needs().diversion().is_some() }
    }

    /// Queues a request to start a bird on demand, from this nest or from a peer.
    pub(crate) fn note_first_call(&mut self, io: &Io, dirty: &mut NameList, call: FirstCall) {
        let calls = &mut self.first_calls;
        let has_room = calls.len() < io.config.wanted_cap || calls.contains_key(&call.name);
        if has_room {
            let made =
                calls.get(&call.name).map_or(call.made, |(earlier, _)| earlier.made.max(call.made));
            dirty.insert(call.name.clone());
            calls.insert(call.name.clone(), (FirstCall { made, ..call }, io.now() + KEPT_FOR));
        }
    }

    pub(crate) fn note_stopped(&mut self, now: Time, config: &Config, name: &BirdName, at: Hlc) {
        self.stopped.insert(name.clone(), (at, now + config.aftermath));
    }

    pub(crate) fn remembers_stop(&self, name: &BirdName) -> bool {
        self.stopped.contains_key(name)
    }

    /// Forgets the stop of this name if a request has since started a durable bird under it. That bird
    /// loses its record when it sleeps, and must wake even for a caller whose clock has missed the stop.
    pub(crate) fn note_successor(&mut self, record: &Record, view: &View) {
        if record.started_by != StartedBy::Call && view.is_durable(record.species) {
            self.stopped.remove(&record.name);
        }
    }

    /// The timestamp of this bird's recent stop, if any. Only calls with a later timestamp may
    /// restart the bird.
    fn stopped_at(&self, view: &View, requests: &Requests, name: &BirdName) -> Option<Hlc> {
        // No call may restart the bird until the stop request has been answered.
        //
        // This rule is off if nests have different species or labels. In such a flock the name may
        // have a new owner by now, which may already have answered a retry of the stop request.
        if requests.is_stop_unanswered(name) && view.is_uniform() {
            return Some(Hlc(u64::MAX));
        }
        self.stopped.get(name).map(|(at, _)| *at)
    }

    /// The error for a call that can't start its bird on demand. `None` if the call may proceed.
    pub(crate) fn refusal_of(
        &self,
        view: &View,
        quorum: &Quorum,
        requests: &Requests,
        call: &FirstCall,
    ) -> Option<Route> {
        let needs = call.args.needs(call.species);
        match self.stopped_at(view, requests, &call.name) {
            Some(at) if call.made <= at => Some(Route::Stopped { at }),
            _ if quorum.lacks_quorum() => Some(Route::NoQuorum),
            _ if view.ring().is_empty() => None,
            _ => view.runner(call.name.hash64(), needs).is_none().then_some(Route::NoEligibleNest),
        }
    }

    /// Whether a call has asked to start this bird on demand, and the bird isn't in the registry
    /// yet.
    pub(crate) fn awaits_first_hatch(&self, registry: &Registry, name: &BirdName) -> bool {
        self.first_calls.contains_key(name) && registry.registration(name).is_none()
    }

    /// Whether this bird was just started on demand, for a call that is pending on this nest.
    pub(crate) fn is_demanded(&self, io: &Io, reminders: &Reminders, record: &Record) -> bool {
        record.started_by == StartedBy::Call
            && self.first_calls.contains_key(&record.name)
            && !self.asleep.contains_key(&record.name)
            && !reminders.has_reminders(&record.name)
            && io.view().owner(record.name.hash64()) == Some(record.birth.origin)
            && io.wall_time().since(record.hlc.before_yielding().time()) < KEPT_FOR
    }

    /// Called when a bird hatches here. Forgets that the bird was asleep, and drops any pending
    /// request to start it on demand.
    pub(crate) fn note_awake(&mut self, name: &BirdName) {
        self.first_calls.remove(name);
        self.asleep.remove(name);
    }

    /// Whether a call could restart this bird after it was stopped: it starts on demand, or wakes
    /// from a store.
    pub(crate) fn is_on_demand(me: &Me, record: &Record) -> bool {
        let rules = me.hosting.rules(record.species);
        record.started_by == StartedBy::Call || rules.on_demand || rules.durable
    }
}

#[cfg(test)]
mod tests {
    use crate::nest::demand::first_call::*;
    use crate::nest::io::testing::bird;
    use crate::{Arguments, SpeciesId};

    fn call(name: &str, made: u64) -> FirstCall {
        let args = Arguments::default();
        FirstCall { name: bird(name), species: SpeciesId(1), args, made: Hlc(made) }
    }

    fn alone(config: Config) -> (Io, Demand) {
        let mut io = Io::with_peers(0, config);
        io.see_alive([]);
        (io, Demand::default())
    }

    /// Lets time pass, and returns whether `Demand` then asks for a check of any name.
    fn expire_after(span: Duration, demand: &mut Demand, io: &mut Io) -> bool {
        let mut dirty = NameList::default();
        io.pass(span);
        demand.expire(io.now(), &mut dirty);
        !dirty.is_empty()
    }

    #[test]
    fn a_first_call_is_pending_until_it_has_not_been_repeated_for_a_while() {
        let (mut io, mut demand) = alone(Config::default());
        for _ in 0..2 {
            demand.note_first_call(&io, &mut NameList::default(), call("a", 1));
            assert!(!expire_after(KEPT_FOR / 2, &mut demand, &mut io));
            assert!(demand.awaits_first_hatch(&io.registry(), &bird("a")));
        }
        assert!(expire_after(KEPT_FOR / 2, &mut demand, &mut io), "the callers need an answer");
        assert!(!demand.awaits_first_hatch(&io.registry(), &bird("a")));
    }

    #[test]
    fn a_delayed_call_does_not_hide_a_later_one_to_the_same_name() {
        let (io, mut demand) = alone(Config::default());
        for (made, latest) in [(5, 5), (3, 5), (7, 7)] {
            demand.note_first_call(&io, &mut NameList::default(), call("a", made));
            let pending = demand.first_calls.get(&bird("a"));
            assert_eq!(pending.map(|(call, _)| call.made), Some(Hlc(latest)));
        }
    }

    #[test]
    fn the_number_of_pending_names_is_limited_and_a_hatch_makes_room() {
        let (io, mut demand) = alone(Config { wanted_cap: 1, ..Config::default() });
        let is_taken = |demand: &mut Demand, name| {
            demand.note_first_call(&io, &mut NameList::default(), call(name, 1));
            demand.concerns(&bird(name))
        };
        assert!(is_taken(&mut demand, "a"));
        assert!(!is_taken(&mut demand, "b"));
        let mut repeated = NameList::default();
        demand.note_first_call(&io, &mut repeated, call("a", 2));
        assert!(!repeated.is_empty(), "a pending name needs no room");
        demand.note_awake(&bird("a"));
        assert!(is_taken(&mut demand, "b"));
    }

    #[test]
    fn only_a_call_made_after_a_recent_stop_may_restart_the_bird() {
        let (mut io, mut demand) = alone(Config::default());
        let (view, at) = (io.view().clone(), Hlc(5));
        let is_stopped = |demand: &Demand, name, made| {
            let (quorum, requests) = (Quorum::default(), Requests::new(1));
            demand.refusal_of(&view, &quorum, &requests, &call(name, made))
                == Some(Route::Stopped { at })
        };
        demand.note_stopped(io.now(), &io.config, &bird("a"), at);
        assert_eq!([4, 5, 6].map(|made| is_stopped(&demand, "a", made)), [true, true, false]);
        assert!(!is_stopped(&demand, "b", 4));
        for is_recent in [true, false] {
            expire_after(io.config.aftermath / 2, &mut demand, &mut io);
            assert_eq!(is_stopped(&demand, "a", 4), is_recent);
        }
    }
}
