//! Finds out which peers this nest can dial.
//!
//! A control link may have been dialled by either nest, but each nest dials its own data links. So a link doesn't
//! show that calls can reach the peer. This nest therefore *dials back*: it connects once to the address that a
//! linked peer advertises. It repeats a failed attempt every second, and lists that peer on its card. Its calls to
//! that peer then go through a relay.
//!
//! `membership/reachability.rs` has what the peer does.

use std::sync::Arc;
use std::time::Duration;

use crate::nest::io::Io;
use crate::nest::io::peers::Peers;
use crate::wire::{Card, Frame};
use crate::{Effect, NestId, NestName, Time, Via};

/// After this time without a result, the first attempt counts as failed, because the peer's join waits for it.
const AWAITED_FOR: Duration = Duration::from_secs(2);

/// What this nest knows about the address of one peer.
#[derive(Debug)]
pub(crate) enum DialBack {
    /// The first attempt has no result yet.
    Pending {
        since: Time,
    },
    Failed {
        why: String,
        retry_at: Time,
    },
    /// This holds for as long as the peer is linked or alive.
    Succeeded,
}

/// A member that some members can call neither directly nor through a relay.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UndialableNest {
    /// The nest's name.
    pub name: NestName,
    /// The address that the nest advertises.
    pub address: Arc<str>,
    /// The members that can't call it.
    pub by: Vec<NestName>,
    /// Why this nest's last dial has failed. `None` if this is the nest that can't be dialled.
    pub why: Option<String>,
}

impl Io {
    /// Dials a linked peer, unless that has succeeded or is under way.
    pub(crate) fn dial_back(&mut self, peer: NestId) {
        let Some(link) = self.peers.links.get(&peer) else { return };
        let address = link.peer.address.clone();
        match self.peers.dial_backs.get_mut(&peer) {
            None => {
                self.peers.dial_backs.insert(peer, DialBack::Pending { since: self.now });
            }
            Some(&mut DialBack::Pending { since }) if since + AWAITED_FOR <= self.now => {
                let why = "nothing has answered yet".to_owned();
                let retry_at = since + self.config.dial_for;
                self.peers.dial_backs.insert(peer, DialBack::Failed { why, retry_at });
                return;
            }
            Some(DialBack::Failed { retry_at, .. }) if *retry_at <= self.now => {
                *retry_at = self.now + self.config.dial_for;
            }
            Some(_) => return,
        }
        self.emit(Effect::DialBack { peer, address });
    }

    pub(crate) fn note_dial_back(&mut self, peer: NestId, result: Result<(), String>) {
        let peers = &mut self.peers;
        match (result, peers.dial_backs.get(&peer)) {
            (_, Some(DialBack::Succeeded)) => {}
            (Ok(()), _) => {
                // After a failed dial, the view routes calls to this peer through a relay. Refresh the view.
                peers.changed |= peers.dial_back_error(peer).is_some();
                peers.dial_backs.insert(peer, DialBack::Succeeded);
            }
            // The peer may be dead or cut off, which says nothing about its address.
            (Err(_), None | Some(DialBack::Pending { .. })) if !peers.is_linked(peer) => {
                peers.dial_backs.remove(&peer);
            }
            (Err(why), _) => {
                peers.dial_backs.insert(peer, DialBack::Failed { why, retry_at: self.now });
            }
        }
    }

    /// Repeats the failed attempts, and tells the members that wait for their shares of each success.
    pub(crate) fn repeat_dial_backs(&mut self) {
        let Peers { dial_backs, links, swim, .. } = &mut self.peers;
        dial_backs.retain(|id, _| links.contains_key(id) || swim.alive().contains(id));
        for peer in self.peers.linked().collect::<Vec<_>>() {
            self.dial_back(peer);
            self.confirm_dial_back(peer);
        }
    }

    /// Tells a peer that this nest has dialled it, if it waits for that.
    pub(crate) fn confirm_dial_back(&mut self, peer: NestId) {
        let waits = self.peers.roster.card(peer).is_some_and(|card| card.unreached > 0);
        if waits && self.peers.has_dialled(peer) {
            self.send(peer, &Frame::DialledBack(()));
        }
    }

    /// Whether the confirmation of this peer's join should wait for the result of the first attempt. The peer can
    /// then come up with its share, so that the ring changes only once.
    pub(crate) fn awaits_dial_back(&self, peer: NestId) -> bool {
        self.peers.is_linked(peer)
            && matches!(self.peers.dial_backs.get(&peer), Some(DialBack::Pending { .. }))
    }
}

impl Peers {
    /// Whether this nest has reached the peer at the address that the peer advertises.
    pub(crate) fn has_dialled(&self, peer: NestId) -> bool {
        matches!(self.dial_backs.get(&peer), Some(DialBack::Succeeded))
    }

    fn dial_back_error(&self, peer: NestId) -> Option<&String> {
        match self.dial_backs.get(&peer)? {
            DialBack::Failed { why, .. } => Some(why),
            DialBack::Pending { .. } | DialBack::Succeeded => None,
        }
    }

    /// The peers that this nest has failed to dial, in ascending order.
    pub(crate) fn undialable(&self) -> Vec<NestId> {
        self.dial_backs.keys().copied().filter(|&id| self.dial_back_error(id).is_some()).collect()
    }

    /// The way of this nest's calls to another member.
    pub(super) fn way_to(&self, to: NestId) -> Via {
        if self.is_linked(to) && self.dial_back_error(to).is_none() {
            return Via::Link;
        }
        let is_usable = |&relay: &NestId| {
            self.dial_back_error(relay).is_none()
                && self.roster.card(relay).is_some_and(|card| card.can_dial(to))
        };
        match self.relays_to(to).find(is_usable) {
            Some(relay) => Via::Relay(relay),
            // Calls keep trying the address, which may begin to work.
            None if self.is_linked(to) => Via::Link,
            None => self.relay_to(to).map_or(Via::Nothing, Via::Relay),
        }
    }

    /// The cards of the other nests that are alive.
    pub(crate) fn cards_alive(&self) -> impl Iterator<Item = &Card> + Clone {
        let cards = self.alive().iter().filter_map(|&id| self.roster.card(id));
        cards.filter(|card| card.id != self.id && !card.left)
    }

    /// The members that this nest can't call, and this nest itself if a member can't call it.
    pub(crate) fn undialable_nests(&self) -> Vec<UndialableNest> {
        let cards = self.cards_alive().chain(self.roster.card(self.id));
        let cannot_call = |from: &Card, to: NestId| {
            let is_relay =
                |relay: &Card| relay.id != to && from.can_dial(relay.id) && relay.can_dial(to);
            from.undialable.contains(&to) && !cards.clone().any(is_relay)
        };
        let me = self.roster.card(self.id);
        let concerns_me =
            |to: &&Card| to.id == self.id || me.is_some_and(|me| cannot_call(me, to.id));
        let nests = cards.clone().filter(concerns_me).map(|to| {
            let by = cards.clone().filter(|from| cannot_call(from, to.id));
            UndialableNest {
                name: to.name.clone(),
                address: to.address.clone(),
                by: by.map(|from| from.name.clone()).collect(),
                why: self.dial_back_error(to.id).cloned(),
            }
        });
        nests.filter(|nest| !nest.by.is_empty()).collect()
    }
}
