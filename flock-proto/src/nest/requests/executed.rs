//! Keeps a start or a stop from being executed twice when its name changes owners.
//!
//! The registry can't tell the new owner what has happened: a stop leaves no trace, and removes the
//! idempotency key of the start with the record. So a nest that loses a name lists before its
//! `Seal` message the requests that it has executed, and whose requesters may lack the answer. The
//! new owner executes no request before it has that message.
//!
//! The new owner keeps the list for a minute. A retried stop counts as possibly executed if it is
//! on the list, or if the lists may be incomplete. They may be incomplete if a nest has died
//! meanwhile, or if nests differ in species or labels.
//!
//! A stop that was possibly executed differs from others in two ways. It succeeds even if it finds
//! no bird. And it ends no second bird: see `claims.rs`.

use crate::collections::name_map::NameMap;
use crate::nest::requests::Requests;
use crate::nest::requests::owner::{
    IncomingRequest, Key, LATE_FOR, MAX_INCOMING, Stage, StartRole,
};
use crate::wire::Executed;
use crate::{BirdName, Dot, Time, View};

/// Requests that were executed, but that this nest isn't working on and hasn't answered. Each has
/// its expiry time.
#[derive(Debug, Default)]
pub(crate) struct ExecutedRequests {
    by_name: NameMap<Vec<(Executed, Time)>>,
    /// At least the number of requests. Exact after [`Self::expire`].
    count: usize,
}

impl ExecutedRequests {
    pub(crate) fn insert(&mut self, request: Executed, until: Time) {
        if self.count >= MAX_INCOMING {
            return;
        }
        let all = self.by_name.get_or_insert_with(&request.name, Vec::new);
        match all
            .iter_mut()
            .find(|(known, _)| (known.origin, known.id) == (request.origin, request.id))
        {
            Some((known, _)) => known.hatched |= request.hatched,
            None => {
                all.push((request, until));
                self.count += 1;
            }
        }
    }

    pub(crate) fn get(&self, name: &BirdName, key: Key) -> Option<&Executed> {
        self.by_name
            .get(name)?
            .iter()
            .map(|(executed, _)| executed)
            .find(|executed| (executed.origin, executed.id) == key)
    }

    pub(super) fn note_hatched(&mut self, name: &BirdName, birth: Dot) {
        for (request, _) in self.by_name.get_mut(name).into_iter().flatten() {
            request.hatched |= request.birth == Some(birth);
        }
    }

    /// Forgets the starts of a name whose bird is gone without having been stopped: it has lost a
    /// conflict, or its record was removed as idle. A retry must find the bird that has the name.
    pub(crate) fn forget_starts(&mut self, name: &BirdName) {
        if let Some(all) = self.by_name.get_mut(name) {
            all.retain(|(request, _)| request.birth.is_none());
        }
    }

    pub(crate) fn expire(&mut self, now: Time) {
        self.by_name.retain(|_, all| {
            all.retain(|(_, until)| *until > now);
            !all.is_empty()
        });
        self.count = self.by_name.values().map(Vec::len).sum();
    }
}

impl IncomingRequest {
    /// Describes this request if it is a start or a stop that has been executed.
    pub(super) fn executed(&self, (origin, id): Key) -> Option<Executed> {
        let birth = match self.stage {
            Stage::Hatching(_, birth) if self.start_role != StartRole::Found => Some(birth),
            Stage::Ending(_) | Stage::Stopping(_) | Stage::Stopped(_) => None,
            Stage::New | Stage::Hatching(..) | Stage::Reviving { .. } => return None,
        };
        Some(Executed { origin, id, name: self.request.name.clone(), birth, hatched: false })
    }
}

impl Requests {
    /// Stops working on an executed request, because its name has a new owner.
    pub(crate) fn leave_to_owner(&mut self, name: &BirdName, key: Key) {
        if let Some(incoming) = self.remove(name, key)
            && let Some(request) = incoming.executed(key)
        {
            self.executed.insert(request, incoming.deadline + LATE_FOR);
        }
    }

    /// The executed requests that may still be retried.
    pub(crate) fn all_executed(&self) -> impl Iterator<Item = Executed> {
        let left = self.executed.by_name.values().flatten().map(|(request, _)| request.clone());
        let open =
            self.incoming.values().flatten().filter_map(|(key, incoming)| incoming.executed(*key));
        let answered = self.requesters.values().flat_map(|requester| requester.answered.values());
        let answered = answered.filter_map(|answered| answered.executed.clone());
        left.chain(open).chain(answered)
    }

    /// Notes that the open requests of local users may have been executed without the next owner
    /// learning of it.
    pub(crate) fn lose_trace(&mut self) {
        self.outgoing.values_mut().for_each(|outgoing| outgoing.is_fully_tracked = false);
    }
}

/// Whether each new owner in this view learns which requests were executed. If nests differ in
/// species or labels, names also change owners without a `Seal` message.
pub(crate) fn lists_all(view: &View) -> bool {
    view.is_uniform()
}
