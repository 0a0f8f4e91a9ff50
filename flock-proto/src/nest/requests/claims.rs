//! Claims deduplicate requests. If several nests hold copies of a request, only one copy is
//! executed. No copy is executed after the user has got an answer.
//!
//! While views change, a nest may send a request to one owner of the name and then to another.
//! Neither owner knows of the other's copy, so a late copy of a stop request could end a newer bird
//! of the same name. To prevent that, the owner first *claims* any request that may have a copy
//! elsewhere: it asks the requesting nest for permission to execute the request. The requesting
//! nest grants the claim if the request is still open, and from then on ignores the answers of all
//! other nests.
//!
//! Most requests need no claim. If the first copy comes directly from the requesting nest and can
//! be executed at once, no other nest can have executed the request.

use crate::nest::Nest;
use crate::nest::requests::owner::Key;
use crate::wire::{Claimed, Claims, Frame};
use crate::{BirdName, Hlc, NestId};

impl Nest {
    /// Executes a request. If another nest may have a duplicate, first asks the requesting nest for
    /// permission, so that only one copy is executed.
    pub(super) fn decide_if_granted(&mut self, name: &BirdName, key: Key) {
        if key.0 == self.io.id() {
            match self.grant(key.1, self.io.id()) {
                Some(made) => self.decide(name, key, Some(made)),
                None => drop(self.requests.remove(name, key)),
            }
        } else if self.requests.served(name, key).is_some_and(|served| !served.needs_claim) {
            self.decide(name, key, None);
        } else if self.requests.claimed.insert(key, name.clone()).is_none() {
            self.claim(key);
        }
    }

    /// Marks a request as needing new permission from the requesting nest before it is executed,
    /// because another nest may have received a duplicate. An earlier permission doesn't count.
    pub(super) fn claim_later(&mut self, name: &BirdName, key: Key) {
        self.requests.claimed.remove(&key);
        if let Some(served) = self.requests.served_mut(name, key) {
            served.needs_claim = true;
        }
    }

    pub(super) fn claim(&mut self, (asker, id): Key) {
        self.replication.flush_owner_changes(&mut self.io, &self.registry);
        self.requests.claims_sent += 1;
        let number = Some(self.requests.claims_sent);
        self.io.send(asker, &Frame::Claims(Claims { ids: vec![id], number }));
    }

    pub(crate) fn on_claims(&mut self, from: NestId, claims: Claims) {
        let (mut granted, mut closed, mut made) = (Vec::new(), Vec::new(), Vec::new());
        for id in claims.ids {
            // Ignore a late claim from a former owner of the name, which may have dropped the
            // request since. Granting the claim would make this nest ignore the new owner's answer.
            let is_late = self.requests.asks.get(id).is_some_and(|ask| {
                if !self.io.view().is_uniform() {
                    return self.owner_of(&ask.name) != Some(from);
                }
                ask.to != Some(from) && ask.decider.is_some_and(|decider| decider != from)
            });
            if is_late {
                continue;
            }
            match self.grant(id, from) {
                Some(at) => {
                    granted.push(id);
                    made.push(at);
                }
                None => closed.push(id),
            }
        }
        self.io
            .send(from, &Frame::Claimed(Claimed { granted, closed, made, number: claims.number }));
    }

    pub(crate) fn on_claimed(&mut self, from: NestId, stamp: Hlc, claimed: Claimed) {
        // Ignore the sender's timestamps if its clock is far behind. A retried stop request skips
        // any bird that was started after the request was made, and with a slow clock every bird
        // would appear to be such a bird.
        let is_behind = self.io.wall_time().since(stamp.time()) > self.io.config.max_clock_skew;
        let made = claimed.made.into_iter().map(Some).chain(std::iter::repeat(None));
        for (id, made) in claimed.granted.into_iter().zip(made) {
            let key = (from, id);
            let served =
                self.requests.claimed.get(&key).and_then(|name| self.requests.served(name, key));
            if served
                .zip(claimed.number)
                .is_some_and(|(served, number)| number < served.first_claim)
            {
                continue;
            }
            let Some(name) = self.requests.claimed.remove(&key) else { continue };
            let hash = name.hash64();
            // Use the permission now or not at all. A later attempt must ask for permission again,
            // because another nest may own the name by then.
            if self.owns(&name, hash) && self.may_decide(&name, hash) {
                self.decide(&name, key, made.filter(|_| !is_behind));
            }
        }
        for id in claimed.closed {
            if let Some(name) = self.requests.claimed.remove(&(from, id)) {
                self.requests.remove(&name, (from, id));
            }
        }
    }

    /// Gives nest `to` the exclusive permission to execute a local user's request. Returns the time
    /// at which the user made the request, or `None` if the request isn't open any more.
    fn grant(&mut self, id: u64, to: NestId) -> Option<Hlc> {
        let ask = self.requests.asks.get_mut(id)?;
        ask.decider = Some(to);
        ask.grants = ask.grants.saturating_add(1);
        Some(ask.made)
    }

    /// Whether the current bird of this name was started after `made`, the time of a stop request.
    ///
    /// A retried stop request must not stop such a bird: the first attempt may have succeeded, and
    /// somebody may have reused the name since. The registry keeps no trace of the first attempt,
    /// so only the timestamps can tell.
    pub(super) fn is_younger(&self, name: &BirdName, made: Hlc) -> bool {
        // Trust `record.hlc` as the bird's start time only if the record was never overwritten, and
        // the time is at most `max_clock_skew` ahead of this nest's clock.
        let latest = Hlc::at(self.io.wall_time() + self.io.config.max_clock_skew);
        self.registry.winner(name).is_some_and(|record| {
            let started = record.hlc.before_yielding();
            record.dot == record.birth && started > made && started <= latest
        })
    }
}
