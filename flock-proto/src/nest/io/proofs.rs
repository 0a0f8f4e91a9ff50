//! Keeps a relay from connecting nests that may have different stores.
//!
//! The driver opens no link between such nests. But a nest without a store has links to both.
//! So a peer counts as unproven until it is known to use the same
//! store as this nest, or no store. An unproven nest has no route: it gets no `JoinAck`, no seal and
//! no call, so it can't come up or take over birds.
//!
//! A frame over a direct link proves a nest. So does the renewal of a row with its name and address
//! in this nest's store, which takes about 4 s.

use crate::nest::io::peers::Peers;
use crate::wire::{Frame, Header};
use crate::{DialFailure, NestId};

impl Peers {
    /// Notes that a peer uses the same store as this nest, or no store. This is remembered through
    /// partitions and outages.
    pub(crate) fn note_proof(&mut self, peer: NestId) {
        let Some(proven) = &mut self.proven else { return };
        if proven.insert(peer) {
            proven.retain(|id| self.links.contains_key(id) || self.roster.card(*id).is_some());
            self.changed = true;
        }
    }

    /// Whether this peer may have another store than this nest, in a flock with durable species.
    pub(crate) fn is_unproven(&self, peer: NestId) -> bool {
        let Some(proven) = &self.proven else { return false };
        if peer == self.id || proven.contains(&peer) || self.links.contains_key(&peer) {
            return false;
        }
        // A nest without durable species may still have a store, to call durable birds. Only a
        // failed handshake reveals that.
        let may_have_store = self.roster.card(peer).is_none_or(|card| {
            let failure = self.failed.get(&*card.address).map(|failure| failure.how);
            !card.profile.durable.is_empty()
                || matches!(failure, Some(DialFailure::Barred | DialFailure::Unproven))
        });
        may_have_store && self.has_durable_species()
    }

    /// Whether to handle this frame. An unproven nest may only talk to the failure detector.
    pub(super) fn takes(&mut self, header: &Header, frame: &Frame) -> bool {
        if header.hops == 0 {
            // A frame over a direct link is the proof. The open link alone isn't, because the
            // dialling nest checks the store only after the link has opened.
            self.note_proof(header.author);
            return true;
        }
        matches!(frame, Frame::Swim(_)) || !self.is_unproven(header.author)
    }
}
