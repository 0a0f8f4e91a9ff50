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
//! Most requests need no claim. If all nests can run the same birds, a name changes owners only
//! with a seal from its old owner. So if the first copy comes directly from the requesting nest and
//! can be executed at once, no other nest can have executed the request.
//!
//! The claim of a stop names the bird that it would end, and the permission is only for that bird. A
//! stop that needs no claim names its bird itself. So the requesting nest knows all birds that the
//! stop may have ended, and a retry doesn't end the next bird of the name.

use std::time::Duration;

use crate::nest::io::Io;
use crate::nest::owners::owner_of;
use crate::nest::requests::executed::lists_all;
use crate::nest::requests::owner::{IncomingRequest, Key, Stage};
use crate::nest::requests::{Context, Requests};
use crate::registry::Registry;
use crate::wire::{Claimed, Claims, Frame};
use crate::{BirdName, Dot, Hlc, NestId, Time};

/// How long other requests wait for the claim of a more urgent one. This covers two round trips
/// over a very slow link, and limits the delay if the requesting nest is frozen.
const PRECEDENCE_FOR: Duration = Duration::from_secs(2);

/// The permission to execute a request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Grant {
    /// When the user made the request. `None` if the requesting nest's clock is far ahead.
    pub(crate) made: Option<Hlc>,
    /// The only bird that a stop may end with this permission.
    pub(crate) birth: Option<Dot>,
    /// Whether a stop has also found another bird or a free name. It may have ended that bird.
    pub(crate) is_retargeted: bool,
    /// Whether an earlier execution would have been listed: see `executed.rs`.
    pub(crate) is_fully_tracked: bool,
}

/// The birds that a stop and its claims have named. `One(None)` stands for a free name. If there are
/// several, the name has been free since the stop was requested, so the stop has nothing left to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Targets {
    None,
    One(Option<Dot>),
    Several,
}

impl Targets {
    fn add(&mut self, birth: Option<Dot>) {
        let is_only = *self == Self::None || *self == Self::One(birth);
        *self = if is_only { Self::One(birth) } else { Self::Several };
    }
}

impl Requests {
    /// Marks a request as needing new permission from the requesting nest before it is executed,
    /// because another nest may have received a duplicate. An earlier permission doesn't count.
    pub(crate) fn claim_later(&mut self, name: &BirdName, key: Key) {
        self.claimed.remove(&key);
        self.require_claim(name, key);
    }

    /// Marks a request as needing permission. A permission that is on its way still counts.
    pub(crate) fn require_claim(&mut self, name: &BirdName, key: Key) {
        if let Some(incoming) = self.incoming_mut(name, key) {
            incoming.needs_claim = true;
        }
    }

    pub(super) fn claim(&mut self, cx: &mut Context<'_>, (requester, id): Key, birth: Option<Dot>) {
        cx.replication.flush_owner_changes(cx.io, cx.registry);
        self.claims_sent += 1;
        let number = self.claims_sent;
        cx.io.send(requester, &Frame::Claims(Claims { ids: vec![id], number, birth }));
    }

    pub(crate) fn on_claims(
        &mut self,
        io: &mut Io,
        registry: &Registry,
        from: NestId,
        claims: Claims,
    ) {
        let Claims { ids, number, birth } = claims;
        let mut claimed = Claimed { number, birth, ..Claimed::default() };
        for id in ids {
            // Ignore a late claim from a former owner of the name, which may have dropped the
            // request since. Granting the claim would make this nest ignore the new owner's answer.
            let is_late = self.outgoing.get(id).is_some_and(|outgoing| {
                if !io.view().is_uniform() {
                    return owner_of(io.view(), registry, &outgoing.name) != Some(from);
                }
                outgoing.to != Some(from) && outgoing.decider.is_some_and(|decider| decider != from)
            });
            if is_late {
                self.outgoing.get_mut(id).into_iter().for_each(|late| late.targets.add(birth));
                continue;
            }
            match self.grant(io, id, from, birth) {
                Some(grant) => {
                    claimed.granted.push(id);
                    claimed.made.extend(grant.made);
                    claimed.fully_tracked.extend(grant.is_fully_tracked.then_some(id));
                    claimed.regranted.extend(self.is_regranted(id).then_some(id));
                    claimed.retargeted.extend(grant.is_retargeted.then_some(id));
                }
                None => claimed.closed.push(id),
            }
        }
        io.send(from, &Frame::Claimed(claimed));
    }

    /// Gives nest `to` the exclusive permission to execute a local user's request. Returns `None`
    /// if the request isn't open any more, or if this nest has executed it and holds the answer.
    /// `birth` is the bird that a stop would end.
    pub(crate) fn grant(
        &mut self,
        io: &Io,
        id: u64,
        to: NestId,
        birth: Option<Dot>,
    ) -> Option<Grant> {
        let outgoing = self.outgoing.get_mut(id).filter(|outgoing| !outgoing.is_held)?;
        outgoing.decider = Some(to);
        outgoing.grants = outgoing.grants.saturating_add(1);
        outgoing.targets.add(birth);
        Some(Grant {
            made: Some(outgoing.made),
            birth,
            is_retargeted: outgoing.targets == Targets::Several,
            is_fully_tracked: outgoing.is_fully_tracked && lists_all(io.view()),
        })
    }

    /// Whether a local user's request was granted more than once. Another nest may then have
    /// executed a retry before the first copy has arrived anywhere.
    pub(crate) fn is_regranted(&self, id: u64) -> bool {
        self.outgoing.get(id).is_some_and(|outgoing| outgoing.grants > 1)
    }

    /// Treats this copy of a request as a retry, because another copy may have been executed.
    pub(crate) fn count_as_retry(&mut self, name: &BirdName, key: Key) {
        if let Some(incoming) = self.incoming_mut(name, key) {
            incoming.request.again = true;
        }
    }

    /// Asks for permission to execute a request, unless this nest is waiting for it already.
    pub(crate) fn claim_once(
        &mut self,
        cx: &mut Context<'_>,
        name: &BirdName,
        key: Key,
        birth: Option<Dot>,
    ) {
        if self.claimed.insert(key, name.clone()).is_none() {
            self.claim(cx, key, birth);
        }
    }

    /// Whether a retried request about this name, with an earlier deadline than the request `key`,
    /// still waits for its permission. Both must have arrived within [`PRECEDENCE_FOR`].
    pub(crate) fn has_more_urgent_claim(&self, now: Time, name: &BirdName, key: Key) -> bool {
        let is_recent = |incoming: &&IncomingRequest| now < incoming.arrived + PRECEDENCE_FOR;
        let Some(own) = self.incoming(name, key).filter(is_recent) else { return false };
        let waits = |incoming: &IncomingRequest| {
            matches!(incoming.stage, Stage::New) && incoming.request.again && is_recent(&incoming)
        };
        let mut all = self.incoming.get(name).into_iter().flatten();
        all.any(|(_, other)| other.deadline < own.deadline && waits(other))
    }

    /// Ends the wait for a permission, and returns the bird's name. Returns `None` if the
    /// permission answers the claim `number` of an earlier copy of the request.
    pub(crate) fn take_claim(&mut self, key: Key, number: u64) -> Option<BirdName> {
        let incoming = self.claimed.get(&key).and_then(|name| self.incoming(name, key));
        if incoming.is_some_and(|incoming| number < incoming.first_claim) {
            return None;
        }
        self.claimed.remove(&key)
    }

    pub(crate) fn drop_closed(&mut self, from: NestId, ids: &[u64]) {
        for &id in ids {
            if let Some(name) = self.claimed.remove(&(from, id)) {
                self.remove(&name, (from, id));
            }
        }
    }
}
