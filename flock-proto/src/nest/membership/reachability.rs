//! Keeps this nest out of the hash ring while calls can't reach it, for example because a DNS record is stale.
//!
//! Such an *unreached* nest comes up like any other, but publishes a weight of 0. It takes its share once each member
//! that is up has dialled it, or can use a nest that has as a relay. `io/dial_backs.rs` has what those members do.
//!
//! A nest that founds a flock takes its share without such a check. It gives its share up if no member can dial
//! it, and one of them can run its birds.
//!
//! If the last nests with a share leave, the unreached nests take their birds. The states would be lost otherwise.

use std::collections::BTreeSet;

use crate::nest::io::peers::Peers;
use crate::wire::Card;
use crate::{NestId, NestState};

/// At how many checks in a row no member must be able to dial this nest, before it gives its share up. A single
/// failed dial mustn't move birds.
const CHECKS: u8 = 3;

#[derive(Debug, Default)]
pub(crate) struct Reachability {
    /// The members that have dialled this nest at the address that it advertises.
    dialled_by: BTreeSet<NestId>,
    /// At how many checks in a row no member could dial this nest.
    failed_checks: u8,
}

impl Reachability {
    pub(crate) fn on_dialled_by(&mut self, peers: &mut Peers, member: NestId) {
        if peers.is_present(member) && self.dialled_by.insert(member) && peers.is_unreached {
            peers.note_change();
        }
    }

    pub(crate) fn forget_member(&mut self, id: NestId) {
        self.dialled_by.remove(&id);
    }

    /// Whether the calls of all members that are up can reach this nest.
    pub(crate) fn is_reachable(&self, peers: &Peers) -> bool {
        let up = || peers.cards_alive().filter(|card| card.state == NestState::Up);
        let is_relay = |card: &&Card| card.unreached == 0 && self.dialled_by.contains(&card.id);
        up().all(|member| {
            self.dialled_by.contains(&member.id)
                || up().filter(is_relay).any(|relay| member.can_dial(relay.id))
        })
    }

    /// Whether an unreached nest takes its share now.
    pub(crate) fn may_take_share(&self, peers: &Peers) -> bool {
        let is_last_resort =
            || peers.members_now().iter().any(|member| member.id == peers.id && member.weight > 0);
        self.is_reachable(peers) || is_last_resort()
    }

    /// Whether this nest gives its share up now. Call this about once a second.
    pub(crate) fn must_give_up_share(&mut self, peers: &Peers) -> bool {
        let can_take_over = |card: &Card| {
            card.state == NestState::Up
                && card.weight > 0
                && peers.has_dialled(card.id)
                && card.profile.covers(&peers.profile)
        };
        let is_undialable = peers.state == NestState::Up
            && !peers.is_unreached
            && peers.cards_alive().all(|card| card.undialable.contains(&peers.id))
            && peers.cards_alive().any(can_take_over);
        self.failed_checks = if is_undialable { self.failed_checks + 1 } else { 0 };
        let gives_up = self.failed_checks >= CHECKS;
        if gives_up {
            *self = Self::default();
        }
        gives_up
    }
}
